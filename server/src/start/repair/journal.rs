//! The file `member/repair`. It exists from a finding until the member serves again, and applies only to the WAL that
//! it was written for.
use std::collections::BTreeSet;
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use varve_raftnode::membership::to_json;
use varve_state::StartError;
use varve_state::data_dir::unusable;
use varve_vfs::{durable, parent_dir};

use super::Repair;
use super::evidence::Finding;
use super::image::Image;
use crate::member::history::{LogScan, token_hash};
use crate::observe::metrics::Action;

pub(super) const FILE: &str = "repair";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Damage {
    Database,
    Log,
}

/// Identifies a WAL. A rolled-back or restored copy has the same IDs, but another end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Owner {
    member_id: u64,
    cluster_id: u64,
    last_index: u64,
}

impl Owner {
    pub(super) fn of(scan: &LogScan) -> Option<Self> {
        let metadata = scan.metadata.as_ref()?;
        Some(Self {
            member_id: metadata.node_id,
            cluster_id: metadata.cluster_id,
            last_index: scan.last_index(),
        })
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Journal {
    /// What the last run found. The next start verifies it.
    pub(super) pending: Option<Damage>,
    pub(super) cause: String,
    /// The WAL at the time of the finding. Older releases do not record it.
    pub(super) owner: Option<Owner>,
    pub(super) is_outvoted: bool,
    pub(super) is_replaced: bool,
    /// The commit index of the leader that found entries missing.
    pub(super) lost_index: u64,
    /// The index up to which the WAL was synced and committed.
    pub(super) durable_index: u64,
    /// Whether the run had already used `--force-new-cluster`.
    pub(super) was_forced: bool,

    /// Whether an empty member has joined a restored cluster. It has the IDs that a bootstrap would give it.
    pub(super) has_joined: bool,

    /// The replacement of the database, from the time that it is durable until it is installed.
    pub(super) installing: Option<Image>,
    /// Whether the cluster has replaced the member `lost_id`, and its files are being moved aside.
    pub(super) abandoning: bool,
    /// The applied index of a database that was replaced with the other voter's.
    pub(super) replaced_index: u64,
    pub(super) completed: Option<Action>,
    pub(super) uses_lsm: bool,
    /// Restarts and repairs since the member was last ready, or last gave up.
    pub(super) attempts: u32,
    /// The first set of files that was moved aside since then.
    pub(super) first_quarantine: Option<u64>,

    /// What a member that has given up its WAL needs to finish its rejoin.
    pub(super) peer_urls: BTreeSet<String>,
    pub(super) had_log: bool,
    pub(super) lost_id: Option<u64>,
    pub(super) cluster_id: Option<u64>,
    /// A hash of `--initial-cluster-token`. With another token, `peer_urls` and `cluster_id` are void.
    pub(super) token: Option<u64>,
}

impl Journal {
    fn is_about(&self, scan: &LogScan) -> bool {
        let found = Owner::of(scan);
        self.pending.is_some() && found.is_some() && (self.owner.is_none() || self.owner == found)
    }

    pub(super) fn finding(&self, scan: &LogScan, auto_repair: bool) -> Finding {
        match self.pending.filter(|_| self.is_about(scan)) {
            Some(Damage::Log) if self.is_replaced => Finding::Replaced,
            Some(Damage::Log) => Finding::LostEntries,
            Some(Damage::Database) if auto_repair && self.is_outvoted => Finding::Outvoted,
            Some(Damage::Database) if auto_repair => Finding::Corruption,
            _ => Finding::None,
        }
    }

    /// The index that the WAL must reach, or 0 if this journal does not know.
    pub(super) fn applied(&self, scan: &LogScan) -> u64 {
        if self.is_about(scan) {
            self.durable_index
        } else {
            0
        }
    }

    /// Whether the WAL has the IDs that this journal was written for, wherever it ends now.
    pub(super) fn is_for_member(&self, scan: &LogScan) -> bool {
        let ids = |owner: Owner| (owner.member_id, owner.cluster_id);
        Owner::of(scan).is_some_and(|found| self.owner.is_none_or(|owner| ids(owner) == ids(found)))
    }

    pub(super) fn error(&self) -> Option<StartError> {
        let cause = self.cause.clone();
        Some(match self.pending? {
            Damage::Database => StartError::Damaged(cause),
            Damage::Log => StartError::LogLost(cause),
        })
    }

    /// The finding was refuted or repaired.
    pub(super) fn close_finding(&mut self) {
        (self.pending, self.installing, self.abandoning) = (None, None, false);
    }
}

impl Repair<'_> {
    pub(super) fn journal_path(&self) -> PathBuf {
        self.dir.root.join("member").join(FILE)
    }

    pub(super) fn token_hash(&self) -> u64 {
        token_hash(&self.config.initial_cluster_token)
    }

    /// A corrupt journal counts as empty, so the member runs until it detects the damage again.
    pub(super) fn journal(&self) -> Result<Journal, StartError> {
        let path = self.journal_path();
        let bytes = match self.fs.read(&path) {
            // An unusable data directory is reported when it is opened.
            Err(_) if !self.fs.exists(&path).unwrap_or(false) => return Ok(Journal::default()),
            read => read.map_err(unusable(&path))?,
        };
        let mut journal: Journal = serde_json::from_slice(&bytes).unwrap_or_else(|error| {
            tracing::warn!(%error, path = %path.display(), "ignoring a corrupt repair journal");
            Journal::default()
        });
        if journal
            .token
            .is_some_and(|token| token != self.token_hash())
        {
            (journal.cluster_id, journal.peer_urls) = Default::default();
        }
        Ok(journal)
    }

    pub(super) fn save(&self, journal: &Journal) -> Result<(), StartError> {
        let path = self.journal_path();
        durable::create_dir_all(&*self.fs, &parent_dir(&path), 0o700)
            .and_then(|()| {
                durable::write_file(&*self.fs, &path, to_json(journal).as_bytes(), 0o600)
            })
            .map_err(unusable(&path))
    }

    /// Called when the member serves again.
    pub(crate) fn finish(&self) {
        let path = self.journal_path();
        match self
            .fs
            .remove_file(&path)
            .and_then(|()| self.fs.sync_dir(&parent_dir(&path)))
        {
            Err(error) if error.kind() != NotFound => {
                tracing::warn!(%error, path = %path.display(), "failed to remove the repair journal");
            }
            _ => {}
        }
    }
}
