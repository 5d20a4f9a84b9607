//! The file `forced`, which keeps a program that forces a new cluster at every start from evicting the members that joined it.
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use varve_proto::raftpb::{ConfChangeType, EntryType};
use varve_vfs::{DynFs, durable};

use crate::bootstrap::Bootstrapped;
use crate::membership::to_json;

const FILE: &str = "forced";

#[derive(Deserialize, Serialize)]
struct Record {
    /// The members before the first call.
    members: BTreeSet<u64>,
    /// Whether the member has started since the last call.
    has_started: bool,
}

/// Records a call before it changes the WAL.
///
/// # Errors
/// Members have joined since an earlier call, and every start since then has followed such a call.
pub(super) fn record(fs: &DynFs, dir: &Path, boot: &Bootstrapped) -> io::Result<()> {
    let current = members(boot)?;
    let record = Record {
        members: read(fs, dir)?.map_or_else(|| current.clone(), |record| record.members),
        has_started: false,
    };
    write(fs, dir, &record)?;
    if current.is_subset(&record.members) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "it was already forced, and members have joined since; start it without force_new_cluster, or to drop them and the \
         commands that only they have, delete its file {FILE:?} first"
    )))
}

/// A start that follows no call deletes the record.
pub(super) fn note_start(fs: &DynFs, dir: &Path) -> io::Result<()> {
    match read(fs, dir)? {
        None => Ok(()),
        Some(record) if record.has_started => {
            fs.remove_file(&dir.join(FILE))?;
            fs.sync_dir(dir)
        }
        Some(mut record) => {
            record.has_started = true;
            write(fs, dir, &record)
        }
    }
}

/// The members at the end of the log.
fn members(boot: &Bootstrapped) -> io::Result<BTreeSet<u64>> {
    let state = &boot.conf_state;
    let mut ids: BTreeSet<u64> = state
        .voters
        .iter()
        .chain(&state.learners)
        .copied()
        .collect();
    for entry in boot.conf_changes_where(|entry| entry.r#type() == EntryType::EntryConfChange) {
        let change = varve_raft::decode_conf_change(&entry).map_err(io::Error::other)?;
        for change in change.iter().flat_map(|it| &it.changes) {
            if change.r#type() == ConfChangeType::ConfChangeRemoveNode {
                ids.remove(&change.node_id);
            } else {
                ids.insert(change.node_id);
            }
        }
    }
    ids.remove(&boot.node_id);
    Ok(ids)
}

fn read(fs: &DynFs, dir: &Path) -> io::Result<Option<Record>> {
    match fs.read(&dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        json => serde_json::from_slice(&json?).map_err(|error| {
            io::Error::other(format!("failed to parse its file {FILE:?}: {error}"))
        }),
    }
}

fn write(fs: &DynFs, dir: &Path, record: &Record) -> io::Result<()> {
    durable::write_file(&**fs, &dir.join(FILE), to_json(record).as_bytes(), 0o600)
}
