//! A console with a listener of its own, in front of any cluster.
use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::console::Console;
use crate::web::answer::{Body, see, whole};
use crate::web::token::AccessToken;

/// Serves a console until `listener` fails. Any other path leads to it. Also runs [`Console::record`].
///
/// Any client that can connect gets the rights of the console's cluster client. Use
/// [`serve_with_token`] if that client has a certificate or other credentials.
pub async fn serve(console: Console, listener: TcpListener) -> io::Result<Infallible> {
    accept(console, listener, None).await
}

/// Like [`serve`], but rejects every request outside [`AccessToken::path`] with status 403.
pub async fn serve_with_token(
    console: Console,
    listener: TcpListener,
    token: AccessToken,
) -> io::Result<Infallible> {
    accept(console, listener, Some(token)).await
}

async fn accept(
    console: Console,
    listener: TcpListener,
    token: Option<AccessToken>,
) -> io::Result<Infallible> {
    // Dropping the set stops the recorder.
    let mut recorder = JoinSet::new();
    recorder.spawn(console.record());
    let console = Arc::new(console);
    loop {
        let (stream, _) = listener.accept().await?;
        let console = Arc::clone(&console);
        let token = token.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let console = Arc::clone(&console);
            let token = token.clone();
            async move { Ok::<_, Infallible>(respond(&console, token.as_ref(), request).await) }
        });
        let mut connections = http1::Builder::new();
        let connection = connections
            .timer(TokioTimer::new())
            .serve_connection(TokioIo::new(stream), service);
        // A browser that goes away is no failure.
        drop(tokio::spawn(connection));
    }
}

async fn respond(
    console: &Console,
    token: Option<&AccessToken>,
    mut request: Request<Incoming>,
) -> Response<Body> {
    if let Some(token) = token {
        let Some(uri) = token.strip(request.uri()) else {
            let text = "Missing or invalid access token. Open the URL printed at startup.\n";
            return whole(StatusCode::FORBIDDEN, "text/plain; charset=utf-8", text);
        };
        *request.uri_mut() = uri;
    }
    if !Console::serves(request.uri().path()) {
        let root = token.map_or_else(|| "/".to_owned(), AccessToken::path);
        return see(&format!("{root}console/"));
    }
    console.answer(request.map(boxed), false).await
}

fn boxed(body: Incoming) -> Body {
    body.map_err(Into::into).boxed_unsync()
}
