//! `restore` and `snapshot restore`: they turn their flags into a source, and report what `varve_state::recover` built.
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use varve_archive::{Target, format_time};
use varve_backend::Engine as _;
use varve_state::recover::{ArchiveChecks, BuildError, Built, Source};
use varve_state::replay::RollForward;

use super::archive::{describe, with_advice};
use super::args::{FromWal, Recovery, Restore, one_file};
use super::image;
use super::new_member::Destination;
use crate::console::Console;
use crate::dump_db::DbFile;
use crate::id::Id;
use crate::wal_reader::{Place, scan};

/// `snapshot restore`.
pub(super) fn from_file(args: &Restore, console: &mut Console<'_>) -> Result<()> {
    let from = one_file(&args.files, "snapshot restore")?;
    let mut to = (args.member).destination(args.data_dir.as_deref(), args.raise.bump()?)?;
    to.new.map_bytes = args.initial_memory_map_size;
    let file = DbFile::locate(from, Duration::ZERO, false)?;
    file.check_is_restorable()?;
    file.warn_of_caveats(None, console)?;
    to.check_is_empty()?;
    let source = snapshot(file, args.skip_hash_check, None, &to, console)?;
    let name = source.name.clone();
    let built = to.restore(source, &mut |_| ())?;
    for warning in &built.data.warnings {
        console.warn(warning)?;
    }
    let dir = to.data_dir().display();
    console.note(&format_args!("restored {name} to {dir}"))?;
    to.report(&built, "with", console)
}

/// `restore`, from an archive or from a snapshot and a WAL.
pub(super) fn run(args: &Recovery, is_json: bool, console: &mut Console<'_>) -> Result<()> {
    let to = (args.member).destination(args.data_dir.as_deref(), args.raise.bump()?)?;
    to.check_is_empty()?;
    let (built, mut report) = match &args.from_wal.snapshot {
        Some(file) => with_wal(&args.from_wal, file, args.target.target(), &to, console)?,
        None => from_archive(args, &to, console)?,
    };
    if is_json {
        report["restored"]["cluster_id"] = json!(Id(built.cluster_id));
        report["restored"]["new_revision"] = built.revision.into();
        writeln!(console.out, "{report}")?;
    }
    Ok(())
}

/// A result, and its JSON form.
type Restored = (Built, serde_json::Value);

fn from_archive(args: &Recovery, to: &Destination, console: &mut Console<'_>) -> Result<Restored> {
    let (location, timeline) = (args.location.as_ref(), args.target.timeline.as_deref());
    let location = location.context("--from or --snapshot is required")?;
    let archive = location.open_or_decrypt(to.archive_key_file())?;
    let chain = archive.plan(args.target.target(), timeline)?;
    let history = chain.history();
    console.note(&format_args!("using history {history}"))?;
    let checks = ArchiveChecks {
        only_if_alone: false,
        reject_unfinished_restore: timeline.is_none(),
        reject_repeated_restore: true,
    };
    let (mut progress, mut shown) = (console.progress(chain.total_bytes()), 0);
    let built = to.restore(Source::archive(&archive, chain, checks), &mut |total| {
        progress.advance(total - std::mem::replace(&mut shown, total));
    });
    drop(progress);
    let built = built.map_err(|error| match error {
        BuildError::Archive(error) => with_advice(error, &history.name),
        error => error.into(),
    })?;

    let (data, position) = (&built.data, built.data.position);
    for error in &data.skipped {
        console.note(&format_args!("{error}; used other objects instead"))?;
    }
    for warning in &data.warnings {
        console.note(warning)?;
    }
    console.note(&format_args!(
        "restored revision {} to {} (time {}, index {}, cluster ID {:x})",
        position.revision,
        to.data_dir().display(),
        format_time(data.time_ms),
        position.index,
        built.cluster_id,
    ))?;
    let timeline = varve_syntax::escape(&history.name);
    let same = format!("with --timeline {timeline} --to-index {}", position.index);
    to.report(&built, &same, console)?;
    let report = json!({ "history": history, "restored": describe(data) });
    Ok((built, report))
}

fn with_wal(
    args: &FromWal,
    file: &Path,
    target: Target,
    to: &Destination,
    console: &mut Console<'_>,
) -> Result<Restored> {
    let file = args.flags.locate(file)?;
    file.check_is_restorable()?;
    let wal = read_wal(args, target, console)?;
    let source = snapshot(file, args.skip_hash_check, Some(wal), to, console)?;
    let built = to
        .restore(source, &mut |_| ())
        .map_err(|error| match error {
            BuildError::Wal(error) => args.flags.explain(error),
            error => error.into(),
        })?;

    let (data, position) = (&built.data, built.data.position);
    for note in &data.evidence {
        console.note(&format_args!("checked: {note}"))?;
    }
    for warning in &data.warnings {
        console.warn(warning)?;
    }
    console.note(&format_args!(
        "restored revision {} to {} (index {}, entries applied: {}, cluster ID {})",
        position.revision,
        to.data_dir().display(),
        position.index,
        data.entries,
        Id(built.cluster_id),
    ))?;
    let same = format!("from the same files with --to-index {}", position.index);
    to.report(&built, &same, console)?;
    let restored = json!({
        "revision": position.revision,
        "index": position.index,
        "term": position.term,
        "entries": data.entries,
        "checked": data.evidence,
        "warnings": data.warnings,
    });
    Ok((built, json!({ "restored": restored })))
}

fn read_wal(args: &FromWal, target: Target, console: &mut Console<'_>) -> Result<RollForward> {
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
    Ok(RollForward {
        log,
        database,
        scratch: args.flags.scratch(),
        target,
        allows_unproven: args.flags.allow_unproven,
        includes_uncommitted: args.include_uncommitted,
    })
}

fn snapshot(
    file: DbFile,
    skip_hash_check: bool,
    wal: Option<RollForward>,
    to: &Destination,
    console: &Console<'_>,
) -> Result<Source> {
    let bytes = match file.lsm()? {
        Some(engine) => engine.sizes().in_use_bytes,
        None => file.open()?.len()?,
    };
    let (name, mut progress) = (file.path.display().to_string(), console.progress(bytes));
    let write = if file.is_lsm() {
        image::export
    } else {
        image::copy_file
    };
    let fs = to.fs.clone();
    let copy = move |to: &Path| Ok(write(&fs, &file, to, skip_hash_check, &mut progress)?);
    Ok(Source::snapshot(name, copy, wal))
}
