//! Whether a quorum has outvoted this member's data. A fenced member votes and applies entries, but serves no data.
//!
//! The verdict is stored beside the database, so it survives a restart. It ends when the database is replaced, or matches a
//! quorum's. A change of the voters proves nothing, unless it leaves only this member: that is how an operator keeps its data.
use std::collections::BTreeSet;
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use varve_machine::StartError;
use varve_raftnode::membership::{Cluster, to_json};
use varve_state::layout::{DataDir, OUTVOTED_MARKER};
use varve_state::side_file::SideFile;
use varve_vfs::{DynFs, durable};

use crate::seeded::RecoveryBug;

/// The contents of `member/snap/db.outvoted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// Whether this member's users or roles are part of the difference.
    pub(crate) auth_differs: bool,
}

#[derive(Debug)]
pub(crate) struct Fence {
    fs: DynFs,
    path: PathBuf,
    verdict: watch::Sender<Option<Verdict>>,
    /// Whether there is a verdict. Every request reads this.
    is_set: AtomicBool,
    /// Whether the file was written. It changes under the lock of `verdict`.
    is_stored: AtomicBool,
    dir: DataDir,
    rejected: Mutex<BTreeSet<u64>>,
}

impl Fence {
    /// A file that cannot be read still shows that there was a verdict.
    pub(crate) fn load(fs: DynFs, dir: DataDir, cluster: &Cluster) -> Result<Self, StartError> {
        let path = dir.snap.join(OUTVOTED_MARKER);
        let verdict = match fs.read(&path) {
            _ if RecoveryBug::VerdictForgotten.is_enabled() => None,
            Err(error) if error.kind() == NotFound => None,
            contents => {
                let stored = contents
                    .ok()
                    .and_then(|it| serde_json::from_slice(&it).ok());
                Some(stored.unwrap_or(Verdict { auth_differs: true }))
            }
        };
        let rejected = SideFile::OVERRIDE.read(&fs, &dir)?.found();
        let fence = Self {
            fs,
            path,
            verdict: watch::Sender::new(verdict),
            is_set: AtomicBool::new(verdict.is_some()),
            is_stored: AtomicBool::new(verdict.is_some()),
            dir,
            rejected: Mutex::new(rejected.unwrap_or_default()),
        };
        fence.try_review(cluster)?;
        Ok(fence)
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    pub(crate) fn verdict(&self) -> Option<Verdict> {
        *self.verdict.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Verdict>> {
        self.verdict.subscribe()
    }

    /// Returns once the member is fenced.
    pub(crate) async fn wait(&self) {
        drop(self.subscribe().wait_for(Option::is_some).await);
    }

    /// Ends the verdict if the database was replaced, which removes the file, or if this member is the only voter.
    pub(crate) fn review(&self, cluster: &Cluster) {
        if let Err(error) = self.try_review(cluster) {
            tracing::error!(%error, "failed to record that this member's data was kept; it stays outvoted until it is restarted");
        }
    }

    fn try_review(&self, cluster: &Cluster) -> Result<(), StartError> {
        let is_replaced = || {
            self.is_stored.load(Ordering::Relaxed) && self.fs.exists(&self.path).is_ok_and(|it| !it)
        };
        let voters = cluster.voters().map(|voter| voter.id);
        if !self.is_set() {
            return Ok(());
        }
        if is_replaced() {
            self.set(None);
        } else if voters.eq([cluster.local_id]) {
            self.reject_others(cluster)?;
            self.set(None);
        }
        Ok(())
    }

    /// The IDs of the removed members and the learners when an operator overrode a verdict.
    pub(crate) fn rejected_members(&self) -> Vec<u64> {
        self.rejected.lock().iter().copied().collect()
    }

    /// Whether an operator has ever kept this member's data against a verdict.
    pub(crate) fn was_overridden(&self) -> bool {
        !self.rejected.lock().is_empty() && !RecoveryBug::RejectedLogSent.is_enabled()
    }

    /// Records an override. This precedes the end of the verdict, so a crash repeats it.
    fn reject_others(&self, cluster: &Cluster) -> Result<(), StartError> {
        // A learner has the former quorum's data, and a single voter never outvotes it.
        let learners = cluster.members().filter(|member| member.is_learner);
        let mut rejected = self.rejected.lock();
        rejected.extend(cluster.removed().chain(learners.map(|learner| learner.id)));
        SideFile::OVERRIDE.write(&self.fs, &self.dir, &*rejected)?;
        // This member's bases from before the difference arose have the rejected data too.
        if let Err(error) = varve_archive::note_verdict(&self.fs, &self.dir.member()) {
            tracing::warn!(%error, "failed to record that the archive has outvoted data");
        }
        Ok(())
    }

    /// Changes the verdict, and stores it. The next call repeats a write that fails.
    pub(crate) fn set(&self, new: Option<Verdict>) {
        self.verdict.send_if_modified(|verdict| {
            let is_changed = std::mem::replace(verdict, new) != new;
            self.is_set.store(new.is_some(), Ordering::Release);
            if is_changed || self.is_stored.load(Ordering::Relaxed) != new.is_some() {
                self.store(new);
            }
            is_changed
        });
    }

    fn store(&self, verdict: Option<Verdict>) {
        let result = match verdict {
            Some(verdict) => {
                durable::write_file(&*self.fs, &self.path, to_json(&verdict).as_bytes(), 0o600)
            }
            None => self.fs.remove_file(&self.path),
        };
        match result {
            Err(error) if verdict.is_some() || error.kind() != NotFound => {
                tracing::error!(%error, path = %self.path.display(), "failed to store the result of a comparison");
            }
            _ => self.is_stored.store(verdict.is_some(), Ordering::Relaxed),
        }
    }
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
        let dir = DataDir::new("/".as_ref(), None);
        durable::create_dir_all(&*disk.shared(), &dir.snap, 0o700).unwrap();
        Fence::load(disk.shared(), dir, &cluster(ids)).unwrap()
    }

    fn fenced(disk: &SimFs) -> Fence {
        let fence = load(disk, &[1, 2, 3]);
        assert!(!fence.is_set());
        fence.set(Some(Verdict {
            auth_differs: false,
        }));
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
    fn a_verdict_outlasts_the_voters_unless_none_is_left() {
        let disk = SimFs::new();
        let fence = fenced(&disk);
        fence.review(&cluster(&[1, 4]));
        assert!(fence.is_set());
        fence.review(&cluster(&[1]));
        assert!(!fence.is_set());
        assert!(!load(&disk, &[1, 2, 3]).is_set());
    }

    #[test]
    fn an_override_rejects_the_remaining_learners() {
        let disk = SimFs::new();
        let mut kept = cluster(&[1]);
        kept.restore_member(Member {
            id: 4,
            is_learner: true,
            ..Member::default()
        });
        fenced(&disk).review(&kept);
        let restarted = load(&disk, &[1]);
        assert!(!restarted.is_set());
        assert_eq!(restarted.rejected_members(), [4]);
    }

    #[test]
    fn an_override_that_cannot_be_stored_is_repeated_by_the_next_start() {
        let disk = SimFs::new();
        let fence = fenced(&disk);
        let obstacle = fence.dir.override_record();
        durable::create_dir_all(&*disk.shared(), &obstacle, 0o700).unwrap();
        fence.review(&cluster(&[1]));
        assert!(fence.is_set());
        disk.shared().remove_dir_all(&obstacle).unwrap();
        assert!(!load(&disk, &[1]).is_set());
        assert_eq!(disk.shared().read(&obstacle).unwrap(), b"[]");
    }
}
