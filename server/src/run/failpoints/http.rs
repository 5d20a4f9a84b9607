//! gofail's HTTP API. A dedicated thread serves one request at a time, so it responds while the member is stalled.
use std::cell::RefCell;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

use super::registry::{CRASH_LOCK, Registry};
use super::setting::{self, SEEDED_BUGS, STEPS};

const MAX_BODY_BYTES: usize = 64 << 10;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

type Error = Box<dyn std::error::Error + Send + Sync>;

pub(super) fn spawn(listener: TcpListener, registry: Registry) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let thread = std::thread::Builder::new().name("failpoints".into());
    thread.spawn(move || {
        let registry = RefCell::new(registry);
        for stream in listener.incoming().flatten() {
            let _lock = CRASH_LOCK.lock();
            if let Err(error) = runtime.block_on(serve(stream, &registry)) {
                tracing::warn!(%error, "failed to serve a failpoint request");
            }
        }
    })?;
    Ok(())
}

async fn serve(stream: TcpStream, registry: &RefCell<Registry>) -> Result<(), Error> {
    stream.set_nonblocking(true)?;
    let stream = TokioIo::new(tokio::net::TcpStream::from_std(stream)?);
    let service = service_fn(|request: Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, MAX_BODY_BYTES).collect().await?;
        let (status, text) = respond(
            &mut registry.borrow_mut(),
            &head.method,
            head.uri.path().trim_start_matches('/'),
            &String::from_utf8_lossy(&body.to_bytes()),
        );
        Ok::<_, Error>(Response::builder().status(status).body(text)?)
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(stream, service);
    Ok(tokio::time::timeout(CONNECTION_TIMEOUT, connection).await??)
}

fn respond(
    registry: &mut Registry,
    method: &Method,
    path: &str,
    body: &str,
) -> (StatusCode, String) {
    let not_enabled = |status| (status, "failpoint is not enabled\n".to_owned());
    match (method, path.strip_suffix("/count")) {
        (&Method::GET, _) if path.is_empty() => {
            let term = |name| registry.get(name).map_or("", |enabled| &enabled.term);
            let names = STEPS.into_iter().chain(SEEDED_BUGS);
            let lines: Vec<_> = names.map(|name| [name, term(name)].join("=")).collect();
            (StatusCode::OK, lines.join("\n") + "\n")
        }
        (&Method::GET, Some(name)) => match registry.get(name) {
            Some(enabled) => {
                let count = enabled.count.load(Ordering::Relaxed);
                (StatusCode::OK, count.to_string())
            }
            // As in gofail.
            None if setting::exists(name) => not_enabled(StatusCode::INTERNAL_SERVER_ERROR),
            None => not_enabled(StatusCode::NOT_FOUND),
        },
        (&Method::GET, None) => match registry.get(path) {
            Some(enabled) => (StatusCode::OK, format!("{}\n", enabled.term)),
            None => not_enabled(StatusCode::NOT_FOUND),
        },
        (&Method::PUT, _) => {
            let settings = match path {
                "failpoints" => setting::parse_list(body),
                name => setting::parse(name, body).map(|setting| vec![setting]),
            };
            match settings.and_then(|settings| registry.enable(settings)) {
                Ok(()) => (StatusCode::NO_CONTENT, String::new()),
                Err(error) => (StatusCode::BAD_REQUEST, error + "\n"),
            }
        }
        (&Method::DELETE, _) if registry.disable(path) => (StatusCode::NO_CONTENT, String::new()),
        (&Method::DELETE, _) => not_enabled(StatusCode::BAD_REQUEST),
        _ => (StatusCode::METHOD_NOT_ALLOWED, String::new()),
    }
}
