//! Why a request to a member failed. The cause is classified where it occurs, and the text is only for display.
use std::fmt;

use varve_proto::rpc::RpcError;

const LOGIN_ERRORS: [RpcError; 4] = [
    RpcError::InvalidAuthToken,
    RpcError::UserEmpty,
    RpcError::PermissionDenied,
    RpcError::AuthFailed,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Nothing listens at the URL, or its host does not respond on its network.
    Refused,
    TimedOut,
    TlsRejected(Refusal),
    /// The server responded, but not to this user.
    LoginRejected,
    /// Another member of the same cluster responded.
    OtherMember,
    OtherCluster,
    /// The member has no URL that works from here, which may be intended.
    OutOfReach,
    /// This includes a failed DNS lookup and a missing route, which may only affect this machine.
    Unknown,
}

/// Why a TLS handshake failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Expired,
    OtherName,
    Untrusted,
    /// The server rejected this client.
    ByPeer,
}

impl Cause {
    /// Whether the member counts as down. After any other failure, it may be healthy.
    pub fn is_down(self) -> bool {
        matches!(self, Self::Refused | Self::TimedOut)
    }

    pub fn is_other_server(self) -> bool {
        matches!(self, Self::OtherMember | Self::OtherCluster)
    }

    /// Classifies a server's error. etcd's errors differ only in their messages.
    pub fn of_response(message: &str) -> Self {
        if message.starts_with(RpcError::Timeout.text()) {
            Self::TimedOut
        } else if LOGIN_ERRORS.iter().any(|it| message.starts_with(it.text())) {
            Self::LoginRejected
        } else {
            Self::Unknown
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub cause: Cause,
    pub text: String,
}

impl Failure {
    pub fn new(cause: Cause, text: impl fmt::Display) -> Self {
        let text = text.to_string();
        Self { cause, text }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Removes gRPC's wrapping from a connection error.
pub fn plain(why: &str) -> &str {
    let reason = why.rsplit_once("Error while dialing: ");
    reason.map_or(why, |(_, reason)| reason.trim_end_matches('"'))
}
