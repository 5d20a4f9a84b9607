//! A server process in virtual time, from its start to its exit. Its flags and its files determine its identity.
use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use varve_backend::ScrubPosition;
use varve_raftnode::{Role, Transport};
use varve_state::StartError;
use varve_vfs::DynFs;

use super::direct::{Announcement, Direct, Peers};
use super::open::{self, repair};
use super::{Member, Numbers, Seeded, Settings};
use crate::config::{Config, InitialCluster, Url};
use crate::duties::promotion::promotes_itself;
use crate::member::copy;
use crate::member::events::Ending;
use crate::peers::routes::Early;
use crate::start::join::{self, FirstStart};
use crate::start::repair::{Ended, Repair, Startup};
use crate::start::replica::refuse_removed;

/// The server's flags of the same names.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
#[expect(missing_docs, reason = "see the flags")]
pub struct Flags {
    pub name: String,
    pub initial_advertise_peer_url: String,
    pub initial_cluster: String,
    pub initial_cluster_token: String,
    pub initial_cluster_is_new: bool,
    pub wal_dir: Option<PathBuf>,
    pub auto_rejoin: bool,
    pub force_new_cluster: bool,
}

/// How a process ended.
#[derive(Debug)]
#[non_exhaustive]
pub enum Exit {
    /// It restarts itself with the same flags, to recover from this error.
    Restart(StartError),
    /// It exited with this error.
    Failed(StartError),
    /// It was removed from its cluster.
    Removed,
}

/// Dropping it kills it.
pub struct Process {
    settings: Settings,
    config: Config,
    transport: Arc<dyn Transport>,
    /// `None` before the first round.
    startup: Option<Startup>,
    early: Early,
    member: Option<Member>,
    is_ready: bool,
    is_outvoted: bool,
}

impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut process = f.debug_struct("Process");
        process
            .field("member", &self.member)
            .finish_non_exhaustive()
    }
}

impl Process {
    /// `started_unix_ms` must differ for each process. Its data directory is `/data`.
    ///
    /// # Errors
    /// The flags are invalid.
    pub fn new(
        flags: &Flags,
        numbers: Numbers,
        started_unix_ms: u64,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        let settings = Settings {
            id: 0,
            cluster_id: 0,
            initial: Vec::new(),
            numbers,
            started_unix_ms,
            seeded: Seeded::default(),
        };
        let url = Url::parse(&flags.initial_advertise_peer_url);
        let cluster = InitialCluster::parse(&flags.initial_cluster);
        let config = Config {
            name: flags.name.clone(),
            initial_advertise_peer_urls: vec![url.map_err(StartError::Other)?],
            initial_cluster: cluster.map_err(StartError::Other)?,
            initial_cluster_token: flags.initial_cluster_token.clone(),
            initial_cluster_is_new: flags.initial_cluster_is_new,
            wal_dir: flags.wal_dir.clone(),
            auto_rejoin: flags.auto_rejoin,
            force_new_cluster: flags.force_new_cluster,
            ..open::config(&settings)?
        };
        Ok(Self {
            settings,
            config,
            transport,
            startup: None,
            early: Early::Unknown,
            member: None,
            is_ready: false,
            is_outvoted: false,
        })
    }

    /// One round of the start, `waited` after the first one. Repeat it until there is a [`member`](Self::member).
    ///
    /// # Errors
    /// Those with which the server would exit.
    pub fn start(
        &mut self,
        fs: &DynFs,
        peers: &mut dyn Peers,
        waited: Duration,
    ) -> Result<(), StartError> {
        let repair = repair(fs, &self.settings, &self.config);
        let mut startup = match self.startup.take() {
            Some(startup) => startup,
            None => repair.resume().map(|_| Startup::default())?,
        };
        let network = Direct::new(&repair, peers);
        while let Some(recovered) = startup.recover(&repair, &network, waited)? {
            match self.open(&repair, &network, recovered.first) {
                Ok(member) => {
                    self.member = Some(member);
                    return Ok(());
                }
                Err(error) => startup.failed(&repair, error)?,
            }
        }
        (self.startup, self.early) = (Some(startup), network.early.get());
        Ok(())
    }

