//! A machine: its address, its disk, the process on it, and what the checks know about them.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use varve_proto::mvccpb::KeyValue;
use varve_server::EngineKind;
use varve_server::stepped::{Flags, Member, Process, Request, Response, poll};
use varve_vfs::SimFs;

use super::ledger::{Contents, range_of_all};
use crate::cluster::carry::Outbox;

pub(super) const SNAP_DIR: &str = "/data/member/snap";

pub(super) struct Machine {
    pub(super) flags: Flags,
    pub(super) engine: EngineKind,
    pub(super) disk: SimFs,
    pub(super) process: Option<Running>,
    pub(super) is_isolated: bool,
    /// The history that the operator means this machine to serve.
    pub(super) history: usize,
    /// What the member served when the cluster was last healthy.
    pub(super) contents: Contents,
    /// Whether its files were damaged, replaced or hidden in this episode, which entitles it to exit.
    pub(super) is_touched: bool,
    /// Whether its WAL may have a corrupt record that no start has needed yet.
    pub(super) has_latent_damage: bool,
}

pub(super) struct Running {
    pub(super) process: Process,
    pub(super) outbox: Outbox,
    /// When it began, on the clock of the server's long waits.
    pub(super) began: Duration,
    /// When it first saw each member, on the same clock.
    pub(super) listed: BTreeMap<u64, Duration>,
    /// The machines that its messages came from, for members that it does not list yet.
    pub(super) remotes: BTreeMap<u64, usize>,
    /// The ID that the cluster listed at this address when the process began.
    pub(super) listed_id: Option<u64>,
}

pub(super) fn url(at: usize) -> String {
    format!("http://10.0.0.{at}:2380")
}

pub(super) fn initial_cluster(machines: impl IntoIterator<Item = usize>) -> String {
    let members = machines.into_iter().map(|at| format!("m{at}={}", url(at)));
    members.collect::<Vec<_>>().join(",")
}

impl Machine {
    pub(super) fn new(flags: Flags, engine: EngineKind) -> Self {
        Self {
            flags,
            engine,
            disk: SimFs::new(),
            process: None,
            is_isolated: false,
            history: 0,
            contents: Contents::default(),
            is_touched: false,
            has_latent_damage: false,
        }
    }

    pub(super) fn wal_dir(&self) -> PathBuf {
        let default = Path::new("/data/member/wal");
        self.flags.wal_dir.as_deref().unwrap_or(default).to_owned()
    }

    /// The member, while it handles messages.
    pub(super) fn member(&self) -> Option<&Member> {
        let process = &self.process.as_ref()?.process;
        let is_alive = !process.has_ended() && !self.disk.is_crashed();
        process.member().filter(|_| is_alive)
    }

    /// The member, while it serves clients.
    pub(super) fn serving(&self) -> Option<&Member> {
        let is_ready = self.process.as_ref()?.process.is_ready();
        let is_voter = |member: &&Member| !member.node().status().is_learner;
        self.member().filter(|_| is_ready).filter(is_voter)
    }

    /// A serializable read of all keys.
    pub(super) fn read(&self) -> Option<Contents> {
        Contents::parse(&self.pairs()?).ok()
    }

    pub(super) fn pairs(&self) -> Option<Vec<KeyValue>> {
        let mut call = self.member()?.call(Request::Range(range_of_all(true)));
        match poll(&mut call)? {
            Ok(Response::Range(range)) => Some(range.kvs),
            _ => None,
        }
    }
}
