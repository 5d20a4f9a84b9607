//! `snapshot save`: a member's whole database as a file.
mod file;
mod source;

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use varve_client::Client;

use super::offline::Offline;
use crate::console::Progress;
use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::line::global::Release;
use crate::ctl::output::{say, tell};
use crate::ctl::turns;
use crate::utl::args::{self as utl, SnapshotCommand};
use file::{Checksum, SnapshotFile};

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Snapshot {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Save a snapshot of one member's database. Restore it with `varveutl snapshot restore`.
    ///
    /// With several endpoints, uses the first healthy voting member.
    Save {
        /// Path of the snapshot file to write, or - for standard output.
        #[arg(value_name = "FILE", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<PathBuf>,
        /// Check a single endpoint too: fail unless its member proves that it is up to date, and has no CORRUPT alarm.
        #[arg(long)]
        require_healthy: bool,
    },
    /// Print the status of a snapshot file (deprecated: use `varveutl snapshot status`).
    Status {
        /// Snapshot file, database file or data directory.
        #[arg(value_name = "FILE", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<PathBuf>,
        #[command(flatten)]
        offline: Offline,
    },
    /// Restore a snapshot to a new data directory (deprecated: use `varveutl snapshot restore`).
    Restore {
        #[command(flatten)]
        restore: Box<utl::Restore>,
        #[command(flatten)]
        offline: Offline,
    },
}

fn run_offline(
    context: &Context,
    offline: Offline,
    command: SnapshotCommand,
) -> Result<(), Failure> {
    let name = match command {
        SnapshotCommand::Status { .. } => "status",
        SnapshotCommand::Restore(_) => "restore",
    };
    tell(format_args!(
        "Deprecated: Use `etcdutl snapshot {name}` instead.\n"
    ))?;
    offline.run(context, utl::Command::Snapshot { command })
}

impl Snapshot {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (args, require_healthy) = match self.command {
            Command::Save {
                args,
                require_healthy,
            } => (args, require_healthy),
            Command::Status { args, offline } => {
                return run_offline(context, offline, SnapshotCommand::Status { files: args });
            }
            Command::Restore { restore, offline } => {
                return run_offline(context, offline, SnapshotCommand::Restore(*restore));
            }
        };
        let [path] = &*args else {
            return Err(Failure::arguments(
                "snapshot save expects one argument <filename>",
            ));
        };
        let interrupted = |text: String| Failure::new(Exit::Interrupted, text);
        let as_interrupted = |failure| Failure {
            code: Exit::Interrupted as u8,
            ..failure
        };
        let mut client = context.patient_client()?;
        if context.global.endpoints.len() > 1 {
            let endpoint = source::choose(context).await.map_err(as_interrupted)?;
            tell(format_args!("Saving a snapshot of {endpoint}"))?;
            client = context.at_endpoint(&client, &endpoint)?;
        }
        // Outside the download's timeout, which would hide the cause.
        context.connect(&client).await.map_err(as_interrupted)?;
        if require_healthy {
            // On the download's own connection, because an endpoint can stand for several members.
            let member = client.clone().with_timeout(context.global.command_timeout);
            source::confirm(&member).await.map_err(as_interrupted)?;
        }
        // Dropping the download on a signal removes the partial file.
        let saving = async {
            tokio::select! {
                biased;
                Ok(()) = turns::interrupted() => Err(interrupted("context canceled".to_owned())),
                saved = save(context, &client, path) => saved,
            }
        };
        let saved = match context.long_timeout() {
            None => saving.await,
            Some(timeout) => tokio::time::timeout(timeout, saving)
                .await
                .unwrap_or_else(|_| Err(Failure::timed_out(Exit::Interrupted))),
        };
        let version = saved.map_err(as_interrupted)?;
        if path.as_os_str() == "-" {
            return Ok(());
        }
        say(format_args!("Snapshot saved at {}", path.display()))?;
        if !version.is_empty() && context.form.release >= Release::V36 {
            say(format_args!("Server version {version}"))?;
        }
        Ok(())
    }
}

/// Writes the database to `path` and returns the version of its storage.
async fn save(context: &Context, client: &Client, path: &Path) -> Result<String, Failure> {
    if path.as_os_str() != "-" {
        let mut file = SnapshotFile::create(path)?;
        let version = download(context, client, |bytes| file.write(bytes)).await?;
        return file.finish().map(|()| version);
    }
    let (mut out, mut checksum) = (io::stdout(), Checksum::default());
    if out.is_terminal() {
        return Err(Failure::arguments(
            "failed to save snapshot: standard output is a terminal; redirect it",
        ));
    }
    let write = |bytes: &[u8]| {
        checksum.add(bytes);
        out.write_all(bytes)
    };
    let version = download(context, client, write).await?;
    out.flush()?;
    checksum.verify().map(|()| version)
}

async fn download(
    context: &Context,
    client: &Client,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<String, Failure> {
    let mut pieces = context.while_reachable(client, client.snapshot()).await?;
    let mut progress: Option<Progress> = None;
    let mut version = String::new();
    while let Some(piece) = pieces.next().await? {
        let length = piece.blob.len() as u64;
        let progress =
            progress.get_or_insert_with(|| Progress::on_terminal(piece.remaining_bytes + length));
        write(&piece.blob)?;
        progress.advance(length);
        if !piece.version.is_empty() {
            version = piece.version;
        }
    }
    Ok(version)
}
