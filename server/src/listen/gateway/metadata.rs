//! From HTTP headers to the metadata and deadline of a call.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use tokio::time::Instant;
use varve_proto::rpc::{Code, Method, Status};
use varve_rpc::{Account, GATEWAY, Peer, RequestCtx, timeout};

/// Headers that begin so are metadata without it.
const PREFIX: &str = "grpc-metadata-";

/// Who calls what, until when.
///
/// # Errors
/// For a `Grpc-Timeout` that is none.
pub(super) fn context(
    method: Method,
    headers: &HeaderMap,
    peer: Peer,
    account: Arc<Account>,
) -> Result<RequestCtx, Status> {
    let timeout = timeout(headers).map_err(|_| {
        let given = headers.get("grpc-timeout").map(HeaderValue::as_bytes);
        let given = String::from_utf8_lossy(given.unwrap_or_default());
        let text = format!("invalid grpc-timeout: {given}");
        Status::new(Code::InvalidArgument, text)
    })?;
    let arrived = Instant::now();
    Ok(RequestCtx {
        method,
        headers: Arc::new(metadata(method, headers).into()),
        arrived: arrived.into_std(),
        deadline: timeout.and_then(|timeout| arrived.checked_add(timeout)),
        // In etcd the gateway is a client of its own: a certificate says nothing of who is behind it.
        peer: Peer {
            common_name: None,
            ..peer
        },
        account,
        takes_parts: false,
    })
}

fn metadata(method: Method, headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        if *name == header::AUTHORIZATION {
            metadata.append(name, value.clone());
        } else if *name == header::ACCEPT && method == Method::MemberList {
            // etcd recognizes its gateway by this header. It only affects this call; see `api::permit`.
            metadata.append(GATEWAY, value.clone());
        } else if let Some(name) = name.as_str().strip_prefix(PREFIX)
            && let Ok(name) = HeaderName::from_bytes(name.as_bytes())
        {
            metadata.append(name, value.clone());
        }
    }
    if let Some(token) = browser_token(headers) {
        metadata.insert(header::AUTHORIZATION, token);
    }
    metadata
}

/// The token of a WebSocket. Browsers let a page set neither `Authorization` nor metadata there: it is named as a
/// protocol, `Bearer, TOKEN`, or comes in the cookie `token`.
fn browser_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let text = |name| {
        headers
            .get(name)
            .and_then(|value| str::from_utf8(value.as_bytes()).ok())
    };
    let cookies = text(header::COOKIE).filter(|_| headers.contains_key(header::SEC_WEBSOCKET_KEY));
    let cookie = cookies.and_then(|cookies| {
        cookies
            .split(';')
            .find_map(|cookie| cookie.trim_ascii().strip_prefix("token="))
    });
    let protocol = || text(header::SEC_WEBSOCKET_PROTOCOL)?.strip_prefix("Bearer,");
    let token = cookie.or_else(protocol)?.trim_ascii();
    HeaderValue::from_str(&format!("Bearer {token}")).ok()
}

#[cfg(test)]
mod tests;
