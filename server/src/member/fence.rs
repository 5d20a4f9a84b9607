//! Whether a quorum has outvoted this member's data. A fenced member votes and applies entries, but serves no data.
//!
//! The verdict is stored beside the database, so it survives a restart. It ends when the database is replaced, when it
//! matches a quorum's again, or when no voter with the other data remains. The last case lets an operator keep this
//! member's data by removing the others, and means that some voter always serves.
use std::collections::BTreeSet;
use std::io::ErrorKind::NotFound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use varve_raftnode::membership::{Cluster, to_json};
use varve_state::directory::layout::OUTVOTED_MARKER;
use varve_vfs::{DynFs, durable};

use crate::seeded::RecoveryBug;

/// The contents of `member/snap/db.outvoted`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// The voters that have the quorum's data.
    pub(crate) voters: BTreeSet<u64>,
    /// Whether this member's users or roles are part of the difference.
    pub(crate) auth_differs: bool,
    #[serde(skip)]
    is_stored: bool,
}

impl Verdict {
    pub(crate) fn new(voters: BTreeSet<u64>, auth_differs: bool) -> Self {
        Self {
            voters,
            auth_differs,
            is_stored: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Fence {
    fs: DynFs,
    path: PathBuf,
    verdict: watch::Sender<Option<Verdict>>,
    /// Whether there is a verdict. Every request reads this.
    is_set: AtomicBool,
}

impl Fence {
    /// A file that cannot be read still shows that there was a verdict, so all other voters are taken to disagree.
    pub(crate) fn load(fs: DynFs, snap_dir: &Path, cluster: &Cluster) -> Self {
        let path = snap_dir.join(OUTVOTED_MARKER);
        let verdict = match fs.read(&path) {
            _ if RecoveryBug::VerdictForgotten.is_enabled() => None,
            Err(error) if error.kind() == NotFound => None,
            contents => {
                let stored = contents
                    .ok()
                    .and_then(|it| serde_json::from_slice(&it).ok());
                let mut verdict =
                    stored.unwrap_or_else(|| Verdict::new(other_voters(cluster), true));
                verdict.is_stored = true;
                Some(verdict)
            }
        };
        let fence = Self {
            fs,
            path,
            is_set: AtomicBool::new(verdict.is_some()),
            verdict: watch::Sender::new(verdict),
        };
        fence.review(cluster);
        fence
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    pub(crate) fn verdict(&self) -> Option<Verdict> {
        self.verdict.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Verdict>> {
        self.verdict.subscribe()
    }

    /// Returns once the member is fenced.
    pub(crate) async fn wait(&self) {
        drop(self.subscribe().wait_for(Option::is_some).await);
    }

    /// Ends the verdict if the database was replaced, which removes the file, or if its voters were removed.
    pub(crate) fn review(&self, cluster: &Cluster) {
        let voters = other_voters(cluster);
        self.update(|verdict| {
            verdict.take_if(|it| it.is_stored && self.fs.exists(&self.path).is_ok_and(|it| !it));
            if let Some(verdict) = verdict {
                verdict.voters.retain(|id| voters.contains(id));
            }
        });
    }

    /// Changes the verdict, and stores it. One without voters ends.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Option<Verdict>)) {
        self.verdict.send_if_modified(|verdict| {
            let before = verdict.clone();
            change(verdict);
            verdict.take_if(|it| it.voters.is_empty());
            self.is_set.store(verdict.is_some(), Ordering::Release);
            let is_changed = *verdict != before;
            if is_changed {
                self.store(verdict.as_mut());
            }
            is_changed
        });
    }

    /// The next comparison repeats a write that fails.
    fn store(&self, verdict: Option<&mut Verdict>) {
        let result = match verdict {
            Some(verdict) => {
                let json = to_json(verdict);
                let written = durable::write_file(&*self.fs, &self.path, json.as_bytes(), 0o600);
                verdict.is_stored |= written.is_ok();
                written
            }
            None => self.fs.remove_file(&self.path),
        };
        if let Err(error) = result
            && error.kind() != NotFound
        {
            tracing::error!(%error, path = %self.path.display(), "failed to store the result of a comparison");
        }
    }
}

fn other_voters(cluster: &Cluster) -> BTreeSet<u64> {
    let voters = cluster.voters().map(|voter| voter.id);
    voters.filter(|id| *id != cluster.local_id).collect()
}

#[cfg(test)]
mod tests {
    use varve_raftnode::membership::Member;
    use varve_vfs::{CrashRule, SimFs};

    use super::*;

    fn cluster(ids: &[u64]) -> Cluster {
        let mut cluster = Cluster::new(9, 1);
        for &id in ids {
            cluster.restore_member(Member {
                id,
                ..Member::default()
            });
        }
        cluster
    }

    fn load(disk: &SimFs, ids: &[u64]) -> Fence {
        durable::create_dir_all(&*disk.shared(), "/snap".as_ref(), 0o700).unwrap();
        Fence::load(disk.shared(), "/snap".as_ref(), &cluster(ids))
    }

    fn fenced(disk: &SimFs) -> Fence {
        let fence = load(disk, &[1, 2, 3]);
        assert!(!fence.is_set());
        fence.update(|verdict| *verdict = Some(Verdict::new([2, 3].into(), false)));
        fence
    }

    #[test]
    fn a_verdict_survives_a_power_cut() {
        let disk = SimFs::new();
        let fence = fenced(&disk);
        for rule in CrashRule::ALL {
            let restarted = load(&disk.crash_image(rule, 0), &[1, 2, 3]);
            assert!(restarted.is_set(), "{rule:?}");
            assert_eq!(restarted.verdict(), fence.verdict(), "{rule:?}");
        }
    }

    #[test]
    fn a_corrupt_verdict_still_fences() {
        let disk = SimFs::new();
        let fence = fenced(&disk);
        durable::write_file(&disk, &fence.path, b"{", 0o600).unwrap();
        assert!(load(&disk, &[1, 2, 3]).verdict().unwrap().auth_differs);
    }

    #[test]
    fn a_verdict_ends_with_its_last_voter() {
        let disk = SimFs::new();
        let fence = fenced(&disk);
        fence.review(&cluster(&[1, 3, 4]));
        assert!(fence.is_set());
        fence.review(&cluster(&[1, 4]));
        assert!(!fence.is_set());
        assert!(!load(&disk, &[1, 2, 3]).is_set());
    }
}
