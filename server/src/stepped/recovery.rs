//! Lease handovers, recovery and rejoins. They run the server's code; the caller connects the members.
use std::cell::RefCell;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use varve_proto::raftpb::Snapshot;
use varve_raftnode::StateExport;
use varve_snap::Snapshotter;
use varve_state::StartError;
use varve_state::data_dir::DataDir;
use varve_state::database::check_received;
use varve_vfs::DynFs;

use super::open::{DATA_DIR, config, database, small_wal_options};
use super::{Call, Member, Response, Settings};
use crate::config::Config;
use crate::duties::comparison::{Comparison, State};
use crate::member::digest::Pinned;
use crate::member::replace::next_step;
use crate::member::{copy, history};
use crate::peers::routes::{RejoinRequest, RejoinResponse, Standing};
use crate::start::repair::survey::{self, Network, Reached};
use crate::start::repair::{Ended, Repair};

/// How a member that is recovering reaches the others.
pub trait Peers {
    /// The member at `url`, if it is running and reachable.
    fn member(&self, url: &str) -> Option<&Member>;

    /// An export of that member's database, if one is ready.
    fn export(&mut self, url: &str) -> Option<(Snapshot, StateExport)>;
}

/// The result of [`Member::recover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recovery {
    /// The member can start with its files.
    Unchanged,
    /// The member can start with a new database.
    Repaired,
    /// The caller has to try again later.
    Waiting,
}

/// The state of [`Member::repair_database`] between its attempts.
#[derive(Debug, Default)]
pub struct RepairProgress {
    is_installing: bool,
    pub(super) lacks_history: bool,
}

impl RepairProgress {
    /// Whether the old database may have been moved away, so that the member cannot start until the repair completes.
    pub fn is_installing(&self) -> bool {
        self.is_installing
    }

    /// Whether the WAL has turned out not to contain the whole history. A peer's older database is then accepted.
    pub fn lacks_history(&self) -> bool {
        self.lacks_history
    }
}

impl Member {
    /// The member whose remaining lease times this leader may adopt, and the term in which it led.
    pub fn predecessor(&self) -> Option<(u64, u64)> {
        self.duty.predecessor()
    }

    /// The remaining lease times at the end of `term`, if this member ended it with a leadership transfer.
    pub fn take_lease_handover(&self, term: u64) -> Option<Vec<(i64, Duration)>> {
        self.handover.take(term, self.shared.store.lessor())
    }

    /// Replaces the member at `peer_urls`, which has lost its data, with the learner `new_id`.
    pub fn replace_member(&self, peer_urls: Vec<String>, lost_id: u64, new_id: u64) -> Call {
        let shared = Arc::clone(&self.shared);
        let request = RejoinRequest {
            peer_urls,
            lost_id: Some(lost_id),
            ..RejoinRequest::default()
        };
        Box::pin(async move {
            shared.linearizable_read().await?;
            loop {
                let step = next_step(&shared.cluster.read(), &request);
                let Some((kind, id, context)) = step.change(&request, |_| new_id) else {
                    return Ok(Response::Done);
                };
                shared.configure(kind, id, context).await?;
            }
        })
    }

    /// Records in a stopped member's journal that it has read corrupt data, as a server does before it restarts.
    ///
    /// # Errors
    /// The settings are invalid, or the directory cannot be listed.
    pub fn record_corruption(
        fs: &DynFs,
        settings: &Settings,
        cause: &str,
    ) -> Result<(), StartError> {
        let config = config(settings)?;
        let error = StartError::Damaged(cause.to_owned());
        repair(fs, settings, &config)?.record(&error, Ended::default());
        Ok(())
    }

    /// One round of what a server does before it opens its directory. `failure` is the error of the last attempt to open
    /// it with the number of failed attempts, and `waited` is the time since the first round.
    ///
    /// # Errors
    /// Those with which the server would exit.
    pub fn recover(
        fs: &DynFs,
        settings: &Settings,
        failure: Option<(StartError, u32)>,
        peers: &mut dyn Peers,
        waited: Duration,
    ) -> Result<Recovery, StartError> {
        let config = config(settings)?;
        let repair = repair(fs, settings, &config)?;
        let has_resumed = repair.resume()?;
        repair.dir.prepare(fs)?;
        let (cause, failures) = failure.filter(|_| !has_resumed).unzip();
        let Some(mut case) = repair.examine(cause, failures.unwrap_or(0))? else {
            return Ok(if has_resumed {
                Recovery::Repaired
            } else {
                Recovery::Unchanged
            });
        };
        let network = Direct {
            repair: &repair,
            peers: RefCell::new(peers),
        };
        Ok(match repair.attempt(&mut case, &network, waited)? {
            None => Recovery::Waiting,
            Some(recovered) if recovered.is_repaired || has_resumed => Recovery::Repaired,
            Some(_) => Recovery::Unchanged,
        })
    }

    /// Removes the journal of a member that serves again.
    ///
    /// # Errors
    /// The settings are invalid, or the directory cannot be listed.
    pub fn finish_recovery(fs: &DynFs, settings: &Settings) -> Result<(), StartError> {
        repair(fs, settings, &config(settings)?).map(|repair| repair.finish())
    }

