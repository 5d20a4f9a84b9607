//! The file `member/repair`. It exists from the detection of damage until the member serves again.
use std::collections::BTreeSet;
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use varve_raftnode::membership::to_json;
use varve_state::StartError;
use varve_state::data_dir::unusable;
use varve_vfs::{durable, parent_dir};

use super::Repair;
use super::image::Image;
use crate::observe::metrics::Action;

pub(super) const FILE: &str = "repair";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Damage {
    Database,
    Log,
}

impl Damage {
    pub(super) fn of(error: &StartError) -> Option<Self> {
        if error.is_database_damage() {
            Some(Self::Database)
        } else {
            error.is_log_damage().then_some(Self::Log)
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Journal {
    /// The repair that has to finish before the member starts.
    pub(super) pending: Option<Damage>,
    pub(super) cause: String,
    /// The replacement of the database, from the time that it is durable until it is installed.
    pub(super) installing: Option<Image>,
    pub(super) attempts: u32,
    pub(super) completed: Option<Action>,
    pub(super) uses_lsm: bool,
    pub(super) peer_urls: BTreeSet<String>,
    /// A member that has had a WAL never founds a cluster.
    pub(super) had_log: bool,
    pub(super) lost_id: Option<u64>,
    pub(super) cluster_id: Option<u64>,
}

impl Journal {
    pub(super) fn complete(&mut self) {
        (self.pending, self.installing) = (None, None);
        self.attempts += 1;
    }
}

impl Repair<'_> {
    pub(super) fn journal_path(&self) -> PathBuf {
        self.dir.root.join("member").join(FILE)
    }

    /// An unreadable journal counts as empty, so the member runs until it detects the damage again.
    pub(super) fn journal(&self) -> Journal {
        let path = self.journal_path();
        let journal = self
            .fs
            .read(&path)
            .and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        journal.unwrap_or_else(|error| {
            if error.kind() != NotFound {
                tracing::warn!(%error, path = %path.display(), "ignoring an unreadable repair journal");
            }
            Journal::default()
        })
    }

    pub(super) fn save(&self, journal: &Journal) -> Result<(), StartError> {
        let path = self.journal_path();
        durable::write_file(&*self.fs, &path, to_json(journal).as_bytes(), 0o600)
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
