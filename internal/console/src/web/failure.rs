//! Why a page is not shown, in the words of who asked for it.
use http::StatusCode;
use varve_client::{Code, Error};

/// What becomes of a visit instead of its page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The cluster wants to know who asks.
    SignIn,
    /// This user may not.
    Refused(String),
    /// There is no such thing.
    Missing(String),
    /// What was asked for makes no sense.
    Wrong(String),
    /// A form that was not made for this session.
    Forged,
    /// Somebody else was faster.
    Conflict(String),
    /// The cluster does not answer, or cannot do it now.
    Unavailable(String),
}

/// What servers say to who has not signed in, or no longer counts as signed in.
const NOBODY: [&str; 3] = [
    "etcdserver: user name is empty",
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
];

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        if NOBODY.contains(&text.as_str()) || error.code() == Some(Code::Unauthenticated) {
            return Self::SignIn;
        }
        match error.code() {
            Some(Code::PermissionDenied) => Self::Refused(text),
            Some(Code::NotFound) => Self::Missing(text),
            Some(Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange) => {
                Self::Wrong(text)
            }
            Some(Code::DeadlineExceeded | Code::Unavailable) => Self::Unavailable(format!(
                "The request failed: {text}. The member may be unreachable, or the cluster may have lost quorum, \
                 which signing in, leases and changes require. Run `varvectl doctor`. A change that timed out may \
                 still take effect."
            )),
            _ => Self::Unavailable(text),
        }
    }
}

impl Failure {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::SignIn => StatusCode::UNAUTHORIZED,
            Self::Refused(_) | Self::Forged => StatusCode::FORBIDDEN,
            Self::Missing(_) => StatusCode::NOT_FOUND,
            Self::Wrong(_) => StatusCode::BAD_REQUEST,
            Self::Conflict(_) => StatusCode::CONFLICT,
            Self::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    pub(crate) fn title(&self) -> &'static str {
        match self {
            Self::SignIn => "Sign-in required",
            Self::Refused(_) => "Permission denied",
            Self::Missing(_) => "Not found",
            Self::Wrong(_) => "Request rejected",
            Self::Forged => "This form has expired",
            Self::Conflict(_) => "Write conflict",
            Self::Unavailable(_) => "Cluster unavailable",
        }
    }

    pub(crate) fn text(&self) -> &str {
        match self {
            Self::SignIn => "This cluster requires authentication.",
            Self::Forged => {
                "Nothing was changed. Go back, reload the page, and try again. Behind a load balancer, the console needs session affinity."
            }
            Self::Refused(text)
            | Self::Missing(text)
            | Self::Wrong(text)
            | Self::Conflict(text)
            | Self::Unavailable(text) => text,
        }
    }
}
