//! What the gateway answers: JSON bodies, status codes and headers, as the two versions of grpc-gateway write them.

use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use http::{HeaderName, HeaderValue, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use varve_proto::json::{self, Dialect, Escapes, JsonError, Message};
use varve_proto::rpc::{Code, Status};
use varve_rpc::{Account, EncodedMessage, HttpBody, Responses};

const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// The gateway passes on the headers of the answer it got, of which there is one.
const FORWARDED: (HeaderName, HeaderValue) = (
    HeaderName::from_static("grpc-metadata-content-type"),
    HeaderValue::from_static("application/grpc"),
);

/// An answer, whichever way it is sent.
pub(super) struct Answer {
    status: StatusCode,
    headers: Vec<(HeaderName, HeaderValue)>,
    text: Text,
}

enum Text {
    Whole(String),
    /// One for each message of a stream.
    Lines(BoxStream<'static, String>),
}

impl Answer {
    fn json(status: StatusCode, text: String) -> Self {
        Self {
            status,
            headers: vec![(header::CONTENT_TYPE, JSON)],
            text: Text::Whole(text),
        }
    }

    /// The answer to a request that never became a call: it is short.
    pub(super) fn into_response(self) -> Response<HttpBody> {
        self.respond(Bytes::from)
    }

    /// The answer, counted as in flight until the connection has written it.
    pub(super) fn into_response_held_by(self, account: Arc<Account>) -> Response<HttpBody> {
        self.respond(move |text| account.hold(text.into()))
    }

    fn respond(self, bytes: impl Fn(String) -> Bytes + Send + 'static) -> Response<HttpBody> {
        let body = match self.text {
            Text::Whole(text) => Full::new(bytes(text))
                .map_err(|never| match never {})
                .boxed_unsync(),
            Text::Lines(lines) => {
                let frame =
                    move |line| Ok::<_, Box<dyn Error + Send + Sync>>(Frame::data(bytes(line)));
                StreamBody::new(lines.map(frame)).boxed_unsync()
            }
        };
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        response.headers_mut().extend(self.headers);
        response
    }

    /// The text alone, a line at a time.
    pub(super) fn into_lines(self) -> BoxStream<'static, String> {
        match self.text {
            Text::Whole(text) => stream::iter([text]).boxed(),
            Text::Lines(lines) => lines,
        }
    }
}

/// The answer to a call of one response.
pub(super) fn unary(
    outcome: Result<EncodedMessage, Status>,
    message: &'static Message,
    dialect: Dialect,
) -> Answer {
    let escapes = match dialect {
        Dialect::Jsonpb => Escapes::Html,
        Dialect::Protojson => Escapes::Needed,
    };
    let mut text = String::new();
    let written = outcome.and_then(|response| {
        json::write(message, &response.into_bytes(), escapes, &mut text)
            .map_err(|error| unwritable(&error))
    });
    match written {
        Ok(()) => {
            let mut answer = Answer::json(StatusCode::OK, text);
            answer.headers.push(FORWARDED);
            answer
        }
        Err(status) => refused(&status, dialect),
    }
}

/// The answer to a call of many responses. Waits for the first one, since an error in its place has a status code.
pub(super) async fn stream(
    mut responses: Responses,
    message: &'static Message,
    dialect: Dialect,
) -> Answer {
    let first = match responses.next().await {
        Ok(Some(first)) => first,
        Ok(None) => return Answer::json(StatusCode::OK, String::new()),
        Err(status) => {
            return Answer::json(
                http_status(status.code(), dialect),
                last_line(&status, dialect),
            );
        }
    };
    let lines = stream::unfold(Some((Some(first), responses)), move |state| async move {
        let (first, mut responses) = state?;
        let next = match first {
            Some(first) => Ok(Some(first)),
            None => responses.next().await,
        };
        let line = next.and_then(|next| next.map(|next| result_line(message, next)).transpose());
        match line {
            Ok(line) => Some((line?, Some((None, responses)))),
            Err(status) => Some((last_line(&status, dialect), None)),
        }
    });
    Answer {
        status: StatusCode::OK,
        headers: vec![(header::CONTENT_TYPE, JSON), FORWARDED],
        text: Text::Lines(lines.boxed()),
    }
}

fn result_line(message: &'static Message, response: EncodedMessage) -> Result<String, Status> {
    let mut line = String::from(r#"{"result":"#);
    let written = json::write(message, &response.into_bytes(), Escapes::Html, &mut line);
    written.map_err(|error| unwritable(&error))?;
    line.push_str("}\n");
    Ok(line)
}

fn unwritable(error: &JsonError) -> Status {
    Status::internal(format!("failed to encode the response as JSON: {error}"))
}

/// The answer to a call that failed.
pub(super) fn refused(status: &Status, dialect: Dialect) -> Answer {
    let code = status.code().number();
    let escapes = match dialect {
        Dialect::Jsonpb => Escapes::Html,
        Dialect::Protojson => Escapes::Needed,
    };
    let message = string(status.message(), escapes);
    let text = match dialect {
        Dialect::Jsonpb => format!(r#"{{"error":{message},"code":{code},"message":{message}}}"#),
        Dialect::Protojson => format!(r#"{{"code":{code},"message":{message}}}"#),
    };
    let mut answer = Answer::json(http_status(status.code(), dialect), text);
    if status.code() == Code::Unauthenticated
        && dialect == Dialect::Protojson
        && let Ok(message) = HeaderValue::from_str(status.message())
    {
        answer.headers.push((header::WWW_AUTHENTICATE, message));
    }
    answer
}

/// How a stream ends that did not go well.
fn last_line(status: &Status, dialect: Dialect) -> String {
    let code = status.code().number();
    let message = string(status.message(), Escapes::Html);
    match dialect {
        Dialect::Jsonpb => {
            let http = http_status(status.code(), dialect);
            let (number, reason) = (http.as_u16(), http.canonical_reason().unwrap_or_default());
            format!(
                r#"{{"error":{{"grpc_code":{code},"http_code":{number},"message":{message},"http_status":"{reason}"}}}}"#
            )
        }
        Dialect::Protojson => format!("{{\"error\":{{\"code\":{code},\"message\":{message}}}}}\n"),
    }
}

/// The answer to a path that is not there, or not for this HTTP method.
pub(super) fn routing(status: StatusCode, dialect: Dialect) -> Answer {
    let reason = status.canonical_reason().unwrap_or_default();
    match dialect {
        Dialect::Jsonpb => Answer {
            status,
            headers: vec![
                (
                    header::CONTENT_TYPE,
                    HeaderValue::from_static("text/plain; charset=utf-8"),
                ),
                (
                    header::X_CONTENT_TYPE_OPTIONS,
                    HeaderValue::from_static("nosniff"),
                ),
            ],
            text: Text::Whole(format!("{reason}\n")),
        },
        Dialect::Protojson => {
            let code = if status == StatusCode::NOT_FOUND {
                Code::NotFound
            } else {
                Code::Unimplemented
            };
            refused(&Status::new(code, reason), dialect)
        }
    }
}

fn string(text: &str, escapes: Escapes) -> String {
    let mut out = String::new();
    json::write_string(text, escapes, &mut out);
    out
}

fn http_status(code: Code, dialect: Dialect) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Canceled if dialect == Dialect::Jsonpb => StatusCode::REQUEST_TIMEOUT,
        // No registered code; nginx began with it.
        Code::Canceled => StatusCode::from_u16(499).unwrap_or(StatusCode::REQUEST_TIMEOUT),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
