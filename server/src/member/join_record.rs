//! The file `member/join`, in which `--join` records its progress (`docs/formats/repair.md`).
use serde::{Deserialize, Serialize};
use varve_machine::StartError;
use varve_state::layout::DataDir;
use varve_state::side_file::SideFile;
use varve_vfs::DynFs;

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
        Ok(SideFile::JOIN.read(fs, dir)?.found())
    }

    pub(crate) fn write(&self, fs: &DynFs, dir: &DataDir) -> Result<(), StartError> {
        dir.prepare(fs)?;
        SideFile::JOIN.write(fs, dir, self)
    }

    pub(crate) fn remove(fs: &DynFs, dir: &DataDir) -> Result<(), StartError> {
        SideFile::JOIN.remove(fs, dir)
    }
}