    fn open(
        &self,
        repair: &Repair<'_>,
        network: &Direct<'_>,
        first: Option<FirstStart>,
    ) -> Result<Member, StartError> {
        let config = Config {
            force_new_cluster: repair.forces_new_cluster()?,
            ..self.config.clone()
        };
        let first = || match &first {
            Some(first) => Ok(first.clone()),
            None => spin(join::first_start(&self.config, network)),
        };
        let (transport, settings) = (Arc::clone(&self.transport), (&self.settings, config));
        let mut member = open::open_with(&repair.fs, settings, &first, transport, |m, _, _| m)?;
        // A server replays its WAL before it counts as started.
        while let Some(role) = Role::ALL.into_iter().find(|role| member.has_work(*role)) {
            member.step(role);
        }
        let ending = member.ending.lock().clone();
        ending.map_or(Ok(()), Ending::into_result)?;
        refuse_removed(&member.cluster())?;
        repair.started(open::metrics()?)?;
        Ok(member)
    }

    /// What it tells its peers until it runs.
    pub fn announcement(&self) -> Announcement {
        Announcement(self.early)
    }

    /// The member, once it runs.
    pub fn member(&self) -> Option<&Member> {
        self.member.as_ref()
    }

    /// See [`member`](Self::member).
    pub fn member_mut(&mut self) -> Option<&mut Member> {
        self.member.as_mut()
    }

    /// Publishes the member's name. Once that is applied, it serves clients and its recovery is complete.
    pub fn join(&mut self) {
        if let Some(member) = self.member.as_mut().filter(|_| !self.is_ready) {
            member.publish();
            if member.is_published() {
                self.is_ready = true;
                repair(&member.fs, &self.settings, &self.config).finish();
            }
        }
    }

    /// Whether it serves clients.
    pub fn is_ready(&self) -> bool {
        self.is_ready && !self.has_ended()
    }

    /// Whether it is a learner that asks the leader for its promotion.
    pub fn wants_promotion(&self) -> bool {
        self.member.as_ref().is_some_and(|member| {
            self.is_ready
                && member.node().status().is_learner
                && promotes_itself(&self.config, member.shared.id)
        })
    }

    /// Reads the database back and compares it with the peers'. Returns whether a quorum has other contents.
    pub fn scrub(&mut self, peers: &dyn Peers) -> bool {
        let Some(member) = &self.member else {
            return false;
        };
        let backend = member.store().backend();
        let mut position = Some(ScrubPosition::default());
        // The backend stops the member if it finds corruption.
        while let Some(from) = position {
            position = backend.scrub(from, u64::MAX).ok().flatten();
        }
        let Some(compared) = member.compare(peers, None) else {
            return false;
        };
        if compared.uncompared() < compared.peers.len() && compared.confirms_copy() {
            copy::confirm(&member.fs, &member.dir.snap);
        }
        if let Some(difference) = compared.verdict(member.cluster().voters().count()) {
            self.is_outvoted = true;
            backend.report_damage(difference);
        }
        self.is_outvoted
    }

    /// A peer has responded that this member was removed.
    pub fn notice_removal(&self) {
        if let Some(member) = &self.member {
            member.ending.lock().get_or_insert(Ending::Removed);
        }
    }

    /// Whether the member has stopped by itself, so that [`exit`](Self::exit) is due.
    pub fn has_ended(&self) -> bool {
        let has_ended = |member: &Member| member.ending.lock().is_some();
        self.member.as_ref().is_some_and(has_ended)
    }

    /// Stops the member cleanly, and records why it had ended. Returns `None` if it had not.
    pub fn exit(self, peers: &mut dyn Peers) -> Option<Exit> {
        let member = self.member?;
        let (fs, ending) = (member.fs.clone(), member.ending.lock().clone());
        let repair = repair(&fs, &self.settings, &self.config);
        let mut ended = Ended::new(member.node(), ending.as_ref(), self.is_outvoted);
        let outcome = ending.map(|ending| {
            ending.into_result()?;
            repair.after_removal(&member.cluster(), &Direct::new(&repair, peers), &mut ended)
        });
        let closed = member.close();
        Some(match (outcome, closed) {
            (Some(Err(error)), _) if repair.record(&error, ended) => Exit::Restart(error),
            (Some(Err(error)), _) => Exit::Failed(error),
            (_, Err(error)) => Exit::Failed(error.into()),
            (Some(Ok(())), _) => Exit::Removed,
            (None, _) => return None,
        })
    }
}

/// Completes a future that waits for nothing.
fn spin<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    loop {
        if let Poll::Ready(output) = future
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            return output;
        }
    }
}
