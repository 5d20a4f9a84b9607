//! `restore`: point-in-time recovery from an archive, or from a snapshot and a WAL.
use anyhow::{Context as _, Result};
use serde_json::json;
use varve_archive::format_time;
use varve_state::{RestoreOptions, restore_archive};
use varve_vfs::owner;

use super::archive::{describe, with_advice};
use super::args::Recovery;
use super::roll_forward;
use crate::console::Console;

pub(super) fn run(args: &Recovery, is_json: bool, console: &mut Console<'_>) -> Result<()> {
    let (target, timeline) = (args.target.target(), args.target.timeline.as_deref());
    let mut options = RestoreOptions::default();
    options.revision_bump = args.raise.revision_bump()?;
    options.reject_unfinished_restore = timeline.is_none();
    options.reject_repeated_restore = true;
    let (fs, to) = (
        owner::preserving_fs(),
        args.member.destination(args.data_dir.as_deref())?,
    );
    to.place.check_is_empty(&fs)?;
    if let Some(snapshot) = &args.from_wal.snapshot {
        let point = (target, options.revision_bump);
        return roll_forward::run((&args.from_wal, snapshot), point, &to, is_json, console);
    }

    let location = args.location.as_ref();
    let location = location.context("--from or --snapshot is required")?;
    let mut chain = location
        .open_or_decrypt(to.archive_key_file())?
        .plan(target, timeline)?;
    let history = chain.history();
    console.note(&format_args!("using history {history}"))?;
    let mut progress = console.progress(chain.total_bytes());
    let recovered = restore_archive(
        &fs,
        &mut chain,
        &to.place,
        &to.identity,
        options,
        &mut |bytes| {
            progress.advance(bytes);
        },
    )
    .map_err(|error| with_advice(error, &chain))?;
    drop(progress);
    for error in chain.skipped() {
        console.note(&format_args!("{error}; used other objects instead"))?;
    }
    for warning in &recovered.warnings {
        console.note(warning)?;
    }
    let position = recovered.position;
    console.note(&format_args!(
        "restored revision {} to {} (time {}, index {}, cluster ID {:x})",
        position.revision,
        to.data_dir().display(),
        format_time(recovered.time_ms),
        position.index,
        recovered.cluster_id.unwrap_or_default(),
    ))?;
    if to.has_peers() {
        console.note(&format_args!(
            "restore the other members with --timeline {} --to-index {}",
            varve_syntax::escape(&history.name),
            position.index
        ))?;
    }
    to.finish(console)?;
    if is_json {
        writeln!(
            console.out,
            "{}",
            json!({ "history": history, "restored": describe(&recovered) })
        )?;
    }
    Ok(())
}
