//! `/v2/keys`: converts an HTTP request to a Raft request, and its result to an HTTP response.
//!
//! The server handles sockets, headers and replication. All validation is here, in etcd's order, because the order
//! decides which of several errors a client receives.
use crate::error::{Code, Error};
use crate::event::{Action, Event};
use crate::path;
use crate::request::Request;
use crate::store::KEYS;
use crate::time::Time;
use form::Form;

mod form;

/// How many bytes the paths of all directories above a new key may have together. The store keeps a path with each
/// node, so a key of a megabyte in as many directories would take half a terabyte.
const MAX_DIR_PATHS: usize = 16 << 20;

/// A parsed and validated `/v2/keys` request.
///
/// ```
/// use varve_v2store::{KeysRequest, Store, Time};
///
/// let now = Time::from_unix_nanos(0);
/// let put = KeysRequest::parse("PUT", "/foo", "", b"value=bar", now)?;
/// let result = Store::new().apply(&put.request, now);
/// let answer = put.answer(result.as_ref().map(|event| event.as_deref().unwrap()));
/// assert_eq!((answer.status, answer.etcd_index), (201, 1));
/// assert!(answer.body.starts_with(br#"{"action":"set","node":{"key":"/foo","value":"bar""#));
/// # Ok::<(), varve_v2store::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeysRequest {
    /// The request, with an ID of 0. A member serves `GET` and `HEAD` locally, and proposes writes to the cluster.
    /// A `GET` with `wait` is a watch, and one with `quorum` has the method `QGET`.
    pub request: Request,
    /// Whether the response to a successful write omits the nodes (`noValueOnSuccess`).
    pub no_value_on_success: bool,
}

/// The HTTP response to a `/v2/keys` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status code.
    pub status: u16,
    /// The value of the `X-Etcd-Index` header.
    pub etcd_index: u64,
    /// The JSON body, with a trailing newline.
    pub body: Vec<u8>,
}

impl KeysRequest {
    /// Parses and validates an HTTP request.
    ///
    /// `path` is the percent-encoded path after `/v2/keys`. Pass an empty `body` unless its content type is
    /// `application/x-www-form-urlencoded`. The request's TTL starts at `now`.
    ///
    /// # Errors
    /// Returns a [`Code`] between 200 and 299, with an index of 0, if the request is invalid.
    pub fn parse(
        method: &str,
        path: &str,
        query: &str,
        body: &[u8],
        now: Time,
    ) -> Result<Self, Error> {
        let refuse = |code, cause: &str| Error::new(code, cause, 0);
        let invalid = |name: &str| format!("invalid value for \"{name}\"");
        let form = Form::parse(body, query.as_bytes());
        let form = form.map_err(|error| refuse(Code::InvalidForm, &error))?;
        let path = form::unescape(path.as_bytes(), false);
        let path = path::clean(&path.map_err(|error| refuse(Code::InvalidForm, &error))?);
        if dir_paths_len(&path) > MAX_DIR_PATHS {
            return Err(refuse(Code::InvalidField, "the key has too many levels"));
        }
        let index = |name| {
            let index = form.number(name);
            index.map_err(|()| refuse(Code::IndexNotANumber, &invalid(name)))
        };
        let flag = |name| {
            let flag = form.flag(name);
            flag.map_err(|()| refuse(Code::InvalidField, &invalid(name)))
        };
        let prev_index = index("prevIndex")?.unwrap_or_default();
        let since = index("waitIndex")?.unwrap_or_default();
        let recursive = flag("recursive")?.unwrap_or_default();
        let sorted = flag("sorted")?.unwrap_or_default();
        let wait = flag("wait")?.unwrap_or_default();
        let dir = flag("dir")?.unwrap_or_default();
        let quorum = flag("quorum")?.unwrap_or_default();
        let stream = flag("stream")?.unwrap_or_default();
        if wait && method != "GET" {
            let cause = r#""wait" can only be used with GET requests"#;
            return Err(refuse(Code::InvalidField, cause));
        }
        if form.get("prevValue") == Some(b"") {
            let cause = r#""prevValue" cannot be empty"#;
            return Err(refuse(Code::PrevValueRequired, cause));
        }
        let no_value_on_success = flag("noValueOnSuccess")?.unwrap_or_default();
        // An empty TTL is none; on an update it takes away the old one.
        let ttl = match form.get("ttl") {
            None | Some(b"") => None,
            Some(_) => form
                .number("ttl")
                .map_err(|()| refuse(Code::TtlNotANumber, &invalid("ttl")))?,
        };
        let prev_exist = form.flag("prevExist");
        let prev_exist =
            prev_exist.map_err(|()| refuse(Code::InvalidField, "invalid value for prevExist"))?;
        let refresh = form.flag("refresh");
        let refresh =
            refresh.map_err(|()| refuse(Code::InvalidField, "invalid value for refresh"))?;
        let value = form.get("value").unwrap_or_default();
        if refresh == Some(true) && !value.is_empty() {
            return Err(refuse(
                Code::RefreshValue,
                "A value was provided on a refresh",
            ));
        }
        if refresh == Some(true) && ttl.is_none() {
            return Err(refuse(Code::RefreshTtlRequired, "No TTL value set"));
        }
        let method = if method == "GET" && quorum {
            "QGET"
        } else {
            method
        };
        let request = Request {
            method: method.into(),
            path: path::clean(&[KEYS.as_bytes(), &path].concat()).into(),
            value: value.into(),
            dir,
            prev_value: form.get("prevValue").unwrap_or_default().into(),
            prev_index,
            prev_exist,
            expiration: ttl.map_or(0, |seconds| expiration(now, seconds)),
            wait,
            since,
            recursive,
            sorted,
            quorum,
            stream,
            refresh,
            ..Request::default()
        };
        Ok(Self {
            request,
            no_value_on_success,
        })
    }

    /// Builds the HTTP response for the request's result.
    pub fn answer(&self, result: Result<&Event, &Error>) -> Answer {
        let (status, etcd_index, mut body) = match result {
            Ok(event) => {
                let status = if event.is_created() { 201 } else { 200 };
                let body = if self.no_value_on_success && is_write(event.action) {
                    format!("{{\"action\":\"{}\"}}", event.action.as_str()).into_bytes()
                } else {
                    event.to_json(KEYS)
                };
                (status, event.etcd_index, body)
            }
            Err(error) => {
                let status = error.code.http_status();
                (status, error.index, error.to_json(KEYS))
            }
        };
        body.push(b'\n');
        Answer {
            status,
            etcd_index,
            body,
        }
    }
}

fn is_write(action: Action) -> bool {
    matches!(
        action,
        Action::Set | Action::CompareAndSwap | Action::Create | Action::Update
    )
}

/// Nanoseconds since 1970 at which a TTL ends. One that is too large wraps, as in etcd: the key may then be gone at
/// once, and members of both kinds must agree on that.
fn expiration(now: Time, seconds: u64) -> i64 {
    let nanos = seconds.cast_signed().wrapping_mul(1_000_000_000);
    now.unix_nanos().wrapping_add(nanos)
}

/// The length of the paths of all directories above a clean path.
fn dir_paths_len(path: &[u8]) -> usize {
    let bytes = path.iter().enumerate();
    bytes
        .filter(|(_, byte)| **byte == b'/')
        .map(|(at, _)| at)
        .sum()
}

#[cfg(test)]
mod tests;
