//! `undo`: restores a key or prefix from the server's history, an archive or files.
mod archive;
mod args;
mod files;
mod filter;
mod follow_up;
mod input;
mod lineage;
pub(super) mod lines;
pub(super) mod options;
mod records;
mod report;
mod state;

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use bytes::Bytes;
use tokio::signal::unix::{SignalKind, signal};
use varve_client::Client;
use varve_client::undo::{self, Options, ReadBack, Selection, Summary};

use self::args::UndoArgs;
use self::filter::Objects;
use self::lines::{Lines, Rules};
use self::options::Purpose;
pub(super) use self::report::detail;
use self::report::{Header, Report};
pub(super) use self::state::warn;
use self::state::{Extractor, Sources, at_revision};
use super::at_time::revision_at;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::Format;

/// The exit status when some keys are not restored because of conflicts.
const EXIT_CONFLICTS: u8 = 6;
/// The exit status when restored keys were deleted again.
const EXIT_VANISHED: u8 = 7;

/// Restores a key or prefix to an earlier revision or time.
#[derive(Debug, clap::Args)]
pub(crate) struct Undo {
    #[command(flatten)]
    args: UndoArgs,
}

impl Undo {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let args = self.args;
        (context.form).require("undo", &[Format::Simple, Format::Json])?;
        args.validate()?;
        let client = context.client()?;
        let mut report = Report::new(context.form.format == Format::Json);
        let objects = args.filter.objects(args.key().as_bytes());
        // Reading a pipe blocks, so it must precede the signal handlers.
        let lines = args
            .lines()
            .map(|path| read_lines(&args, path, &objects))
            .transpose()?;

        // A signal drops the work, which removes the temporary directory.
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let interrupted = || Err(Failure::new(Exit::Interrupted, "interrupted"));
        let outcome = tokio::select! {
            outcome = Box::pin(execute(&args, lines, &objects, context, &client, &mut report)) => outcome,
            _ = interrupt.recv() => interrupted(),
            _ = terminate.recv() => interrupted(),
            _ = hangup.recv() => interrupted(),
        };
        outcome.map_err(|failure| report.abort(failure.explained()))
    }
}

async fn execute(
    args: &UndoArgs,
    lines: Option<Sources>,
    objects: &Objects,
    context: &Context,
    client: &Client,
    report: &mut Report,
) -> Result<(), Failure> {
    let sources = match lines {
        Some(lines) => lines,
        None => sources(args, context, client).await?,
    };
    let (keys, skipped) = (&sources.keys, sources.skipped.len());
    let purpose = if sources.has_deletions {
        Purpose::Deletions
    } else if args.from.is_some() && args.filter.kubernetes_namespace.is_none() {
        Purpose::Copy
    } else {
        Purpose::Revert
    };
    let mut options = args.write.options(purpose, args.apply);
    options.delete_new = args.delete_new;
    options.foreign_leases = sources.is_foreign;
    options.as_of = args.as_of_rev;
    options.max_txn_ops = Some(args.max_txn_ops.get());

    let revision = sources.revision;
    let reads_history = args.archive.is_none() && args.from.is_none();
    let explain = |error| match error {
        undo::Error::Compacted { revision: lost }
            if reads_history && [revision, args.until_rev].contains(&Some(lost)) =>
        {
            let advice = "read it from the archive with --archive URL, or from a snapshot or data directory with --from PATH";
            Failure::new(Exit::Error, format!("failed to undo: {error}; {advice}"))
        }
        error => explain(error, "undo", options, client),
    };
    let start = async |options| {
        let keeps = args.filter.predicate(objects.clone());
        let undo = sources.start(client, options).await.map_err(explain)?;
        Ok::<_, Failure>(undo.filter_pairs(move |key, value| keeps(key, Some(value))))
    };
    // Even the last key can show that a kind is misspelled or a key undecidable, and by then the others would be written.
    if args.filter.has_custom_kinds() || args.apply && objects.lock().is_set() {
        let mut preview = options;
        preview.apply = false;
        let mut check = start(preview).await?;
        while check.next().await.map_err(explain)?.is_some() {}
        if let Some(problem) = objects.lock().unknown_kinds() {
            let text = format!("failed to undo: {problem}");
            return Err(Failure::new(Exit::Error, text));
        }
    }
    let mut undo = start(options).await?;
    // The first page detects a compacted revision before anything is printed.
    let mut page = undo.next().await.map_err(explain)?;
    if (args.filter.is_set() || args.from.is_some())
        && skipped == 0
        && undo.summary() == Summary::default()
    {
        let text = match revision {
            Some(revision) => format!(
                "failed to undo: no key passes the filter now or at revision {revision}; check the prefix and the filter, \
                 and choose a revision before the delete"
            ),
            None => "failed to undo: the file has none of the selected keys; check the key, --prefix and the filter".to_owned(),
        };
        return Err(Failure::new(Exit::Error, text));
    }
    // Without a key to compare, the cluster's revision was never read.
    let has_keys = !matches!(keys, Selection::Keys(keys) if keys.is_empty());
    report.begin(Header {
        apply: args.apply,
        revision,
        until_revision: args.until_rev,
        as_of_revision: has_keys.then(|| undo.as_of()),
        timeline: sources.timeline.clone(),
        skipped: sources.skipped,
    })?;
    let mut read_back = ReadBack::default();
    while let Some(steps) = page {
        read_back.record(&steps);
        report.steps(&steps, undo.summary())?;
        page = undo.next().await.map_err(explain)?;
    }
    let summary = undo.summary();
    let command = (!args.apply && summary.writes() > 0).then(|| {
        let timeline = sources.timeline.as_deref();
        follow_up::apply_command(&context.global, args, revision, undo.as_of(), timeline)
    });
    let vanished = read_back.vanished(client, keys, args.read_back_after);
    let vanished = vanished.await.map_err(explain)?;
    report.finish(command.as_deref(), &vanished)?;
    match (vanished.len(), skipped, summary.conflicts) {
        (0, 0, 0) => Ok(()),
        (0, 0, conflicts) => Err(Failure {
            code: EXIT_CONFLICTS,
            message: Some(format!("unresolved conflicts: {conflicts}")),
            status: None,
        }),
        (0, ..) => Err(Failure::new(
            Exit::Error,
            format!("the result is incomplete: skipped {skipped} of the file's records"),
        )),
        (count, ..) => Err(vanished_failure(count, "undo")),
    }
}

