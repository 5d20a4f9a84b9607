//! Whether the restart of an outvoted member would end in a repair (`docs/adr/0023-recovery.md`).
//!
//! The start confirms the donor again. Without one, it would only return to the same data.
use varve_state::evidence::{Depth, Files, Journal, Origin, Overlap};

use crate::duties::comparison::{Comparison, other_voters};
use crate::duties::logs;
use crate::member::core::Core;
use crate::runtime::spawn_blocking;

/// Whether this process followed a restart for a repair, which then did not happen. Call it before the journal is removed.
pub(super) fn repair_has_failed(core: &Core) -> bool {
    let (fs, dir) = core.files();
    Journal::read(fs, &dir).is_ok_and(|journal| journal.is_outvoted && journal.completed.is_none())
}

/// # Errors
/// Why no repair is possible.
pub(super) async fn confirm(core: &Core, compared: &Comparison) -> Result<(), &'static str> {
    if !core.config().auto_repair {
        return Err("--auto-repair is off");
    }
    let mut donors = other_voters(core, None);
    donors.retain(|voter| compared.is_donor(voter.id));
    if donors.is_empty() {
        return Err("no second member confirms the other database");
    }
    let origin = origin(core).await.ok_or("the files could not be read")?;
    if origin == Origin::Restored {
        return Err(
            "this member's history began with a restore, and it may have the only copy of the restored data",
        );
    }
    for donor in &donors {
        match logs::began_differently(core, donor).await {
            Some(false) => {}
            Some(true) => {
                return Err(
                    "the quorum's log began with other entries, as after a second bootstrap, so this member may have the only copy of the earlier data",
                );
            }
            None => return Err("a log could not be read"),
        }
    }
    // Every record of a restore can be lost, but its revisions are in the database itself.
    let own = compared.own.digest.revision;
    if compared
        .different()
        .any(|(id, theirs)| compared.is_donor(id) && theirs.revision < own)
    {
        return Err(
            "this member has a higher revision than the quorum, and may have the only copy of some writes",
        );
    }
    donors.retain(|donor| compared.is_proven(donor.id));
    if donors.is_empty() {
        return Err(
            "no database in the quorum is proven to be the result of the log, so they may share an error",
        );
    }
    for donor in &donors {
        // One log can be applied to an empty database and to a restored one.
        if let Some((Overlap::EqualTo(_), theirs)) = logs::compare(core, donor).await
            && (origin, theirs.origin) != (Origin::Empty, Origin::Restored)
        {
            return Ok(());
        }
    }
    Err("no other member's log is proven to match this member's")
}

/// The files show a restore only until they are purged. The lineage outlasts them.
async fn origin(core: &Core) -> Option<Origin> {
    let (lineage, _) = (*core.lineage.lock())?;
    let (fs, dir) = core.files();
    let files = Files::new(fs.clone(), dir);
    let read = move || {
        let scan = files.scan(Depth::Fingerprints).ok()?;
        let is_restored = lineage.is_restored || files.is_restored(&scan).ok()?;
        Some(if is_restored {
            Origin::Restored
        } else {
            scan.origin()
        })
    };
    spawn_blocking(read).await.ok()?
}
