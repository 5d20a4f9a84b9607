//! A console in front of any cluster: `cargo run -p varve-console --example console -- 127.0.0.1:2379`, then open
//! <http://127.0.0.1:8379/>.
use std::sync::Arc;

use http_body_util::{BodyExt as _, Empty};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use varve_client::{Client, Config};
use varve_console::{Console, Options, Source, Told, serve};
use varve_survey::Reply;

/// Metrics of one server.
struct Metrics(String);

impl Source for Metrics {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        let get = async {
            let stream = TcpStream::connect(&self.0).await?;
            let (mut sender, connection) =
                hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
            drop(tokio::spawn(connection));
            let request = http::Request::get("/metrics").header("host", &self.0);
            let answer = sender
                .send_request(request.body(Empty::<bytes::Bytes>::new())?)
                .await?;
            let body = answer.into_body().collect().await?.to_bytes();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(String::from_utf8(body.to_vec())?)
        };
        Box::pin(async { get.await.map_err(|error| error.to_string()) })
    }

    fn probe<'a>(&'a self, _: &'a str, _: &'a str) -> Told<'a, Option<Reply>> {
        Box::pin(async { None })
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoint = std::env::args()
        .nth(1)
        .ok_or("usage: console ENDPOINT [write]")?;
    let (_keep, stop) = tokio::sync::watch::channel(false);
    let console = Console::new(Options {
        client: Client::new(&Config::new([&endpoint]))?,
        source: Arc::new(Metrics(endpoint)),
        may_write: std::env::args().any(|word| word == "write"),
        hosts: Vec::new(),
        stop,
    });
    let listener = TcpListener::bind("127.0.0.1:8379").await?;
    let Err(error) = serve(console.ok_or("no random numbers")?, listener).await;
    Err(error.into())
}
