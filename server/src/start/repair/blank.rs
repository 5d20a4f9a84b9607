//! Tells a directory without data from one that needs a recovery.
use varve_machine::StartError;
use varve_state::evidence::Restore;

use super::Repair;

impl Repair<'_> {
    /// Whether the member has no WAL, no data and no unfinished restore.
    pub(crate) fn is_blank(&self) -> Result<bool, StartError> {
        if self.has_wal()? {
            return Ok(false);
        }
        let local = self.examine(None, 0)?.map(|case| case.found.local);
        Ok(local.is_some_and(|local| local.has_no_data() && local.restore != Restore::Unfinished))
    }
}
