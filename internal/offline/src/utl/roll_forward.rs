//! `restore --snapshot`: rolls a snapshot forward with a member's WAL.
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;
use varve_archive::Target;
use varve_state::replay::{Error, RollForward};
use varve_vfs::owner;

use self::args::FromWal;
use super::new_member::Destination;
use crate::console::Console;
use crate::id::Id;
use crate::wal_reader::{Place, scan};

pub(super) mod args;

pub(super) fn run(
    (args, snapshot): (&FromWal, &Path),
    (target, revision_bump): (Target, Option<i64>),
    to: &Destination,
    is_json: bool,
    console: &mut Console<'_>,
) -> Result<()> {
    let source = args.flags.locate(snapshot)?;
    source.check_is_restorable()?;
    let wal = Place::find(&args.sources, args.source_wal_dir.as_deref())?;
    wal.print_notes(console)?;
    let database = args.flags.database(&wal, console)?;
    let (mut log, damage) = scan(&wal, 0, console)?;
    let is_complete = damage.report(false, console)? && !damage.is_torn_commit();
    ensure!(
        is_complete || target != Target::Latest,
        "the WAL is readable up to index {0} only; pass --to-index {0} to go without the later entries",
        if args.include_uncommitted {
            log.outline.last_index()
        } else {
            log.commit()
        }
    );
    if let Some(database) = &database {
        log.confirm(database.index, database.term);
    }
    let roll = RollForward {
        log,
        database: database.as_ref(),
        scratch: &args.flags.scratch(),
        target,
        allows_unproven: args.flags.allow_unproven,
        includes_uncommitted: args.include_uncommitted,
        revision_bump,
    };
    let fs = owner::preserving_fs();
    let rolled = roll.run(&fs, &to.place, &to.identity, |path| {
        super::restore::copy(&fs, &source, path, args.skip_hash_check, console)
    });
    let rolled = rolled.map_err(|error| match error.downcast::<Error>() {
        Ok(error) => args.flags.explain(error),
        Err(error) => error,
    })?;

    for note in &rolled.evidence {
        console.note(&format_args!("checked: {note}"))?;
    }
    for warning in &rolled.warnings {
        console.warn(warning)?;
    }
    let (position, cluster_id) = (rolled.position, Id(rolled.cluster_id));
    console.note(&format_args!(
        "restored revision {} to {} (index {}, entries applied: {}, cluster ID {cluster_id})",
        position.revision,
        to.data_dir().display(),
        position.index,
        rolled.entries,
    ))?;
    if to.has_peers() {
        console.note(&format_args!(
            "restore the other members from the same files with --to-index {}",
            position.index
        ))?;
    }
    to.finish(console)?;
    if is_json {
        let restored = json!({
            "revision": position.revision,
            "index": position.index,
            "term": position.term,
            "entries": rolled.entries,
            "cluster_id": cluster_id,
            "checked": rolled.evidence,
            "warnings": rolled.warnings,
        });
        writeln!(console.out, "{}", json!({ "restored": restored }))?;
    }
    Ok(())
}
