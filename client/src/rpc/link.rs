//! One endpoint and the connection to it.
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use varve_wire::hpack::Block;

use crate::rpc::dial::Dialer;
use crate::rpc::endpoint::{Endpoint, Place};
use crate::rpc::http2::Connection;
use crate::rpc::status::Status;
use crate::rpc::wire::Failure;
use crate::secret::mask_credentials;

/// How long an endpoint is passed over after it could not be reached once; twice that after the second time, and so on.
const FIRST_REST: Duration = Duration::from_secs(1);
const LONGEST_REST: Duration = Duration::from_secs(16);
/// The API that is spoken, which servers count their clients by.
const API_VERSION: &str = "3.6";

/// An endpoint, connected while it is used.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) endpoint: Endpoint,
    /// What the heads of all requests have, behind the path.
    pub(crate) fields: Block,
    connection: Mutex<Option<Connection>>,
    /// Held by who dials, so that others wait for that connection instead of making their own.
    dialing: tokio::sync::Mutex<()>,
    rest: Mutex<Option<Rest>>,
}

/// The endpoint could not be reached.
#[derive(Debug)]
struct Rest {
    since: Instant,
    length: Duration,
    failure: Failure,
    cause: Arc<io::Error>,
}

impl Rest {
    /// Whether a server accepted the connection, and the handshake failed.
    fn is_handshake(&self) -> bool {
        matches!(
            self.cause.kind(),
            ErrorKind::InvalidData | ErrorKind::ConnectionReset
        )
    }
}

impl Link {
    pub(crate) fn new(endpoint: Endpoint, dialer: &Dialer) -> Self {
        let scheme = if dialer.policy.is_secure(&endpoint) {
            "https"
        } else {
            "http"
        };
        let authority = match &endpoint.place {
            Place::Tcp { .. } => endpoint.address(),
            Place::Unix(_) | Place::InProcess => "localhost".to_owned(),
        };
        let fields = Block::default()
            .with(":scheme", scheme)
            .with(":authority", authority)
            .with("te", "trailers")
            .with("content-type", "application/grpc")
            .with("client-api-version", API_VERSION);
        Self {
            endpoint,
            fields,
            connection: Mutex::new(None),
            dialing: tokio::sync::Mutex::new(()),
            rest: Mutex::new(None),
        }
    }

    /// Whether it is worth a try now.
    pub(crate) fn is_usable(&self) -> bool {
        let rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        rest.as_ref()
            .is_none_or(|rest| rest.since.elapsed() >= rest.length)
    }

    /// The failure of the last dial, if that reached a server.
    pub(crate) fn handshake_failure(&self) -> Option<Failure> {
        let rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        let rest = rest.as_ref().filter(|rest| rest.is_handshake())?;
        Some(rest.failure.clone())
    }

    /// The error of the last dial, if that failed.
    pub(crate) fn dial_error(&self) -> Option<Arc<io::Error>> {
        let rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        Some(Arc::clone(&rest.as_ref()?.cause))
    }

    pub(crate) fn is_dialing(&self) -> bool {
        self.dialing.try_lock().is_err()
    }

    /// The connection, if there is one.
    pub(crate) fn open(&self) -> Option<Connection> {
        let connection = self.connection.lock();
        let connection = connection.unwrap_or_else(PoisonError::into_inner);
        connection.clone().filter(|open| !open.is_closed())
    }

    /// The connection, made now if there is none.
    pub(crate) async fn connection(&self, dialer: &Dialer) -> Result<Connection, Failure> {
        if let Some(open) = self.open() {
            return Ok(open);
        }
        let called = Instant::now();
        let _dialing = self.dialing.lock().await;
        if let Some(open) = self.open() {
            return Ok(open);
        }
        // Callers that waited for a dial share its failure, instead of timing out one after another.
        if let Some(rest) = &*self.rest.lock().unwrap_or_else(PoisonError::into_inner)
            && rest.since > called
        {
            return Err(rest.failure.clone());
        }
        let dialled = dialer.dial(&self.endpoint).await;
        let mut rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        match dialled {
            Ok(connection) => {
                *rest = None;
                let mut kept = self
                    .connection
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner);
                *kept = Some(connection.clone());
                Ok(connection)
            }
            Err(error) => {
                let text = format!(
                    "connection error: desc = \"transport: Error while dialing: {}: {}\"",
                    mask_credentials(&self.endpoint.to_string()),
                    in_gos_words(&error.to_string())
                );
                let failure = Failure {
                    status: Status::unavailable(text),
                    unsent: true,
                };
                let doubled = |rest: &Rest| LONGEST_REST.min(rest.length * 2);
                *rest = Some(Rest {
                    since: Instant::now(),
                    length: rest.as_ref().map_or(FIRST_REST, doubled),
                    failure: failure.clone(),
                    cause: Arc::new(error),
                });
                Err(failure)
            }
        }
    }
}

/// `connection refused`, where the system says `Connection refused (os error 111)`: scripts look for Go's words.
fn in_gos_words(error: &str) -> String {
    let (text, number) = error.split_once(" (os error").unwrap_or((error, ""));
    let (_, rest) = number.split_once(')').unwrap_or_default();
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_ascii_lowercase());
    first
        .into_iter()
        .chain(letters)
        .chain(rest.chars())
        .collect()
}
