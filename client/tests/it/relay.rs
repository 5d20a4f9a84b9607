//! A TCP relay that delays one request.
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use varve_client::Client;

pub(crate) struct Relay {
    listener: TcpListener,
    upstream: String,
}

/// A request that the server has not received yet.
pub(crate) struct Delayed {
    to_server: OwnedWriteHalf,
    request: Vec<u8>,
}

impl Relay {
    /// Replaces the client's endpoints with a relay to the first of them.
    pub(crate) async fn insert(client: &Client) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let upstream = client.endpoints().remove(0);
        let url = format!("http://{}", listener.local_addr().unwrap());
        client.set_endpoints(&[url]).unwrap();
        Self { listener, upstream }
    }

    /// Relays one connection up to its first call of `method`. That and all later requests get no response.
    pub(crate) async fn delay(self, method: &str) -> Delayed {
        let (mut requests, mut responses) = self.listener.accept().await.unwrap().0.into_split();
        let upstream = TcpStream::connect(self.upstream.trim_start_matches("http://")).await;
        let (mut from_server, mut to_server) = upstream.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut responses).await });
        loop {
            let mut request = Vec::with_capacity(1 << 16);
            assert_ne!(requests.read_buf(&mut request).await.unwrap(), 0);
            if String::from_utf8_lossy(&request).contains(method) {
                return Delayed { to_server, request };
            }
            to_server.write_all(&request).await.unwrap();
        }
    }
}

impl Delayed {
    pub(crate) async fn deliver(&mut self) {
        self.to_server.write_all(&self.request).await.unwrap();
    }
}
