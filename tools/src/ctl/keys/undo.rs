//! `undo`: restores a key or prefix from the server's history or from an archive.
mod archive;
mod args;
mod filter;
mod follow_up;
mod lineage;
mod report;

use std::os::unix::ffi::OsStrExt as _;

use bytes::Bytes;
use tokio::signal::unix::{SignalKind, signal};
use varve_client::Client;
use varve_client::undo::{self, Options, ReadBack, Selection, Source, Summary};

use self::args::UndoArgs;
use self::report::{Header, Report};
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

/// The states to compare with the current one.
struct Sources {
    old: Source,
    until: Option<Source>,
    revision: i64,
    /// The history that was used, with `--archive`.
    timeline: Option<String>,
    is_foreign: bool,
}

impl Undo {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let args = self.args;
        (context.form).require("undo", &[Format::Simple, Format::Json])?;
        args.validate()?;
        let client = context.client()?;
        let mut report = Report::new(context.form.format == Format::Json);

        // A signal drops the work, which removes the temporary directory.
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let interrupted = || Err(Failure::new(Exit::Interrupted, "interrupted"));
        let outcome = tokio::select! {
            outcome = Box::pin(execute(&args, context, &client, &mut report)) => outcome,
            _ = interrupt.recv() => interrupted(),
            _ = terminate.recv() => interrupted(),
            _ = hangup.recv() => interrupted(),
        };
        outcome.map_err(|failure| report.abort(failure.explained()))
    }
}

async fn execute(
    args: &UndoArgs,
    context: &Context,
    client: &Client,
    report: &mut Report,
) -> Result<(), Failure> {
    let key = Bytes::copy_from_slice(args.key().as_bytes());
    let keys = if args.prefix {
        Selection::Prefix(key)
    } else {
        Selection::Key(key)
    };
    let sources = sources(args, context, client, &keys).await?;
    let mut options = Options::default();
    options.apply = args.apply;
    options.overwrite = args.overwrite;
    options.delete_new = args.delete_new;
    options.detach_expired_leases = args.detach_expired_leases;
    options.foreign_leases = sources.is_foreign;
    options.order_kubernetes = true;
    options.controllers_stopped = args.controllers_stopped;
    options.as_of = args.as_of_rev;
    options.max_txn_ops = Some(args.max_txn_ops.get());

    let revision = sources.revision;
    let explain = |error| explain(error, args, revision, client);
    let started = match sources.until {
        Some(until) => {
            undo::Undo::start_until(client, keys.clone(), sources.old, until, options).await
        }
        None => undo::Undo::start(client, keys.clone(), sources.old, options).await,
    };
    let (filter, prefix) = (args.filter.clone(), args.key().to_owned());
    let mut undo = started
        .map_err(explain)?
        .filter(move |key| filter.keeps(prefix.as_bytes(), key));
    // The first page detects a compacted revision before anything is printed.
    let mut page = undo.next().await.map_err(explain)?;
    if args.filter.is_set() && undo.summary() == Summary::default() {
        let text = format!(
            "failed to undo: no key passes the filter now or at revision {revision}; check the prefix and the filter, \
             and choose a revision before the delete"
        );
        return Err(Failure::new(Exit::Error, text));
    }
    report.begin(Header {
        apply: args.apply,
        revision,
        until_revision: args.until_rev,
        as_of_revision: undo.as_of(),
        timeline: sources.timeline.clone(),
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
    let vanished = read_back.vanished(client, &keys, args.read_back_after);
    let vanished = vanished.await.map_err(explain)?;
    report.finish(command.as_deref(), &vanished)?;
    let (code, message) = match (vanished.len(), summary.conflicts) {
        (0, 0) => return Ok(()),
        (0, conflicts) => (EXIT_CONFLICTS, format!("unresolved conflicts: {conflicts}")),
        (count, _) => (
            EXIT_VANISHED,
            format!(
                "{count} of the restored keys vanished again, and more may follow; stop the client that deletes them \
                 (in Kubernetes, restore their owners too), then run undo again"
            ),
        ),
    };
    Err(Failure {
        code,
        message: Some(message),
    })
}

async fn sources(
    args: &UndoArgs,
    context: &Context,
    client: &Client,
    keys: &Selection,
) -> Result<Sources, Failure> {
    if let Some(url) = &args.archive {
        let restored = archive::read(url, args, client, keys).await?;
        return Ok(Sources {
            old: restored.old,
            until: restored.until,
            revision: restored.revision,
            timeline: Some(restored.timeline),
            is_foreign: restored.is_foreign,
        });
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
        old: Source::revision(revision),
        until: args.until_rev.map(Source::revision),
        revision,
        timeline: None,
        is_foreign: false,
    })
}

/// Adds the flags that resolve an error. `old` is the revision to restore.
fn explain(error: undo::Error, args: &UndoArgs, old: i64, client: &Client) -> Failure {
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
        undo::Error::NamespaceWasTerminating { .. } => ", which `varvectl history` shows",
        undo::Error::Compacted { revision }
            if args.archive.is_none() && [Some(old), args.until_rev].contains(&Some(*revision)) =>
        {
            "; read it from the archive with --archive URL"
        }
        undo::Error::Compacted { .. } if args.as_of_rev.is_some() => {
            "; the preview is out of date, so preview again without --as-of-rev and --apply"
        }
        undo::Error::Compacted { .. } => "; a compaction ran during the undo, so run it again",
        undo::Error::RevisionOrder { .. } => "; the order is --rev, --until-rev, --as-of-rev",
        _ => "",
    };
    Failure::new(Exit::Error, format!("failed to undo: {error}{advice}"))
}
