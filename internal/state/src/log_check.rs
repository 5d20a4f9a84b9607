//! The file `member/log-check`, which records whether the log may have forked under etcd or Varve 0.2.
use serde::{Deserialize, Serialize};
use varve_proto::raftpb::ConfState;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::to_json;
use varve_vfs::{DynFs, durable};

use crate::data_dir::{DataDir, unusable};
use crate::error::StartError;

const FILE: &str = "member/log-check";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogCheck {
    /// Another program has written the log.
    Due,
    /// The member has run with too few voters, or a quorum had other entries. Only matching logs can clear it.
    Suspect,
    /// The log was confirmed, and the member runs or has crashed.
    Confirmed,
    /// The log is confirmed up to this commit index, at which the member stopped. A later one shows a rollback.
    ConfirmedTo(u64),
}

impl LogCheck {
    pub fn read(fs: &DynFs, dir: &DataDir, boot: &Bootstrapped) -> Result<Self, StartError> {
        let path = dir.root.join(FILE);
        if !fs.exists(&path).map_err(unusable(&path))? {
            return Ok(Self::Due);
        }
        let json = fs.read(&path).map_err(unusable(&path))?;
        Ok(match serde_json::from_slice::<(u64, Self)>(&json) {
            Ok((_, Self::ConfirmedTo(index))) if index < boot.commit_index() => Self::Due,
            Ok((member_id, state)) if member_id == boot.node_id => state,
            _ => Self::Due,
        })
    }

    pub fn write(self, fs: &DynFs, dir: &DataDir, member_id: u64) -> Result<(), StartError> {
        let (path, json) = (dir.root.join(FILE), to_json(&(member_id, self)));
        durable::write_file(&**fs, &path, json.as_bytes(), 0o600).map_err(unusable(&path))
    }

    pub fn is_confirmed(self) -> bool {
        matches!(self, Self::Confirmed | Self::ConfirmedTo(_))
    }
}

/// Whether a quorum of `wrong` and a quorum of `right` can have no voter in common.
pub(crate) fn allows_fork(wrong: &ConfState, right: &ConfState) -> bool {
    let (wrong, right) = (&wrong.voters, &right.voters);
    let outside = wrong.iter().filter(|id| !right.contains(id)).count();
    let shared = (wrong.len() / 2 + 1).saturating_sub(outside);
    !wrong.is_empty() && right.len().saturating_sub(shared) > right.len() / 2
}
