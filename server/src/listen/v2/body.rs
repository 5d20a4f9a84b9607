//! Bodies of requests.
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, header};
use serde::de::{DeserializeOwned, Error as _};
use serde_json::Value;
use varve_rpc::{BodyError, HttpBody, read_whole};

use super::answer::Answer;

/// Reads a body of at most `limit_bytes`.
pub(super) async fn read(body: HttpBody, limit_bytes: usize) -> Result<Bytes, Answer> {
    match read_whole(body, limit_bytes).await {
        Ok(body) => Ok(body),
        Err(error) => {
            let status = match error {
                BodyError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
                // Nobody is there to read it.
                _ => StatusCode::BAD_REQUEST,
            };
            Err(Answer::text(status, &format!("{error}\n")))
        }
    }
}

/// The body as far as it is a form. Go reads one with these methods only.
pub(super) fn form<'a>(method: &Method, headers: &HeaderMap, body: &'a [u8]) -> &'a [u8] {
    let has_form = [Method::POST, Method::PUT, Method::PATCH].contains(method);
    if has_form && media_type(headers) == "application/x-www-form-urlencoded" {
        body
    } else {
        b""
    }
}

/// Decodes a JSON object as Go does: field names are case-insensitive, and `null` is the same as a missing field. `T` must
/// name its fields in lowercase.
pub(super) fn decode<T: DeserializeOwned>(value: Value) -> serde_json::Result<T> {
    if value.is_array() {
        return Err(serde_json::Error::custom("expected an object"));
    }
    serde_json::from_value(normalized(value))
}

fn normalized(value: Value) -> Value {
    let Value::Object(fields) = value else {
        return value;
    };
    let fields = fields.into_iter().filter(|(_, value)| !value.is_null());
    fields
        .map(|(name, value)| (name.to_ascii_lowercase(), normalized(value)))
        .collect()
}

/// What the body is, without its parameters.
pub(super) fn media_type(headers: &HeaderMap) -> String {
    let value = headers.get(header::CONTENT_TYPE);
    // Parameters may contain non-ASCII bytes, which `HeaderValue::to_str` rejects.
    let value = String::from_utf8_lossy(value.map_or(&[][..], http::HeaderValue::as_bytes));
    let media_type = value.split(';').next().unwrap_or_default();
    media_type.trim().to_ascii_lowercase()
}
