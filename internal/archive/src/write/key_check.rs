//! Keeps a member from adding plain text to an encrypted archive, or objects that the archive's keys cannot decrypt.
//!
//! The archive's contents decide. A writer checks them, announces its key in its first heartbeat, and checks again before
//! it writes any data. Of two writers that start together, at least one therefore sees the other. A writer without a key
//! also checks before every upload, because another member can start to encrypt at any time.
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::error::{ArchiveError, Pause, Result};
use crate::format::name::{Kind, hex_suffix};
use crate::read::timeline::{Timeline, load};
use crate::repository::Repository;

/// The number of objects to try in a timeline that does not name its key. A corrupt one can look like another key's.
const PROBES: usize = 4;

#[derive(Debug, Default)]
pub(super) struct KeyCheck {
    /// The directories that have passed, and whose encryption can no longer change.
    passed: BTreeSet<Arc<str>>,
    /// Whether the archive has data under one of this member's keys.
    has_own_data: bool,
}

impl Repository {
    /// Fails with [`ArchiveError::Paused`] if a writer with these keys would pause. It only reads.
    pub fn check_encryption(&self) -> Result<()> {
        KeyCheck::default().recheck(self, "")
    }
}

impl KeyCheck {
    /// Checks the directories that are new or were undecided. `own` is this member's timeline.
    pub(super) fn recheck(&mut self, repository: &Repository, own: &str) -> Result<()> {
        let directories = repository.store.directories();
        let mut timelines = Vec::new();
        for directory in directories.map_err(ArchiveError::io("list", &repository.location("")))? {
            if directory == own || self.passed.contains(&*directory) {
                continue;
            }
            let directory: Arc<str> = directory.into();
            let found = load(repository, Arc::clone(&directory))?;
            if found.is_empty() && hex_suffix(&directory).is_none() {
                self.passed.insert(directory);
            }
            timelines.extend(found);
        }
        self.check(repository, own, &timelines)
    }

    /// Fails if this member must not write beside `timelines`.
    pub(super) fn check(
        &mut self,
        repository: &Repository,
        own: &str,
        timelines: &[Arc<Timeline>],
    ) -> Result<()> {
        let others = timelines.iter().filter(|timeline| timeline.name != own);
        let encrypted: Vec<&Timeline> = others
            .clone()
            .map(Arc::as_ref)
            .filter(|timeline| has_encrypted_data(timeline) || key_id(timeline).is_some())
            .collect();
        if let Some(timeline) = self.find_conflict(repository, timelines, &encrypted)? {
            let location = repository.location(&timeline.name);
            let location = location.display();
            return Err(ArchiveError::Paused {
                reason: Pause::Encryption,
                detail: if repository.keys.is_some() {
                    format!(
                        "{location} is encrypted with a key that --archive-key-file lacks. Add that key to the file, \
                         or archive to a new URL, and restart the member"
                    )
                } else {
                    format!(
                        "{location} is encrypted, but --archive-key-file is not set. Set it, or archive to a new URL \
                         to stop encrypting, and restart the member"
                    )
                },
            });
        }
        let data = others.filter_map(|timeline| {
            let mut objects = timeline.objects.iter();
            objects.find(|object| object.name.kind != Kind::Heartbeat)
        });
        self.passed
            .extend(data.map(|object| Arc::clone(&object.directory)));
        Ok(())
    }

    fn find_conflict<'a>(
        &mut self,
        repository: &Repository,
        all: &[Arc<Timeline>],
        encrypted: &[&'a Timeline],
    ) -> Result<Option<&'a Timeline>> {
        let Some(keys) = &repository.keys else {
            return Ok(encrypted.first().copied());
        };
        let (written, announced): (Vec<&Timeline>, Vec<&Timeline>) = encrypted
            .iter()
            .partition(|timeline| has_encrypted_data(timeline));
        // A key that a later timeline of the same data has replaced is needed only for old recovery points.
        let replaced = ancestors(all, &written);
        for timeline in written {
            if replaced.contains(&*timeline.name) {
                continue;
            }
            let is_readable = match key_id(timeline) {
                Some(id) => keys.contains(id),
                None => probe(repository, timeline)?,
            };
            if !is_readable {
                return Ok(Some(timeline));
            }
            self.has_own_data = true;
        }
        // Once there is data, a writer with another key withdraws. Its announcement remains only after a crash.
        Ok(announced.into_iter().find(|timeline| {
            !self.has_own_data && key_id(timeline).is_some_and(|id| !keys.contains(id))
        }))
    }
}

fn has_encrypted_data(timeline: &Timeline) -> bool {
    timeline.names().any(|name| name.is_encrypted)
}

fn key_id(timeline: &Timeline) -> Option<&str> {
    timeline.manifest.as_ref()?.key_id.as_deref()
}

/// The names of the timelines from which any of `children` descends.
fn ancestors<'a>(all: &'a [Arc<Timeline>], children: &[&'a Timeline]) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for child in children {
        let mut next = child.parent();
        while let Some(parent) = next.filter(|parent| names.insert(&*parent.timeline)) {
            let found = all.iter().find(|timeline| timeline.name == parent.timeline);
            next = found.and_then(|timeline| timeline.parent());
        }
    }
    names
}

/// Returns false if the keys do not fit a timeline's objects. One whose objects are all lost needs no key.
fn probe(repository: &Repository, timeline: &Timeline) -> Result<bool> {
    let newest = |kind| timeline.of_kind(kind).iter().rev().take(PROBES);
    let mut is_readable = true;
    for object in newest(Kind::State).chain(newest(Kind::Log)) {
        match repository.read(object) {
            Ok(_) => return Ok(true),
            Err(ArchiveError::Key { .. }) => is_readable = false,
            Err(error) if error.is_data_loss() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(is_readable)
}
