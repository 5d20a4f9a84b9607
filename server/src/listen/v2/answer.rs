//! Answers as Go's net/http writes them, headers in the same order.
use std::fmt::{Display, Write as _};
use std::ops::Range;
use std::time::SystemTime;

use http::{HeaderName, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use httpdate::HttpDate;
use serde::Serialize;
use varve_raftnode::membership::to_json;
use varve_rpc::HttpBody;
use varve_v2store::Error;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";
pub(super) const ETCD_INDEX: HeaderName = HeaderName::from_static("x-etcd-index");

/// Room for the headers of most answers, and for their values.
const HEADERS: usize = 8;
const VALUES_BYTES: usize = 160;

/// An answer without what every answer has.
pub(super) struct Answer {
    status: StatusCode,
    /// Where in `values` the value of each header stands.
    headers: Vec<(HeaderName, Range<usize>)>,
    values: String,
    body: Body,
}

enum Body {
    Whole(Vec<u8>),
    /// Goes on for as long as there is something to tell.
    Events(HttpBody),
}

/// `{"message":...}`, which is what all but the keys say of errors.
#[derive(Serialize)]
struct Message<'a> {
    message: &'a str,
}

impl Answer {
    pub(super) fn new(status: StatusCode, content_type: &str, body: impl Into<Vec<u8>>) -> Self {
        Self::with_body(status, content_type, Body::Whole(body.into()))
    }

    /// Events that are still to come.
    pub(super) fn events(body: HttpBody) -> Self {
        Self::with_body(StatusCode::OK, JSON, Body::Events(body))
    }

    fn with_body(status: StatusCode, content_type: &str, body: Body) -> Self {
        let answer = Self {
            status,
            headers: Vec::with_capacity(HEADERS),
            values: String::with_capacity(VALUES_BYTES),
            body,
        };
        match content_type {
            "" => answer,
            content_type => answer.with(header::CONTENT_TYPE, content_type),
        }
    }

    pub(super) fn empty(status: StatusCode) -> Self {
        Self::new(status, "", "")
    }

    pub(super) fn text(status: StatusCode, text: &str) -> Self {
        let answer = Self::new(status, TEXT, text);
        if status.is_success() {
            return answer;
        }
        answer.with(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
    }

    pub(super) fn raw_json(status: StatusCode, json: impl Into<Vec<u8>>) -> Self {
        Self::new(status, JSON, json)
    }

    /// A value as Go's encoder writes it: with a line feed at its end.
    pub(super) fn json<T: Serialize>(status: StatusCode, value: &T) -> Self {
        Self::raw_json(status, to_json(value) + "\n")
    }

    /// An error that is not about a key.
    pub(super) fn message(status: StatusCode, message: &str) -> Self {
        Self::raw_json(status, to_json(&Message { message }))
    }

    pub(super) fn error(error: &Error) -> Self {
        let status = StatusCode::from_u16(error.code.http_status());
        let mut json = error.to_json(varve_v2store::KEYS);
        json.push(b'\n');
        Self::raw_json(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), json)
            .with(ETCD_INDEX, error.index)
    }

    /// Adds a header.
    pub(super) fn with(mut self, name: HeaderName, value: impl Display) -> Self {
        let start = self.values.len();
        write!(self.values, "{value}").expect("a string takes everything");
        self.headers.push((name, start..self.values.len()));
        self
    }

    /// Adds what every answer has. Go sorts what a handler set, and appends the rest.
    fn complete(mut self) -> Self {
        self.headers
            .sort_by(|(a, _), (b, _)| a.as_str().cmp(b.as_str()));
        let length = match &self.body {
            Body::Whole(body) => Some(body.len()),
            Body::Events(_) => None,
        };
        let answer = self.with(header::DATE, HttpDate::from(SystemTime::now()));
        match length {
            Some(length) => answer.with(header::CONTENT_LENGTH, length),
            None => answer,
        }
    }

    pub(super) fn into_response(self) -> Response<HttpBody> {
        let answer = self.complete();
        let body = match answer.body {
            Body::Events(events) => events,
            Body::Whole(body) => Full::new(body.into())
                .map_err(|never| match never {})
                .boxed_unsync(),
        };
        let mut response = Response::new(body);
        *response.status_mut() = answer.status;
        for (name, value) in answer.headers {
            // Names and numbers of our own, and paths that a URI could hold.
            if let Ok(value) = HeaderValue::from_str(&answer.values[value]) {
                response.headers_mut().append(name, value);
            }
        }
        response
    }
}
