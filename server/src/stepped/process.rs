//! A server process in virtual time, from its start to its exit. Its flags and its files determine its identity.
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use varve_archive::{Archiver, Clock, Policy, Repository};
use varve_backend::ScrubPosition;
use varve_machine::StartError;
use varve_mvcc::store::Store;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Message;
use varve_raftnode::{Role, StateMachine, Transport};
use varve_vfs::DynFs;

use super::direct::{Announcement, Peers, network};
use super::open::{self, repair};
use super::{Member, Numbers, Seeded, Settings, V2Store};
use crate::config::{Config, InitialCluster, JoinConfig, Url};
use crate::duties::archive::ArchiveTap;
use crate::duties::{scrub, versions};
use crate::member::core::Core;
use crate::member::events::Ending;
use crate::peers::callers::Callers;
use crate::peers::routes::{self, Early};
use crate::start::archiving::archiver;
use crate::start::enroll::Enrollment;
use crate::start::join::FirstStart;
use crate::start::repair::{Ended, HttpNetwork, Repair};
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
    pub bump_revision: Option<u64>,
    /// Peer URLs, at which the simulator also serves the client API.
    #[doc(hidden)]
    pub join: String,
}

/// Puts an observer around a member's state machine.
type Wrap = Box<dyn Fn(Box<dyn StateMachine>, &Store, &V2Store) -> Box<dyn StateMachine> + Send>;

