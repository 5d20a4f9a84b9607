//! The file `member/join`, in which `--join` records its progress (`docs/formats/repair.md`).
use serde::{Deserialize, Serialize};
use varve_raftnode::membership::to_json;
use varve_state::StartError;
use varve_state::directory::layout::{DataDir, unusable};
use varve_vfs::{DynFs, durable};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JoinRecord {
    pub(crate) cluster_id: u64,
    /// `None` from just before the request to add this member until its outcome is known.
    pub(crate) member_id: Option<u64>,
    /// Whether this member added itself in order to vote.
    pub(crate) promotes: bool,
    /// The other members at that time, in the syntax of `--initial-cluster`.
    pub(crate) peers: String,
}

impl JoinRecord {
    pub(crate) fn read(fs: &DynFs, dir: &DataDir) -> Result<Option<Self>, StartError> {
        let path = dir.join_record();
        let read = || -> std::io::Result<Option<Self>> {
            if !fs.exists(&path)? {
                return Ok(None);
            }
            Ok(Some(serde_json::from_slice(&fs.read(&path)?)?))
        };
        read().map_err(unusable(&path))
    }

    pub(crate) fn write(&self, fs: &DynFs, dir: &DataDir) -> Result<(), StartError> {
        let path = dir.join_record();
        dir.prepare(fs)?;
        durable::write_file(&**fs, &path, to_json(self).as_bytes(), 0o600).map_err(unusable(&path))
    }

    pub(crate) fn remove(fs: &DynFs, dir: &DataDir) -> Result<(), StartError> {
        let path = dir.join_record();
        fs.remove_file(&path)
            .and_then(|()| fs.sync_dir(&dir.member()))
            .map_err(unusable(&path))
    }
}
