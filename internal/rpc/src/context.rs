//! What came with a request besides its message.

use std::any::Any;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::ops::Deref;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use tokio::time::Instant;
use varve_proto::rpc::{Method, RpcError, Status};
use varve_wire::hpack::Field;

use super::Account;

/// Who is at the other end of a connection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peer {
    /// Its address; none for transports without addresses.
    pub address: Option<SocketAddr>,
    /// The address it connected to, likewise.
    pub local: Option<SocketAddr>,
    /// Whether the connection is secure.
    pub secure: bool,
    /// Common name of the certificate it showed, where clients are known by theirs (`--client-cert-auth`).
    pub common_name: Option<Arc<str>>,
}

impl Peer {
    /// Somebody at this address. A listener for both families shows IPv4 addresses as IPv6; they are turned back.
    pub fn at(address: SocketAddr) -> Self {
        Self {
            address: Some(canonical(address)),
            ..Self::default()
        }
    }

    /// The same, having connected to `local`.
    pub(super) fn came_in_at(self, local: SocketAddr) -> Self {
        Self {
            local: Some(canonical(local)),
            ..self
        }
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// A request's metadata, deadline and origin.
///
/// Calls that are alike share the metadata.
#[derive(Debug, Clone)]
pub struct RequestCtx {
    /// What is called.
    pub method: Method,
    /// The metadata that anything here looks at.
    pub headers: Arc<Metadata>,
    /// When its head was read.
    pub arrived: std::time::Instant,
    /// When the client stops waiting. Enforced by the caller of the handler.
    pub deadline: Option<Instant>,
    /// Who called.
    pub peer: Peer,
    /// What the connection holds in memory.
    pub account: Arc<Account>,
    /// Whether a long answer may come in parts.
    pub takes_parts: bool,
}

/// The metadata of a request, and what services found out about it: calls with the same head share both.
#[derive(Debug, Default)]
pub struct Metadata {
    fields: HeaderMap,
    /// Whether the caller wants to be refused while there is no leader.
    requires_leader: bool,
    /// Whether messages may be compressed.
    pub(super) has_encoding: bool,
    cache: OnceLock<Box<dyn Cache>>,
}

trait Cache: Any + Debug + Send + Sync + RefUnwindSafe + UnwindSafe {}

impl<T: Any + Debug + Send + Sync + RefUnwindSafe + UnwindSafe> Cache for T {}

impl Metadata {
    /// Returns the service's cache for values derived from this metadata. Calls with identical headers share it.
    ///
    /// # Panics
    /// If an earlier call requested a different type.
    pub fn cache<T: Any + Debug + Default + Send + Sync + RefUnwindSafe + UnwindSafe>(&self) -> &T {
        let cache: &dyn Any = &**self.cache.get_or_init(|| Box::new(T::default()));
        cache.downcast_ref().expect("a service uses one cache type")
    }
}

impl From<HeaderMap> for Metadata {
    fn from(fields: HeaderMap) -> Self {
        // Asked of every call, and a look into the map costs more than all else that authentication does.
        Self {
            requires_leader: fields.get("hasleader").is_some_and(|v| v == "true"),
            has_encoding: fields.contains_key("grpc-encoding"),
            fields,
            ..Self::default()
        }
    }
}

impl Deref for Metadata {
    type Target = HeaderMap;

    fn deref(&self) -> &HeaderMap {
        &self.fields
    }
}

/// Metadata of a request that the JSON gateway passed on.
pub const GATEWAY: &str = "grpcgateway-accept";

/// The metadata of a request that anything here looks at. A call may last: it keeps nothing else of what came with it.
pub(super) fn known(fields: &[Field]) -> HeaderMap {
    let mut known = HeaderMap::new();
    for Field { name, value } in fields {
        let name = match &name[..] {
            b"token" => "token",
            b"authorization" => "authorization",
            b"hasleader" => "hasleader",
            b"client-api-version" => "client-api-version",
            b"user-agent" => "user-agent",
            b"grpc-encoding" => "grpc-encoding",
            b"traceparent" => "traceparent",
            b"tracestate" => "tracestate",
            b"grpcgateway-accept" => GATEWAY,
            _ => continue,
        };
        // Where a field comes twice, the first counts.
        if !known.contains_key(name)
            && let Ok(value) = HeaderValue::from_maybe_shared(value.clone())
        {
            known.insert(name, value);
        }
    }
    known
}

impl RequestCtx {
    /// The auth token: metadata `token`, else `authorization`, without `Bearer `.
    pub fn token(&self) -> Option<&str> {
        let value = self
            .headers
            .get("token")
            .or_else(|| self.headers.get("authorization"))?;
        // A token that is no text is none that anybody was given; it must fail, not vanish.
        let token = value.to_str().unwrap_or("\u{fffd}");
        Some(token.strip_prefix("Bearer ").unwrap_or(token))
    }

    /// Whether the client wants to be refused while there is no leader.
    pub fn requires_leader(&self) -> bool {
        self.headers.requires_leader
    }

    /// The client library's version, `unknown` when it does not say.
    pub fn client_api_version(&self) -> Result<&str, RpcError> {
        match self.headers.get("client-api-version") {
            None => Ok("unknown"),
            Some(value) => {
                std::str::from_utf8(value.as_bytes()).map_err(|_| RpcError::InvalidClientApiVersion)
            }
        }
    }
}

/// Reads `grpc-timeout`: at most eight digits and a unit.
///
/// # Errors
/// In grpc-go's words, for anything else.
pub fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    parse_timeout(headers.get("grpc-timeout").map(HeaderValue::as_bytes))
}

/// The same for the value alone.
pub(super) fn parse_timeout(value: Option<&[u8]>) -> Result<Option<Duration>, Status> {
    let Some(value) = value else {
        return Ok(None);
    };
    duration(std::str::from_utf8(value).unwrap_or_default())
        .map(Some)
        .map_err(|what| Status::internal(format!("malformed grpc-timeout: {what}")))
}

fn duration(text: &str) -> Result<Duration, String> {
    if text.len() < 2 {
        return Err(format!("transport: timeout string is too short: {text:?}"));
    }
    if text.len() > 9 {
        return Err(format!("transport: timeout string is too long: {text:?}"));
    }
    let (digits, unit) = text.split_at_checked(text.len() - 1).unwrap_or((text, ""));
    let unit: fn(u64) -> Duration = match unit {
        "H" => Duration::from_hours,
        "M" => Duration::from_mins,
        "S" => Duration::from_secs,
        "m" => Duration::from_millis,
        "u" => Duration::from_micros,
        "n" => Duration::from_nanos,
        _ => {
            return Err(format!(
                "transport: timeout unit is not recognized: {text:?}"
            ));
        }
    };
    // Eight digits: no unit overflows.
    if digits.bytes().all(|digit| digit.is_ascii_digit())
        && let Ok(number) = digits.parse()
    {
        return Ok(unit(number));
    }
    Err(format!(
        "strconv.ParseUint: parsing {digits:?}: invalid syntax"
    ))
}

#[cfg(test)]
mod tests;
