//! The names through which files are open, which restrict renames and deletions on Windows.
//!
//! NTFS tracks each hard link separately, so an open file does not restrict its other names.
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::names::{Ino, Names};

/// A directory and a name in it.
type Link = (Ino, String);

#[derive(Debug, Default)]
pub(super) struct OpenNames {
    by_handle: BTreeMap<u64, Link>,
    /// Deleted names that stay until their last handle is closed.
    deleted: BTreeSet<Link>,
}

impl OpenNames {
    pub(super) fn open(&mut self, handle: u64, link: Link) {
        self.by_handle.insert(handle, link);
    }

    /// Returns the handle's name if its deletion was deferred, so that the caller deletes it again.
    pub(super) fn close(&mut self, handle: u64) -> Option<Link> {
        let link = self.by_handle.remove(&handle)?;
        self.deleted.take(&link)
    }

    pub(super) fn rename(&mut self, from: (Ino, &str), to: (Ino, &str)) {
        for link in self.by_handle.values_mut() {
            if (link.0, link.1.as_str()) == from {
                *link = (to.0, to.1.to_owned());
            }
        }
    }

    /// Returns whether the name is open, and then marks it as deleted.
    pub(super) fn defer_deletion(&mut self, dir: Ino, name: &str) -> bool {
        let mut open = self.by_handle.values();
        let link = open.find(|link| link.0 == dir && link.1 == name);
        self.deleted.extend(link.cloned());
        link.is_some()
    }

    pub(super) fn check_usable(&self, dir: Ino, name: &str) -> io::Result<()> {
        let mut deleted = self.deleted.iter();
        if deleted.any(|link| link.0 == dir && link.1 == name) {
            return Err(access_denied("use a deleted file that is still open"));
        }
        Ok(())
    }

    /// Whether `ino` is a directory with an open file at any depth.
    pub(super) fn is_any_below(&self, names: &Names, ino: Ino) -> bool {
        names.entries(ino).is_ok_and(|entries| {
            self.by_handle.values().any(|link| link.0 == ino)
                || entries.values().any(|&ino| self.is_any_below(names, ino))
        })
    }
}

pub(super) fn access_denied(action: &str) -> io::Error {
    let text = format!("access denied: Windows cannot {action}");
    io::Error::new(io::ErrorKind::PermissionDenied, text)
}