    /// Advances the repair of a stopped member's database from a source that the caller has chosen. Returns whether it is
    /// complete. [`recover`](Self::recover) also chooses the source, and proves that it has this member's history.
    ///
    /// An interrupted repair is resumed. Otherwise the source is the database that a peer exported with `snapshot`, and
    /// that was received under its index, or else the member's WAL.
    ///
    /// # Errors
    /// Those of the disk. The caller must repeat the repair before it opens the member.
    pub fn repair_database(
        fs: &DynFs,
        settings: &Settings,
        progress: &mut RepairProgress,
        snapshot: Option<Snapshot>,
    ) -> Result<bool, StartError> {
        let config = config(settings)?;
        let repair = repair(fs, settings, &config)?;
        progress.is_installing = true;
        let from_wal = snapshot.is_none();
        let is_complete =
            repair.resume()? || repair.repair_from(snapshot, progress.lacks_history)?;
        progress.is_installing = is_complete;
        progress.lacks_history |= from_wal && !is_complete;
        if is_complete {
            repair.finish();
        }
        Ok(is_complete)
    }

    fn state(&self) -> Option<(u64, State)> {
        let pinned = Pinned::capture(&self.shared.store, &self.shared.cluster).ok()?;
        let state = State {
            digest: pinned.digest().ok()?,
            is_copy: copy::is_marked(&self.fs, &data_dir().snap),
        };
        Some((pinned.index, state))
    }
}

fn data_dir() -> DataDir {
    DataDir::new(Path::new(DATA_DIR), None)
}

fn repair<'a>(
    fs: &DynFs,
    settings: &Settings,
    config: &'a Config,
) -> Result<Repair<'a>, StartError> {
    let dir = data_dir();
    Ok(Repair {
        config,
        fs: fs.clone(),
        options: database(fs, &dir, settings, config)?.options,
        wal: small_wal_options(settings, config),
        dir,
    })
}

/// Calls the peers' route handlers without HTTP.
struct Direct<'a> {
    repair: &'a Repair<'a>,
    peers: RefCell<&'a mut dyn Peers>,
}

const UNREACHABLE: &str = "unreachable";

impl Direct<'_> {
    fn ask_at(&self, url: &str, commit: u64) -> Option<Reached> {
        let peers = self.peers.borrow();
        let peer = peers.member(url)?;
        let (cluster, wal) = (peer.cluster(), data_dir().wal);
        // A ReadIndex round would need time to pass.
        let is_current = peer.node().published().reads_are_linearizable();
        let history = history::report(
            (&peer.fs, &wal),
            peer.node(),
            (&cluster, &self.repair.config.initial_cluster_token),
            commit,
            is_current,
        )
        .ok()?;
        Some(Reached {
            url: url.to_owned(),
            cluster_id: cluster.cluster_id,
            listed: survey::listed_at(&history.members, &self.repair.own_urls()),
            members: history.members.clone(),
            history: Some(history),
        })
    }
}

impl Network for Direct<'_> {
    fn ask(&self, peers: &[Vec<String>], commit: u64) -> Vec<survey::Response> {
        let ask = |urls: &Vec<String>| match urls.iter().find_map(|url| self.ask_at(url, commit)) {
            Some(reached) => survey::Response::Running(Box::new(reached)),
            None => survey::Response::Failed(UNREACHABLE.to_owned()),
        };
        peers.iter().map(ask).collect()
    }

    /// Only members that are at the same index now can be compared.
    fn confirm(&self, peer: &Reached, id: u64) -> Result<Standing, String> {
        let peers = self.peers.borrow();
        let donor = peers.member(&peer.url).ok_or(UNREACHABLE)?;
        let (index, own) = donor.state().ok_or("its database is unreadable")?;
        let cluster = donor.cluster();
        let others = cluster
            .voters()
            .filter(|voter| ![id, cluster.local_id].contains(&voter.id));
        let state = |urls: &[String]| {
            let (at, state) = peers.member(urls.first()?)?.state()?;
            (at == index).then_some(state)
        };
        let peers = others
            .map(|voter| (voter.id, state(&voter.peer_urls)))
            .collect();
        Ok(Comparison { index, own, peers }.standing())
    }

    fn download(&self, peer: &Reached, _: u64) -> Result<Snapshot, String> {
        let (snapshot, mut state) = self
            .peers
            .borrow_mut()
            .export(&peer.url)
            .ok_or("no export yet")?;
        let Repair { fs, dir, .. } = self.repair;
        let mut receive = || -> Result<(), Box<dyn std::error::Error>> {
            let mut bytes = Vec::new();
            state.reader.read_to_end(&mut bytes)?;
            let mut file =
                Snapshotter::new(fs.clone(), &dir.snap).receive_db(snapshot.metadata.index)?;
            file.write(&bytes)?;
            check_received(fs, file.temporary())?;
            file.commit()?;
            Ok(())
        };
        receive().map_err(|error| error.to_string())?;
        Ok(snapshot)
    }

    fn rejoin(&self, _: &Reached, _: &RejoinRequest) -> Result<RejoinResponse, String> {
        Err("a stepped member rejoins through Member::replace_member".to_owned())
    }
}
