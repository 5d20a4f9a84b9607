//! A member as the operator sees it: a configuration, a disk and perhaps a process.

use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use varve_testkit::Process;

use crate::clients::Endpoint;
use crate::disk::Disk;
use crate::model::{Address, Extent, HistoryId};
use crate::record::Writes;

/// A member can serve a write before its own WAL records the commit, but not for this long.
const SYNC_DELAY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Program {
    Server,
    Etcd,
    Previous,
}

#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) program: Program,
    /// The value of `--name`, which clones share.
    pub(crate) name: String,
    pub(crate) address: Address,
    pub(crate) by_name: bool,
    /// The names and URLs of the other members in `--initial-cluster`.
    pub(crate) peers: Vec<(String, String)>,
    pub(crate) token: String,
    pub(crate) joins: bool,
    pub(crate) force: bool,
    pub(crate) auto_rejoin: bool,
    /// The minor number in `--compat-version`.
    pub(crate) version: Option<u8>,
    pub(crate) archive: PathBuf,
}

/// What the model knows about a data directory. It moves with the files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) extent: Extent,
    /// The member's address according to the directory's member list.
    pub(crate) listed_at: Address,
    pub(crate) member_id: u64,
    pub(crate) restored: bool,
    /// The directory was restored or has served, and is not a live copy.
    pub(crate) established: bool,
    /// Varve has computed the database's checksums, so it can detect any change.
    pub(crate) checksummed: bool,
    pub(crate) killed: bool,
    pub(crate) harm: Harms,
    pub(crate) last_read: Option<(Instant, Writes)>,
    /// The writes that a clean stop has left in the database itself.
    pub(crate) in_database: Writes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Harms {
    pub(crate) log: bool,
    pub(crate) database: bool,
    /// The database was damaged at an offset whose meaning depends on the file layout.
    pub(crate) database_torn: bool,
    /// The database was deleted, which cannot lead to wrong values.
    pub(crate) database_lost: bool,
    pub(crate) auxiliary: bool,
    pub(crate) forged: bool,
}

impl Contents {
    pub(crate) fn empty(history: HistoryId, listed_at: Address) -> Self {
        Self {
            extent: Extent {
                history,
                ..Extent::default()
            },
            listed_at,
            ..Self::default()
        }
    }

    pub(crate) fn is_intact(&self) -> bool {
        self.established && self.harm == Harms::default()
    }

    /// After a clean stop, the files have everything that the member served.
    pub(crate) fn record_stop(&mut self, served: Writes) {
        if self.harm == Harms::default() && served.last() >= self.extent.at_least.last() {
            self.extent.at_least.clone_from(&served);
            (self.in_database, self.last_read) = (served, None);
        }
    }

    /// Records a read. Its writes count as durable once the member has served later ones.
    pub(crate) fn record_read(&mut self, writes: Writes) {
        if let Some((at, earlier)) = &self.last_read {
            if at.elapsed() < SYNC_DELAY {
                return;
            }
            if writes.last() > earlier.last() {
                self.extent.at_least.clone_from(earlier);
            }
        }
        self.last_read = Some((Instant::now(), writes));
    }
}

#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) process: Process,
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) since: Instant,
    pub(crate) is_frozen: bool,
    /// The process did not serve when it was last waited for.
    pub(crate) is_stalled: bool,
    /// The newest read that it served.
    pub(crate) served: Writes,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) config: Config,
    pub(crate) disk: Disk,
    pub(crate) contents: Contents,
    /// Members with the same number form one cluster in the operator's view, across restores.
    pub(crate) cluster: usize,
    /// The member was removed or left behind, so it is not expected to serve.
    pub(crate) is_retired: bool,
    pub(crate) running: Option<Running>,
    /// Files were deleted under the running process.
    pub(crate) has_deleted_files: bool,
    /// The status and output of the last process, if it exited by itself.
    pub(crate) last_exit: Option<(ExitStatus, String)>,
    /// Set until a forced start has served. The value is whether the flag then stays on.
    pub(crate) forcing: Option<bool>,
    /// The contents of a volume that is not mounted yet.
    pub(crate) hidden: Option<Contents>,
    pub(crate) backup: Option<(PathBuf, Contents)>,
    /// Set while the member adds itself.
    pub(crate) join_flags: Vec<String>,
    /// Names and values that override the planned and drawn flags during one step.
    pub(crate) step_flags: Vec<(&'static str, String)>,
}

impl Member {
    pub(crate) fn new(config: Config, disk: Disk, history: HistoryId, cluster: usize) -> Self {
        Self {
            contents: Contents::empty(history, config.address),
            config,
            disk,
            cluster,
            is_retired: false,
            running: None,
            has_deleted_files: false,
            last_exit: None,
            forcing: None,
            hidden: None,
            backup: None,
            join_flags: Vec::new(),
            step_flags: Vec::new(),
        }
    }

    pub(crate) fn history(&self) -> HistoryId {
        self.contents.extent.history
    }

    pub(crate) fn is_awake(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|running| !running.is_frozen)
    }
}
