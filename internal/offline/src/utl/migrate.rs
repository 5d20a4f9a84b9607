//! `migrate`: a database for another release of etcd.
//!
//! Releases differ in one field, the storage version, which there is from 3.6 on. An older release must also
//! understand what it finds in the log.
//! Source: etcd `etcdutl/etcdutl/migrate_command.go` and `server/storage/schema`.
//!
//! # Failure model
//! The field changes in one commit of the engine: a crash leaves the old version or the new one.
use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use varve_backend::{Batch, Snapshot};
use varve_machine::CompatVersion;
use varve_mvcc::schema;
use varve_proto::raftpb::EntryType;
use varve_proto::versionpb::required_release;
use varve_vfs::{DynFs, owner};
use varve_wal::Wal;

use super::args::Migrate;
use super::database::Target;
use super::exit::bad_arguments;
use crate::console::Console;

/// Major and minor of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Version(u32, u32);

/// The oldest schema there is.
const OLDEST: Version = Version(3, 5);
/// The first that is recorded.
const FIRST_RECORDED: Version = Version(3, 6);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

impl Version {
    /// Reads `X.Y` at the beginning of a text.
    fn parse(text: &str) -> Result<Self, std::num::ParseIntError> {
        let mut parts = text.split('.');
        let mut number = || parts.next().unwrap_or_default().parse();
        Ok(Self(number()?, number()?))
    }

    /// The newest release whose schema is known here.
    fn newest() -> Self {
        let newest = CompatVersion::ALL.last().map(ToString::to_string);
        newest
            .and_then(|text| Self::parse(&text).ok())
            .unwrap_or(FIRST_RECORDED)
    }
}

/// Makes the database of a member that does not run fit another release.
pub(super) fn run(args: &Migrate, timeout: Duration, console: &mut Console<'_>) -> Result<()> {
    let target = target(&args.target_version)?;
    let done = migrate(
        &owner::preserving_fs(),
        &Target::locate(&args.data_dir)?,
        target,
        args.force,
        timeout,
    )?;
    console.note(&done)
}

fn target(text: &str) -> Result<Version> {
    if text.matches('.').count() != 1 {
        return Err(bad_arguments(format!(
            "wrong target version format, expected \"X.Y\", got \"{text}\""
        )));
    }
    let target = Version::parse(text)
        .map_err(|e| bad_arguments(format!("failed to parse target version: {e}")))?;
    if target < OLDEST {
        return Err(bad_arguments(format!(
            "target version \"{target}\" not supported. Minimal \"{OLDEST}\""
        )));
    }
    Ok(target)
}

/// Returns what was done, for the operator.
fn migrate(
    fs: &DynFs,
    database: &Target,
    target: Version,
    force: bool,
    timeout: Duration,
) -> Result<String> {
    let engine = database.open(fs, timeout)?;
    let current = recorded(&*engine.snapshot()?)?;
    if current == target {
        return Ok(format!("storage version up-to-date: {current}"));
    }
    let allowed = check(fs, &database.wal, current, target);
    let mut batch = Batch::new();
    let key = Bytes::from_static(schema::META_STORAGE_VERSION.as_bytes());
    if target < FIRST_RECORDED {
        batch.delete(schema::META, key);
    } else {
        batch.put(schema::META, key, format!("{target}.0").into());
    }
    let done = match allowed {
        Ok(()) => format!("updated storage version from {current} to {target}"),
        Err(error) if force => {
            format!(
                "forcefully set storage version from {current} to {target}, ignoring: {error:#}"
            )
        }
        Err(error) => return Err(error),
    };
    engine.commit(&batch)?;
    engine.prepare_reopening();
    Ok(done)
}

/// The release whose schema the database has.
fn recorded(snapshot: &dyn Snapshot) -> Result<Version> {
    let meta = |key: &str| snapshot.get(schema::META, key.as_bytes());
    if let Some(text) = meta(schema::META_STORAGE_VERSION)? {
        let text = String::from_utf8_lossy(&text);
        return Version::parse(&text)
            .with_context(|| format!("invalid storage version \"{text}\""));
    }
    // etcd 3.5 writes the term with the first raft snapshot or entry.
    let has_term = meta(schema::META_TERM)?.is_some_and(|term| term.iter().any(|byte| *byte > 0));
    if !has_term {
        bail!(
            "cannot detect storage schema version: missing term information; is this an etcd 3.4 data directory?"
        );
    }
    Ok(OLDEST)
}

/// Whether a member of the target release can go on with the directory.
fn check(fs: &DynFs, wal: &Path, current: Version, target: Version) -> Result<()> {
    if target.0 != current.0 {
        bail!("changing major storage version is not supported");
    }
    let newest = Version::newest();
    if let Some(unknown) = [target, current].into_iter().find(|v| *v > newest) {
        bail!("cannot create migration plan: version \"{unknown}\" is not supported");
    }
    if target > current {
        return Ok(());
    }
    let required = required_by_log(fs, wal)?;
    if target < required {
        bail!(
            "cannot downgrade storage, WAL contains newer entries, as the target version ({target}) is lower than \
             the version ({required}) detected from WAL logs"
        );
    }
    Ok(())
}

/// The oldest release that understands the log behind the newest raft snapshot.
fn required_by_log(fs: &DynFs, wal: &Path) -> Result<Version> {
    let known = Wal::valid_snapshot_entries(fs, wal).context("failed to read wal")?;
    // etcd 3.8 writes no `.snap` files, so the WAL records decide where to start.
    let start = known.last().cloned().unwrap_or_default();
    let log = Wal::open_read_only(fs, wal, &start).context("failed to open wal")?;
    let mut required = Version(3, 0);
    for entry in log.read_all().context("failed to read wal")?.entries {
        if let Some(data) = &entry.data
            && entry.r#type == EntryType::EntryNormal as i32
        {
            let release = required_release(data)
                .with_context(|| format!("failed to decode WAL entry {}", entry.index))?;
            required = required.max(Version::parse(&release.to_string())?);
        }
    }
    Ok(required)
}

#[cfg(test)]
mod tests;
