//! The snapshot format of a replica: one line of JSON with the membership, followed by the state.
//!
//! Some releases reject snapshot messages over 64 MiB, so the leader sends only the header there. The state follows as
//! the snapshot's database, which the receiver stores in a separate file. That file has no checksum of its own, so
//! the header then contains one.
use std::io::Cursor;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sha1::{Digest as _, Sha1};

use crate::membership::{Cluster, Member, to_json};
use crate::state_machine::{Fatal, StateExport};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) members: Vec<Member>,
    pub(super) removed: Vec<u64>,
    /// Present if the state is in the database file.
    database_sha1: Option<String>,
}

fn header_line(cluster: &Cluster, database_sha1: Option<String>) -> Vec<u8> {
    let header = Header {
        members: cluster.members().cloned().collect(),
        removed: cluster.removed().collect(),
        database_sha1,
    };
    (to_json(&header) + "\n").into_bytes()
}

fn checksum(state: &[u8]) -> String {
    Sha1::digest(state)
        .0
        .map(|byte| format!("{byte:02x}"))
        .concat()
}

/// Encodes a snapshot for the local `.snap` file.
pub(super) fn encode(cluster: &Cluster, state: &[u8]) -> Vec<u8> {
    let mut data = header_line(cluster, None);
    data.extend_from_slice(state);
    data
}

/// Encodes a snapshot for another member.
pub(super) fn export(cluster: &Cluster, state: Vec<u8>) -> StateExport {
    StateExport {
        data: header_line(cluster, Some(checksum(&state))).into(),
        len: state.len() as u64,
        reader: Box::new(Cursor::new(state)),
    }
}

pub(super) fn decode_header(data: &[u8]) -> Result<Header, Fatal> {
    let line = data.split(|byte| *byte == b'\n').next().unwrap_or_default();
    serde_json::from_slice(line)
        .map_err(|error| format!("failed to decode the snapshot header: {error}").into())
}

/// Returns the header and the state of either kind of snapshot.
pub(super) fn decode(data: &[u8], database: &Path) -> Result<(Header, Vec<u8>), Fatal> {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let header = decode_header(data)?;
    let Some(expected) = &header.database_sha1 else {
        return Ok((header, parts.nth(1).unwrap_or_default().to_vec()));
    };
    let path = database.display();
    let state =
        std::fs::read(database).map_err(|error| format!("failed to read {path}: {error}"))?;
    if checksum(&state) != *expected {
        return Err(format!("failed to read {path}: checksum mismatch").into());
    }
    Ok((header, state))
}

#[cfg(test)]
mod tests;
