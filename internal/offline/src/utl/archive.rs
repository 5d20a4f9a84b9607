//! `archive list`, `archive verify` and `archive keygen`.
use std::fs::{OpenOptions, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::{Value, json};
use varve_archive::{HistorySummary, Keys, format_time};
use varve_state::{Recovered, ReplayError, trial_restore};
use varve_vfs::RealFs;

use self::args::{ArchiveCommand, Location, Verify};
use super::exit::bad_feature;
use super::print::Format;
use crate::console::Console;

pub(super) mod args;

pub(super) fn run(
    command: &ArchiveCommand,
    format: Format,
    console: &mut Console<'_>,
) -> Result<()> {
    if !matches!(format, Format::Simple | Format::Json) {
        return Err(bad_feature(
            "archive commands support the output formats simple and json",
        ));
    }
    let is_json = format == Format::Json;
    match command {
        ArchiveCommand::List(location) => list(location, is_json, console),
        ArchiveCommand::Verify(args) => verify(args, is_json, console),
        ArchiveCommand::Keygen { file } => {
            keygen(file).with_context(|| format!("failed to create {}", file.display()))?;
            console.note(&format_args!(
                "created {}; keep a copy off this machine, because a restore needs it",
                file.display()
            ))
        }
    }
}

fn keygen(path: &Path) -> std::io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(Keys::generate().as_bytes())?;
    file.sync_all()
}

fn list(location: &Location, is_json: bool, console: &mut Console<'_>) -> Result<()> {
    let archive = location.open()?;
    if let Err(error) = archive.check_keys() {
        console.note(&format_args!(
            "{error}. Without it, one history may appear as several"
        ))?;
    }
    let histories = archive.histories();
    if is_json {
        return Ok(writeln!(
            console.out,
            "{}",
            json!({ "histories": histories })
        )?);
    }
    if histories.is_empty() {
        writeln!(console.out, "{} contains no history", location.from)?;
    }
    histories
        .iter()
        .try_for_each(|history| print_history(history, console))
}

fn print_history(history: &HistorySummary, console: &mut Console<'_>) -> Result<()> {
    let out = &mut console.out;
    let status = match &history.superseded_by {
        Some(successor) => format!("superseded by {}", varve_syntax::escape(successor)),
        None => "current".to_owned(),
    };
    writeln!(
        out,
        "History {} ({status})",
        varve_syntax::escape(&history.name)
    )?;
    writeln!(
        out,
        "  Cluster:     {}",
        history.cluster_id.as_deref().unwrap_or("not recorded")
    )?;
    if let Some(parent) = &history.restored_from {
        writeln!(
            out,
            "  Origin:      revision {} (index {}) of {}",
            parent.revision,
            parent.index,
            varve_syntax::escape(&parent.timeline)
        )?;
    }
    for range in &history.ranges {
        writeln!(
            out,
            "  Restorable:  {}\n           to  {}",
            range.from, range.to
        )?;
    }
    if history.ranges.is_empty() {
        writeln!(
            out,
            "  Restorable:  nothing, because there is no usable base snapshot"
        )?;
    }
    for gap in &history.gaps {
        writeln!(
            out,
            "  Gap:         index {} to {}",
            gap.first_index, gap.last_index
        )?;
    }
    for timeline in &history.timelines {
        writeln!(
            out,
            "  Timeline:    {} (member {}, {}, {})",
            varve_syntax::escape(&timeline.name),
            varve_syntax::escape(&timeline.member),
            indicatif::HumanBytes(timeline.bytes),
            if timeline.encrypted {
                "encrypted"
            } else {
                "not encrypted"
            },
        )?;
        if let Some(name) = &timeline.outvoted {
            writeln!(
                out,
                "  Outvoted:    a quorum or an operator rejected that member's data; only --timeline {} restores it",
                varve_syntax::escape(name)
            )?;
        }
        if timeline.clock_stepped {
            writeln!(
                out,
                "  Warning:     the clock stepped in that timeline, so --to-time cannot use it"
            )?;
        }
    }
    Ok(())
}

fn verify(args: &Verify, is_json: bool, console: &mut Console<'_>) -> Result<()> {
    let mut history = None;
    let result = run_trial(args, &mut history, console);
    if is_json {
        let mut report = json!({ "ok": result.is_ok(), "history": history });
        match &result {
            Ok(recovered) => report["restored"] = describe(recovered),
            Err(error) => report["error"] = format!("{error:#}").into(),
        }
        writeln!(console.out, "{report}")?;
        return result.map(drop);
    }
    if let Some(history) = &history {
        print_history(history, console)?;
    }
    let recovered = result?;
    let comparison = match recovered.matched_revisions.iter().max() {
        Some(revision) => format!("the hash at revision {revision} matches the member's"),
        None => "the member recorded no hash to compare with".to_owned(),
    };
    writeln!(
        console.out,
        "OK: restored revision {} at {}; {comparison}",
        recovered.position.revision,
        format_time(recovered.time_ms)
    )?;
    Ok(())
}

fn run_trial(
    args: &Verify,
    history: &mut Option<HistorySummary>,
    console: &mut Console<'_>,
) -> Result<Recovered> {
    let target = args.target.target();
    let mut chain = args
        .location
        .open()?
        .plan(target, args.target.timeline.as_deref())?;
    *history = Some(chain.history());
    if args.full {
        chain.use_oldest_base();
    }
    let parent = args.temp_dir.clone().unwrap_or_else(std::env::temp_dir);
    let scratch = tempfile::Builder::new()
        .prefix("varve-verify-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent);
    let scratch = scratch.context("failed to create a temporary directory")?;
    let mut progress = console.progress(chain.total_bytes());
    let recovered = trial_restore(
        &RealFs::shared(),
        &mut chain,
        scratch.path(),
        &mut |bytes| progress.advance(bytes),
    )
    .map_err(|error| with_advice(error, &chain.history().name))?;
    drop(progress);
    for warning in &recovered.warnings {
        console.note(warning)?;
    }
    let skipped = &recovered.skipped;
    if !skipped.is_empty() {
        bail!(
            "revision {} is restorable, but some objects are unreadable: {}",
            recovered.position.revision,
            skipped.join("; ")
        );
    }
    Ok(recovered)
}

/// Adds the flags that select the nearest recovery point. A revision would omit later changes to users, leases and
/// v2 keys, and may exist in several histories.
pub(super) fn with_advice(error: ReplayError, history: &str) -> anyhow::Error {
    match error {
        ReplayError::NotReached { index, .. } => anyhow!(
            "{error}. To restore that point, use --timeline {} --to-index {index}",
            varve_syntax::escape(history)
        ),
        _ => error.into(),
    }
}

/// The JSON form of a restore's result.
pub(super) fn describe(recovered: &Recovered) -> Value {
    json!({
        "revision": recovered.position.revision,
        "index": recovered.position.index,
        "term": recovered.position.term,
        "time": format_time(recovered.time_ms),
        "entries": recovered.entries,
        "cluster_id": null,
        "hash": recovered.hash,
        "matched_revisions": recovered.matched_revisions,
        "warnings": recovered.warnings,
    })
}
