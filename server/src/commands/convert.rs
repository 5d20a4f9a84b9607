//! `varve convert`: the data directory of a member that does not run, under another storage engine.
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use varve_backend::{Engine, estimated_image_bytes};
use varve_machine::StartError;
use varve_state::database::Database;
use varve_state::database::EngineOptions;
use varve_state::database::conversion::ConversionStep;
use varve_state::directory::locate::locate;
use varve_state::layout::{DB, DataDir};
use varve_vfs::owner;

use crate::config::EngineKind;

/// Convert a stopped member's database to another storage engine.
///
/// The new database is written next to the old one and replaces it only after their hashes match, so the disk needs
/// space for both. If the conversion is interrupted, run it again.
#[derive(Debug, Parser)]
#[command(name = "varve convert")]
pub(super) struct Args {
    /// Target storage engine: btree (etcd's file format) or lsm (for databases of many GiB).
    #[arg(long, value_name = "ENGINE", value_parser = engine)]
    to: EngineKind,
    /// Path to the member's data directory.
    data_dir: PathBuf,
}

fn engine(text: &str) -> Result<EngineKind, String> {
    crate::config::parse_engine(text).map_err(|_| "expected btree or lsm".to_owned())
}

pub(super) fn run(args: &[OsString]) -> ExitCode {
    let args: Args = match super::parse("varve convert", args) {
        Ok(args) => args,
        Err(status) => return status,
    };
    match convert(&args.data_dir, args.to) {
        Ok(outcome) => {
            super::tell(&mut io::stdout(), &outcome);
            ExitCode::SUCCESS
        }
        Err(error) => {
            super::tell(&mut io::stderr(), &format!("varve convert: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// The snapshot directory of the member that `path` is or belongs to.
fn snap_dir(path: &Path) -> io::Result<PathBuf> {
    let located = locate(path)?;
    // A backup can be in a member's directory, and is not that member's database.
    if !path.is_dir() && !path.ends_with(DB) {
        return Err(located.unexpected("a data directory"));
    }
    Ok(DataDir::new(located.require_data_dir()?, None).snap)
}

/// Returns the message for the user.
fn convert(data_dir: &Path, to: EngineKind) -> Result<String, StartError> {
    let fs = owner::preserving_fs();
    let dir = snap_dir(data_dir).map_err(|error| StartError::Other(error.to_string()))?;
    let mut database = Database::find(&fs, &dir, None, EngineOptions::default())?;
    let path = database.path();
    if !path.exists() {
        let source = io::ErrorKind::NotFound.into();
        return Err(StartError::DataDir { path, source });
    }
    // Waiting for a member that runs would take until it stops.
    database.options.btree.lock_wait = Duration::ZERO;
    database.options.lsm.lock_wait = Duration::ZERO;
    if database.kind == to {
        let left = database.remove_leftovers(&*database.open()?)?;
        let removed = if left {
            "; removed redundant files"
        } else {
            ""
        };
        return Ok(format!(
            "{} already uses the {to} engine{removed}",
            path.display()
        ));
    }
    let bar = Bar::new(announce_size(&*database.open()?)?);
    let done = database.convert(to, &mut |step| bar.show(step))?;
    bar.0.finish_and_clear();
    Ok(format!(
        "converted {} to the {to} engine (hash {:08x} verified): {} before, {} after",
        database.dir.display(),
        done.hash,
        HumanBytes(done.bytes_before),
        HumanBytes(done.bytes_after)
    ))
}

/// Returns the bytes to copy, and prints them if decompression makes the database noticeably larger.
fn announce_size(engine: &dyn Engine) -> Result<u64, StartError> {
    let sizes = engine.sizes();
    let bytes = estimated_image_bytes(&*engine.snapshot()?).unwrap_or(sizes.in_use_bytes);
    if bytes > sizes.total_bytes + (sizes.total_bytes / 10).max(1 << 20) {
        let text = format!(
            "btree does not compress: the database will grow from {} to about {}, and needs that much free disk space and --quota-backend-bytes",
            HumanBytes(sizes.total_bytes),
            HumanBytes(bytes)
        );
        super::tell(&mut io::stdout(), &text);
    }
    Ok(bytes)
}

/// A bar on standard error, where that is a terminal.
struct Bar(ProgressBar);

impl Bar {
    fn new(bytes: u64) -> Self {
        let style =
            "{msg} {bytes} of about {total_bytes} {wide_bar} {binary_bytes_per_sec}, {eta} left";
        let style = ProgressStyle::with_template(style).expect("the template is right");
        let bar = ProgressBar::new(bytes).with_style(style);
        Self(bar.with_message("copying"))
    }

    fn show(&self, step: ConversionStep) {
        match step {
            ConversionStep::Copying { bytes } => self.0.set_position(bytes),
            ConversionStep::Comparing => {
                let style = ProgressStyle::with_template("{spinner} {msg}, {elapsed}");
                self.0.set_style(style.expect("the template is right"));
                self.0.set_message("verifying the copy");
                self.0.enable_steady_tick(Duration::from_millis(100));
            }
        }
    }
}
