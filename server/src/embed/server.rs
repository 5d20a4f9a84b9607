//! The handle of a running embedded member.
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::Path;
use std::time::{Duration, Instant};

use varve_client::{Client, InProcess};
use varve_machine::StartError;

use super::settings::Settings;
use super::supervisor::{MemberThread, Phase};
use crate::config::{Config, Url};
use crate::serve::max_message_bytes;

const READY_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A member that runs inside this process.
///
/// It installs no signal handler or logger, reads no `ETCD_*` variables and never exits the process. Its logs go to the
/// program's `tracing` subscriber. Dropping the handle shuts the member down.
///
/// ```
/// use varve_server::Server;
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let server = Server::builder().temporary().start()?;
///     server.ready().await?;
///     server.client().put("greeting", "hello").await?;
///     println!("serving on {}", server.client_url());
///     Ok(server.shutdown()?)
/// }
/// ```
#[derive(Debug)]
pub struct Server {
    /// Dropped before the temporary directory in `settings`.
    thread: MemberThread,
    pub(super) settings: Settings,
    config: Config,
    client: Client,
    member_id: u64,
}

impl Server {
    /// Waits for a thread that has been told to start.
    pub(super) fn new(
        mut thread: MemberThread,
        settings: Settings,
        config: Config,
    ) -> Result<Self, StartError> {
        let member_id = thread.wait_started()?;
        let phase = thread.phase.clone();
        let in_process = InProcess::new(move || match &*phase.borrow() {
            Phase::Ready(connect) => connect(),
            // A closed connection, which the client retries.
            _ => tokio::io::duplex(1).0,
        });
        let client = Client::new(&varve_client::Config {
            in_process: Some(in_process),
            max_send_bytes: max_message_bytes(&config),
            ..varve_client::Config::new([InProcess::ENDPOINT])
        });
        let client = client
            .map_err(|error| StartError::Other(format!("failed to create a client: {error}")))?;
        Ok(Self {
            thread,
            settings,
            config,
            client,
            member_id,
        })
    }

    /// Resolves once the member has joined a cluster with a leader and serves clients. Without a quorum it waits
    /// indefinitely. A member that joins or rejoins by itself is ready once it votes. Fails if the member has stopped.
    pub async fn ready(&self) -> Result<(), StartError> {
        let mut phase = self.thread.phase.clone();
        // If the thread has ended, `readiness` reports it.
        drop(
            phase
                .wait_for(|phase| matches!(phase, Phase::Ready(_) | Phase::Stopped(_)))
                .await,
        );
        self.readiness().map(drop)
    }

    /// The blocking form of [`ready`](Self::ready), with a timeout.
    pub fn wait_ready(&self, timeout: Duration) -> Result<(), StartError> {
        let started = Instant::now();
        while !self.readiness()? {
            if started.elapsed() >= timeout {
                return Err(StartError::Other(format!(
                    "member {} is not ready after {timeout:?}; check that a quorum of its cluster is running",
                    self.name()
                )));
            }
            std::thread::sleep(READY_POLL_INTERVAL);
        }
        Ok(())
    }

    fn readiness(&self) -> Result<bool, StartError> {
        let has_ended = self.thread.phase.has_changed().is_err();
        let cause = match &*self.thread.phase.borrow() {
            Phase::Stopped(Some(error)) => error.clone(),
            Phase::Stopped(None) => "it was removed from its cluster".to_owned(),
            _ if has_ended => "its thread panicked".to_owned(),
            phase => return Ok(matches!(phase, Phase::Ready(_))),
        };
        Err(StartError::Other(format!(
            "member {} has stopped: {cause}",
            self.name()
        )))
    }

    /// Resolves if the member stops by itself, because it failed or was removed from its cluster.
    /// [`shutdown`](Self::shutdown) then returns the cause of a failure.
    pub async fn stopped(&self) {
        drop(
            self.thread
                .phase
                .clone()
                .wait_for(|phase| matches!(phase, Phase::Stopped(_)))
                .await,
        );
    }

    /// A client that reaches this member without a socket, and so needs no certificate. It has no credentials: with
    /// authentication enabled, connect a [`Client`] to [`client_url`](Self::client_url) instead. Its request size
    /// limit follows the flag `max-request-bytes`.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The first advertised client URL, with the port that was bound.
    pub fn client_url(&self) -> &Url {
        &self.config.advertise_client_urls[0]
    }

    /// The first advertised peer URL, with the port that was bound.
    pub fn peer_url(&self) -> &Url {
        &self.config.initial_advertise_peer_urls[0]
    }

    /// The address of the first client listener, or `None` if that is a Unix socket.
    pub fn client_addr(&self) -> Option<SocketAddr> {
        let url = self
            .config
            .listen_client_urls
            .first()
            .filter(|url| !url.is_unix())?;
        (url.host(), url.port()).to_socket_addrs().ok()?.next()
    }

    /// The member's name.
    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// The member's ID.
    pub fn member_id(&self) -> u64 {
        self.member_id
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.config.data_dir
    }

    /// The parsed flags, with the bound ports in all listen URLs.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Hands over leadership, drains requests for up to about a second, and closes the data directory. Blocks until the
    /// ports and files are free.
    ///
    /// # Errors
    /// The member had failed, or its last commit failed.
    pub fn shutdown(mut self) -> Result<(), StartError> {
        self.thread.stop()
    }
}
