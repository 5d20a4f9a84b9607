//! How a call ended, in gRPC's words.
use std::borrow::Cow;
use std::fmt;

use percent_encoding::percent_decode;
use varve_proto::rpc::{OUTVOTED, RpcError};
use varve_wire::Head;

macro_rules! define_code {
    ($($variant:ident = $number:literal,)*) => {
        /// A gRPC status code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[expect(missing_docs, reason = "defined by the gRPC specification")]
        pub enum Code {
            $($variant = $number,)*
        }

        impl Code {
            const ALL: &[Self] = &[$(Self::$variant,)*];
        }

        impl From<Code> for varve_proto::rpc::Code {
            fn from(code: Code) -> Self {
                match code {
                    $(Code::$variant => Self::$variant,)*
                }
            }
        }
    };
}

varve_proto::with_status_codes!(define_code);

impl Code {
    /// Converts a numeric code. Undefined values become [`Code::Unknown`].
    pub fn from_number(number: usize) -> Self {
        Self::ALL.get(number).copied().unwrap_or(Self::Unknown)
    }

    /// The numeric code.
    pub const fn number(self) -> usize {
        self as usize
    }
}

/// A gRPC error from the server or the transport. `Display` prints only the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The status code.
    pub code: Code,
    /// The error message. etcd's messages start with `etcdserver: ` and are stable.
    pub message: Cow<'static, str>,
}

impl Status {
    /// Creates a status.
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    /// The way to the server is broken, or the server cannot serve now.
    pub(crate) fn unavailable(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::Unavailable, message)
    }

    pub(crate) fn is_ok(&self) -> bool {
        self.code == Code::Ok
    }

    /// Whether this proves that the server did not apply a write, and never will.
    ///
    /// `database space exceeded` does not, because etcd applies the write that crosses the quota. Neither does
    /// `no leader`, which can also end a request that is already proposed.
    pub(crate) fn is_rejection(&self) -> bool {
        let is_final = matches!(
            self.code,
            Code::InvalidArgument
                | Code::NotFound
                | Code::OutOfRange
                | Code::PermissionDenied
                | Code::Unauthenticated
        );
        is_final && self.message.starts_with("etcdserver: ")
            || self.message == RpcError::NotSupportedForLearner.text()
            || self.message == OUTVOTED
    }

    /// Reads trailers, or the head of an answer that has nothing else. `None`: they do not say.
    pub(crate) fn from_head(head: &Head) -> Option<Self> {
        let number = std::str::from_utf8(head.get("grpc-status")?).ok();
        let number = number.and_then(|text| text.parse().ok());
        let message = head.get("grpc-message").map(|message| &message[..]);
        Some(Self {
            code: number.map_or(Code::Unknown, Code::from_number),
            message: decode_message(message.unwrap_or_default()).into(),
        })
    }

    /// What an HTTP status means where gRPC's is missing.
    /// Source: `doc/http-grpc-status-mapping.md` of grpc/grpc.
    pub(crate) fn from_http(status: u16) -> Self {
        let code = match status {
            400 => Code::Internal,
            401 => Code::Unauthenticated,
            403 => Code::PermissionDenied,
            404 => Code::Unimplemented,
            429 | 502 | 503 | 504 => Code::Unavailable,
            _ => Code::Unknown,
        };
        // With the name, as Go has it.
        let name = http::StatusCode::from_u16(status).ok();
        let name = name.and_then(|status| status.canonical_reason());
        let text = format!(
            "unexpected HTTP status code received from server: {status} ({})",
            name.unwrap_or_default()
        );
        Self::new(code, text)
    }

    /// The answer ended without saying how the call went.
    pub(crate) fn without_trailers() -> Self {
        Self::unavailable("the server closed the stream without sending trailers")
    }

    /// The answer ended within a message.
    pub(crate) fn cut_short() -> Self {
        Self::new(Code::Internal, "response message is truncated")
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Status {}

/// Undoes gRPC's percent encoding. An invalid escape stays as it is.
fn decode_message(text: &[u8]) -> String {
    percent_decode(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests;