pub(super) fn vanished_failure(count: usize, command: &str) -> Failure {
    Failure {
        code: EXIT_VANISHED,
        status: None,
        message: Some(format!(
            "{count} of the restored keys vanished again, and more may follow; stop the client that deletes them \
             (in Kubernetes, restore their owners too, and restart the controller manager), then run {command} again"
        )),
    }
}

fn selection(args: &UndoArgs) -> Selection {
    let key = Bytes::copy_from_slice(args.key().as_bytes());
    if args.prefix {
        Selection::Prefix(key)
    } else {
        Selection::Key(key)
    }
}

fn read_lines(args: &UndoArgs, path: &Path, objects: &Objects) -> Result<Sources, Failure> {
    let selected = selection(args);
    let keeps = args.filter.predicate(objects.clone());
    let rules = Rules {
        prefix: args.key().as_bytes(),
        // The undo decides on the other keys, by their values.
        keeps: &|key| selected.contains(key) && keeps(key, None) != Ok(false),
        allows_unconfirmed: args.unconfirmed,
        allows_partial: args.partial,
        overwrites: args.write.overwrite,
    };
    let mut lines = Lines::read(path, args.flags.scratch().dir(), &rules)?;
    if !args.prefix && lines.has_values() {
        // No missing range matters for a single key that has a value.
        lines.skipped.clear();
    }
    lines.check_objects(args.write.controllers_stopped || !args.apply)?;
    let (skipped, has_deletions) = (std::mem::take(&mut lines.skipped), lines.has_deletions);
    let (keys, old) = lines.into_source();
    Ok(Sources {
        is_foreign: args.allow_other_cluster,
        skipped,
        has_deletions,
        ..Sources::new(keys, Box::new(move || Ok(old())), None)
    })
}

async fn sources(args: &UndoArgs, context: &Context, client: &Client) -> Result<Sources, Failure> {
    let extractor = || Extractor::new(client, selection(args), args.allow_other_cluster);
    if let Some(url) = &args.archive {
        return archive::read(url, args, extractor().await?).await;
    }
    if let Some(path) = &args.from {
        let job = files::Job {
            path: path.clone(),
            wal_dir: args.wal_dir.clone(),
            base: args.base.clone(),
            flags: args.flags.clone(),
            extractor: extractor().await?,
        };
        let (revision, until) = (args.rev, args.until_rev);
        return Sources::read(&path.to_string_lossy(), move || job.run(revision, until)).await;
    }
    let revision = match &args.at_time {
        Some(time) => revision_at(context, time).await.map_err(|mut failure| {
            if let Some(message) = &mut failure.message {
                message.push_str("; use --rev, or read the archive with --archive URL");
            }
            failure
        })?,
        None => args.rev.unwrap_or_default(),
    };
    Ok(Sources {
        until: args.until_rev.map(at_revision),
        ..Sources::new(selection(args), at_revision(revision), Some(revision))
    })
}

/// Adds the flags that resolve an error.
pub(super) fn explain(
    error: undo::Error,
    command: &str,
    options: Options,
    client: &Client,
) -> Failure {
    let advice = match &error {
        undo::Error::Client(error) => {
            let outcome = checked::<()>(client, Err(error.clone()));
            return outcome.err().unwrap_or_else(|| error.clone().into());
        }
        undo::Error::NoSafeOrder(_) => {
            "; stop every controller manager and operator, then add --controllers-stopped"
        }
        undo::Error::NamespaceIsTerminating { .. } => {
            ", or stop every controller manager and add --controllers-stopped --overwrite"
        }
        undo::Error::NamespaceWasTerminating { .. } if options.skip_terminating => {
            ": run `etcd-dump-wal --deleted` with --start-index at that write, and with --base SNAPSHOT if the namespace is \
             older than the WAL"
        }
        undo::Error::NamespaceWasTerminating { .. } if command != "undo" => {
            ", or copy it as it is with --controllers-stopped"
        }
        undo::Error::NamespaceWasTerminating { .. } => {
            ", which `varvectl history` shows, or leave out its keys with --exclude"
        }
        undo::Error::Compacted { .. } if options.as_of.is_some() => {
            "; the preview is out of date, so preview again without --as-of-rev and --apply"
        }
        undo::Error::Compacted { .. } => "; a compaction ran during the undo, so run it again",
        undo::Error::RevisionOrder { .. } => "; the order is --rev, --until-rev, --as-of-rev",
        _ => "",
    };
    Failure::new(Exit::Error, format!("failed to {command}: {error}{advice}"))
}
