//! The thread that runs an embedded member, and the state that it shares with the handles.
use std::thread::JoinHandle;

use crossbeam_channel::{Receiver, Sender, unbounded};
use tokio::sync::{oneshot, watch};
use varve_machine::StartError;

use super::settings::{Settings, join};
use crate::config::{Config, Url};
use crate::listen::own_certificates;
use crate::member::core::Core;
use crate::serve::{Bound, Connector, Supervisor};

/// The life cycle of a member.
#[derive(Clone)]
pub(super) enum Phase {
    Starting,
    Ready(Connector),
    Stopping,
    /// With the error message, if the member failed.
    Stopped(Option<String>),
}

/// A member's thread. Dropping it stops the member and waits until its files are closed.
pub(super) struct MemberThread {
    pub(super) phase: watch::Receiver<Phase>,
    start: Option<oneshot::Sender<Settings>>,
    /// Receives the member ID once the WAL is replayed.
    started: Receiver<u64>,
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<Result<(), StartError>>>,
}

impl std::fmt::Debug for MemberThread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemberThread").finish_non_exhaustive()
    }
}

impl MemberThread {
    /// Binds the listeners on a new thread. Returns the configuration with their ports.
    pub(super) fn bind(mut config: Config) -> Result<(Self, Config), StartError> {
        let (report_bound, bound) = unbounded();
        let (start, settings) = oneshot::channel::<Settings>();
        let (report_started, started) = unbounded();
        let (stop, stop_requested) = watch::channel(false);
        let (report_phase, phase) = watch::channel(Phase::Starting);
        let supervisor = Embedded {
            phase: report_phase,
            started: report_started,
            stop_requested,
            has_random_peer_port: config
                .listen_peer_urls
                .iter()
                .any(|url| url.port() == 0 && !url.is_unix()),
        };
        let run = move || {
            let listeners = Bound::new(&mut config)?;
            drop(report_bound.send(config));
            let Ok(settings) = listeners.wait_for(settings) else {
                return Ok(());
            };
            let outcome = supervisor.run(listeners, &settings);
            supervisor.phase.send_replace(Phase::Stopped(
                outcome.as_ref().err().map(ToString::to_string),
            ));
            outcome
        };
        let thread = std::thread::Builder::new()
            .name("varve-member".to_owned())
            .spawn(run)
            .map_err(|error| {
                StartError::Other(format!("failed to start the member's thread: {error}"))
            })?;
        let mut this = Self {
            phase,
            start: Some(start),
            started,
            stop,
            thread: Some(thread),
        };
        match bound.recv() {
            Ok(config) => Ok((this, config)),
            Err(_) => Err(this.failure()),
        }
    }

    /// Lets the thread open the data directory.
    pub(super) fn start(&mut self, settings: Settings) {
        if let Some(start) = self.start.take() {
            // `wait_started` reports a thread that has ended.
            drop(start.send(settings));
        }
    }

    /// Returns the member ID once the WAL is replayed.
    pub(super) fn wait_started(&mut self) -> Result<u64, StartError> {
        self.started.recv().map_err(|_| self.failure())
    }

    /// Stops the member and returns the error that it failed with, if any.
    pub(super) fn stop(&mut self) -> Result<(), StartError> {
        self.start = None;
        self.stop.send_replace(true);
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(outcome)) => outcome,
            Some(Err(_)) => Err(StartError::Other("the member's thread panicked".to_owned())),
            None => Ok(()),
        }
    }

    fn failure(&mut self) -> StartError {
        self.stop()
            .err()
            .unwrap_or_else(|| StartError::Other("the member stopped during startup".to_owned()))
    }
}

impl Drop for MemberThread {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            tracing::error!(%error, "the embedded member failed");
        }
    }
}

struct Embedded {
    phase: watch::Sender<Phase>,
    started: Sender<u64>,
    stop_requested: watch::Receiver<bool>,
    has_random_peer_port: bool,
}

impl Embedded {
    fn run(&self, listeners: Bound, settings: &Settings) -> Result<(), StartError> {
        let mut run = settings.config()?;
        for warning in &run.warnings {
            tracing::warn!("{warning}");
        }
        own_certificates::complete(&mut run.config)?;
        listeners.run(&run.config, &settings.storage(), self)
    }
}

impl Supervisor for Embedded {
    fn started(&self, core: &Core) -> Result<(), StartError> {
        if self.has_random_peer_port {
            check_peer_urls(core)?;
        }
        let _handle_may_be_gone = self.started.send(core.member_id());
        Ok(())
    }

    fn ready(&self, connector: Connector) {
        self.phase.send_replace(Phase::Ready(connector));
    }

    async fn stop_requested(&self) -> &'static str {
        // An error means that the handle is gone, which is also a request to stop.
        drop(self.stop_requested.clone().wait_for(|stop| *stop).await);
        "shutdown"
    }

    fn stopping(&self) {
        // Drops the connector, which would keep the database locked.
        self.phase.send_replace(Phase::Stopping);
    }
}

/// A restarted member that picked a new peer port would be unreachable for the rest of its cluster.
fn check_peer_urls(core: &Core) -> Result<(), StartError> {
    let advertised = &core.config().initial_advertise_peer_urls;
    let cluster = core.cluster().read();
    match cluster.member(core.member_id()) {
        Some(own)
            if cluster.members().count() > 1
                && !own
                    .peer_urls
                    .iter()
                    .eq(&advertised.iter().map(Url::to_string).collect::<Vec<_>>()) =>
        {
            Err(StartError::Other(format!(
                "the cluster expects this member at {}, but it listens on {}; restart it with peer_url() set to the expected URL",
                own.peer_urls.join(","),
                join(advertised)
            )))
        }
        _ => Ok(()),
    }
}
