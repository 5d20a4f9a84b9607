//! How a command ends when it fails: etcdctl's exit codes and words.
use std::fmt::Display;
use std::io;

use varve_client::{Code, Error, Status};
use varve_proto::rpc::RpcError;

/// What a shell reports of a program that a closed pipe ended.
const BROKEN_PIPE: u8 = 128 + 13;

/// The advice after a timeout.
pub(crate) const TIMEOUT_HINT: &str = "a member may be unreachable, or the cluster may have lost quorum, which password \
    logins and linearizable reads require; run varvectl doctor with the endpoints of all members";

/// etcdctl's exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Error = 1,
    Connection = 2,
    /// What was read from standard input makes no sense.
    Input = 3,
    /// A flag has a value, or an output a form, that is not supported.
    Feature = 4,
    Interrupted = 5,
    Arguments = 128,
}

/// Why a command failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: u8,
    /// `None`: everything was said already.
    pub(crate) message: Option<String>,
    /// The status of the request that failed, if that was the cause.
    pub(crate) status: Option<Status>,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Display) -> Self {
        Self {
            code: exit as u8,
            message: Some(message.to_string()),
            status: None,
        }
    }

    /// A failed request, in other words than the error's own.
    pub(crate) fn of_request(error: &Error, message: impl Display) -> Self {
        let status = match error {
            Error::OutcomeUnknown(cause) => cause.status(),
            error => error.status(),
        };
        Self {
            status: status.cloned(),
            ..Self::new(Exit::Error, message)
        }
    }

    /// etcdctl's error when a deadline passes.
    pub(crate) fn timed_out(exit: Exit) -> Self {
        let status = Status::new(Code::DeadlineExceeded, "context deadline exceeded");
        Self {
            code: exit as u8,
            ..Error::from(status).into()
        }
    }

    /// Whether the server returned this error.
    pub(crate) fn is(&self, error: RpcError) -> bool {
        self.status
            .as_ref()
            .is_some_and(|it| it.message == error.text())
    }

    pub(crate) fn has_code(&self, code: Code) -> bool {
        self.status.as_ref().is_some_and(|it| it.code == code)
    }

    /// The command line is wrong.
    pub(crate) fn arguments(message: impl Display) -> Self {
        Self::new(Exit::Arguments, message)
    }

    /// Adds advice to a timeout. The commands that etcdctl has keep its exact error instead.
    pub(crate) fn explained(mut self) -> Self {
        if let Some(message) = &mut self.message
            && (message.ends_with("context deadline exceeded")
                || message.ends_with("etcdserver: request timed out"))
        {
            message.extend(["; ", TIMEOUT_HINT]);
        }
        self
    }

    /// Whether the cluster was unreachable, had no leader or did not respond in time.
    pub(crate) fn is_outage(&self) -> bool {
        self.has_code(Code::DeadlineExceeded) || self.has_code(Code::Unavailable)
    }

    /// The reason is on standard error already.
    pub(crate) const fn told(code: u8) -> Self {
        Self {
            code,
            message: None,
            status: None,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let mut failure = Self::of_request(&error, words(&error));
        // etcdctl logs in before it calls the connection made.
        if failure.is(RpcError::AuthFailed) {
            failure.code = Exit::Connection as u8;
        }
        failure
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self::told(BROKEN_PIPE)
        } else {
            Self::new(Exit::Error, io_words(&error))
        }
    }
}

/// An error of the system as Go prints it: `no such file or directory`.
pub(crate) fn io_words(error: &io::Error) -> String {
    let text = error.to_string();
    let (text, _) = text.split_once(" (os error").unwrap_or((&text, ""));
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_ascii_lowercase());
    first.into_iter().chain(letters).collect()
}

/// An error of the client as etcdctl prints it.
pub(crate) fn words(error: &Error) -> String {
    match error {
        Error::Status(status) => status_words(status),
        Error::Compacted { .. } => {
            "etcdserver: mvcc: required revision has been compacted".to_owned()
        }
        Error::WatchCanceled(reason) => reason.clone(),
        other => other.to_string(),
    }
}

/// Go's client knows etcd's own errors by their texts, and shows all others with their code.
fn status_words(status: &Status) -> String {
    match status.code {
        Code::DeadlineExceeded => "context deadline exceeded".to_owned(),
        _ if status.message.starts_with("etcdserver: ") => status.message.to_string(),
        code => format!("rpc error: code = {code:?} desc = {}", status.message),
    }
}