/// The simulator's additions to a [`Process`].
#[expect(missing_docs, missing_debug_implementations, reason = "see the flags")]
pub struct Simulation {
    pub max_learners: usize,
    pub leader_priority: u16,
    pub serve_as_learner: bool,
    pub strict_reconfig_check: bool,
    pub seeded: Seeded,
    pub wrap: Wrap,
    pub archive: Option<(Repository, Policy, Arc<dyn Clock>)>,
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
    enrollment: Option<Enrollment>,
    early: Early,
    callers: Callers,
    simulation: Option<Simulation>,
    member: Option<Member>,
    archiver: Option<Archiver>,
    is_ready: bool,
    damage: Option<String>,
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
        let urls = Url::parse_list(&flags.join).map_err(StartError::Other)?;
        let join = (!urls.is_empty()).then(|| JoinConfig {
            urls,
            is_declared_existing: !flags.initial_cluster_is_new,
            ..JoinConfig::default()
        });
        let config = Config {
            name: flags.name.clone(),
            initial_advertise_peer_urls: vec![url.map_err(StartError::Other)?],
            initial_cluster: cluster.map_err(StartError::Other)?,
            initial_cluster_token: flags.initial_cluster_token.clone(),
            initial_cluster_is_new: flags.initial_cluster_is_new && join.is_none(),
            join,
            wal_dir: flags.wal_dir.clone(),
            auto_rejoin: flags.auto_rejoin,
            force_new_cluster: flags.force_new_cluster,
            bump_revision: flags.bump_revision,
            ..open::config(&settings)?
        };
        Ok(Self {
            settings,
            config,
            transport,
            enrollment: None,
            early: Early::Unknown,
            callers: Callers::default(),
            simulation: None,
            member: None,
            archiver: None,
            is_ready: false,
            damage: None,
        })
    }

    /// Makes its member run all of the server's background tasks. The caller carries their requests to the peers
    /// ([`Member::take_peer_messages`]) and reports the connections ([`Member::set_connected`]).
    #[doc(hidden)]
    #[must_use]
    pub fn simulate(mut self, simulation: Simulation) -> Self {
        self.config.max_learners = simulation.max_learners;
        self.config.leader_priority = simulation.leader_priority;
        self.config.serve_as_learner = simulation.serve_as_learner;
        self.config.strict_reconfig_check = simulation.strict_reconfig_check;
        self.config.is_temporary = false;
        self.settings.seeded = simulation.seeded;
        self.simulation = Some(simulation);
        self
    }

    /// The archiver of a simulated process. The caller runs its tasks.
    #[doc(hidden)]
    pub fn archiver(&self) -> Option<&Archiver> {
        self.archiver.as_ref()
    }

    /// Why its files could not be opened as they were. A repair can hide that.
    #[doc(hidden)]
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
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
        let mut enrollment = match self.enrollment.take() {
            Some(enrollment) => enrollment,
            None => repair.resume().map(|_| Enrollment::default())?,
        };
        let mut network = network(&repair, peers)?;
        network.callers = self.callers.clone();
        while let Some(recovered) =
            enrollment.recover(&repair, (&network, &network.client), waited)?
        {
            if recovered.is_repaired {
                self.damage.get_or_insert("they were replaced".to_owned());
            }
            let config = enrollment.config(&self.config);
            match self.open(
                &repair.with_config(&config),
                &network,
                recovered.first.as_ref(),
            ) {
                Ok((member, archiver)) => {
                    (self.member, self.archiver) = (Some(member), archiver);
                    return Ok(());
                }
                Err(error) => {
                    let text = error.to_string();
                    enrollment.startup.failed(&repair, error)?;
                    self.damage.get_or_insert(text);
                }
            }
        }
        (self.enrollment, self.early) = (Some(enrollment), network.early.get());
        Ok(())
    }

    fn open(
        &self,
        repair: &Repair<'_>,
        network: &HttpNetwork<'_>,
        first: Option<&FirstStart>,
    ) -> Result<(Member, Option<Archiver>), StartError> {
        let mut tapped = None;
        let wrap = |state, store: &Store, v2: &V2Store| {
            let Some(simulation) = &self.simulation else {
                return state;
            };
            let state = (simulation.wrap)(state, store, v2);
            let Some((repository, policy, clock)) = simulation.archive.clone() else {
                return state;
            };
            let (state, tap) = ArchiveTap::install(state, store, v2, clock);
            tapped = Some(((repository, policy), tap));
            state
        };
        let transport = Arc::clone(&self.transport);
        let mut member =
            open::open_with((repair, &self.settings), network, first, transport, wrap)?;
        // A server replays its WAL before it counts as started.
        while let Some(role) = Role::ALL.into_iter().find(|role| member.has_work(*role)) {
            member.step(role);
        }
        member.ending().map_or(Ok(()), Ending::into_result)?;
        refuse_removed(&member.cluster())?;
        let archiver = tapped.map(|(archive, tap)| {
            archiver(
                member.core(),
                archive,
                tap,
                [fastrand::u64(..), fastrand::u64(..)],
            )
        });
        repair.started(member.core().metrics())?;
        if self.simulation.is_some() {
            member.start_tasks();
        } else {
            member.spawn(decide_version(Arc::clone(member.core())));
        }
        Ok((member, archiver))
    }

    /// Runs `varveutl repair --apply` on its directory, before its start.
    ///
    /// # Errors
    /// The command would fail.
    #[doc(hidden)]
    pub fn repair(&self, fs: &DynFs) -> Result<(), StartError> {
        let files = repair(fs, &self.settings, &self.config).files;
        files.carry_out(files.plan(None, None)?)
    }

    /// What it tells its peers until it runs.
    pub fn announcement(&self) -> Announcement {
        Announcement(self.early)
    }

    /// Delivers a Raft message from the peer URL `sender` before the member runs.
    #[doc(hidden)]
    pub fn receive_early(&self, cluster_id: u64, sender: &str, message: &Message) {
        let request = http::Request::builder()
            .header(routes::CLUSTER_ID, format!("{cluster_id:x}"))
            .header(routes::PEER_URLS, sender);
        if let Some(headers) = request.headers_ref() {
            self.callers.record(headers, &message.encode_to_vec());
        }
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
                repair(member.core().files().0, &self.settings, &self.config).finish();
            }
        }
    }

    /// Whether it serves clients.
    pub fn is_ready(&self) -> bool {
        self.is_ready && !self.has_ended()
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
        member.spawn(scrub::compare_now(Arc::clone(member.core())));
        member.run_with(peers);
        member.is_outvoted()
    }

    /// Whether the member has stopped by itself, so that [`exit`](Self::exit) is due.
    pub fn has_ended(&self) -> bool {
        let has_ended = |member: &Member| member.parts.observer.ending.borrow().is_some();
        self.member.as_ref().is_some_and(has_ended)
    }

    /// Stops the member cleanly, and records why it had ended. Returns `None` if it had not.
    pub fn exit(self, peers: &mut dyn Peers) -> Option<Exit> {
        let member = self.member?;
        let (fs, ending) = (member.core().files().0.clone(), member.ending());
        let repair = repair(&fs, &self.settings, &self.config);
        let mut ended = Ended::new(member.node(), ending.as_ref(), member.is_outvoted());
        let outcome = ending.map(|ending| {
            ending.into_result()?;
            repair.after_removal(&member.cluster(), &network(&repair, peers)?, &mut ended)
        });
        drop(self.archiver);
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

/// Stands for the version monitor in a process without background tasks. No member can join a cluster without a version.
async fn decide_version(core: Arc<Core>) {
    while core.wait_leader().await.is_ok() && core.cluster_version().is_none() {
        versions::settle(&core).await;
        tokio::time::sleep(core.config().heartbeat_interval).await;
    }
}
