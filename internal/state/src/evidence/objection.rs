//! Whether a member's database may be used as a source. Every command that copies, restores or checks one asks here.
use std::fmt;

use varve_machine::StartError;
use varve_vfs::DynFs;

use super::journal::{Damage, Journal};
use crate::layout::{DataDir, OUTVOTED_MARKER, unusable};

/// Why a member's files cannot be trusted, although they may pass every check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Objection {
    /// A repair has begun to replace the database.
    Installing,
    /// A rejoin has begun to move the files aside.
    Abandoning,
    /// The database differs from a quorum's. The WAL is not in doubt.
    Outvoted,
}

impl Objection {
    pub fn find(fs: &DynFs, dir: &DataDir) -> Result<Option<Self>, StartError> {
        Self::with_journal(fs, dir, &Journal::read(fs, dir)?)
    }

    /// Like [`find`](Self::find), with a journal that has been read already.
    pub fn with_journal(
        fs: &DynFs,
        dir: &DataDir,
        journal: &Journal,
    ) -> Result<Option<Self>, StartError> {
        if journal.installing.is_some() {
            return Ok(Some(Self::Installing));
        }
        if journal.abandoning {
            return Ok(Some(Self::Abandoning));
        }
        let marker = dir.snap.join(OUTVOTED_MARKER);
        let is_outvoted = journal.pending == Some(Damage::Database) && journal.is_outvoted
            || fs.exists(&marker).map_err(unusable(&marker))?;
        Ok(is_outvoted.then_some(Self::Outvoted))
    }

    /// The reason and the next step, for a command that refuses the files.
    pub fn refusal(self) -> String {
        let step = match self {
            Self::Installing => {
                "start the member, which completes it without its peers, then stop it and retry"
            }
            Self::Abandoning => "use another member",
            Self::Outvoted => {
                "use another member. `varveutl repair` replaces this member's data with the quorum's, and \
                 `varve recover --use DIR` creates a cluster from it"
            }
        };
        format!("{self}; {step}")
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Installing => "a repair was interrupted",
            Self::Abandoning => "the member was moving its files aside to rejoin its cluster",
            Self::Outvoted => "a quorum had different data than this member",
        })
    }
}
