//! The two ways in which an operation fails.

use varve_client::{Code, Error, Status};

#[derive(Debug)]
pub(super) enum Problem {
    /// A request failed or timed out.
    Request(Error),
    /// The store returned a wrong result.
    Violation(String),
}

impl Problem {
    pub(super) fn timed_out() -> Self {
        Self::Request(Status::new(Code::DeadlineExceeded, "timed out").into())
    }

    /// Whether the request's revision has been compacted.
    pub(super) fn is_compacted(&self) -> bool {
        matches!(self, Self::Request(error) if error.to_string().contains("has been compacted"))
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self::Request(error)
    }
}

impl From<String> for Problem {
    fn from(violation: String) -> Self {
        Self::Violation(violation)
    }
}
