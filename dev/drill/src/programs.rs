//! The external programs that a run uses.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::plan::Tool;

/// The major, minor and patch numbers of an etcd release.
pub(crate) type Version = [u32; 3];

/// A build of Varve or etcd.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Server {
    pub(crate) path: PathBuf,
    pub(crate) is_etcd: bool,
    /// For Varve, the newest release that it emulates.
    pub(crate) version: Version,
    /// The flags in its help text.
    pub(crate) flags: BTreeSet<String>,
}

impl Server {
    /// After a defragmentation, etcd 3.5.0 and 3.5.1 remap the database as it grows, and can segfault if a watcher is catching
    /// up (etcd-io/etcd#13505 and #13701).
    pub(crate) fn survives_defragmentation(&self) -> bool {
        !(self.is_etcd && matches!(self.version, [3, 5, 0 | 1]))
    }

    pub(crate) fn find(path: &Path) -> Result<Self> {
        let path = std::path::absolute(path)?;
        let version = run(Command::new(&path).arg("--version"))?;
        let is_etcd = !version.to_lowercase().contains("varve");
        let help = Command::new(&path).arg("--help").output()?;
        let help = String::from_utf8([help.stdout, help.stderr].concat())?;
        let flags = help.lines().filter_map(|line| {
            let usage = line.trim_start().strip_prefix("--")?;
            Some(usage.split([' ', '[']).next()?.to_owned())
        });
        let number = version
            .lines()
            .find_map(|line| line.strip_prefix("etcd Version: "));
        let parts = number.into_iter().flat_map(|number| number.split('.'));
        let parts: Vec<_> = parts.map_while(|part| part.parse().ok()).collect();
        let version = Version::try_from(parts.as_slice())
            .with_context(|| format!("{} reports no etcd version", path.display()))?;
        Ok(Self {
            path,
            is_etcd,
            version,
            flags: flags.collect(),
        })
    }

    /// `varveutl` or `etcdutl` in the same directory.
    pub(crate) fn utl(&self) -> PathBuf {
        self.path
            .with_file_name(if self.is_etcd { "etcdutl" } else { "varveutl" })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Programs {
    pub(crate) server: Server,
    pub(crate) etcd: Option<Server>,
    pub(crate) previous: Option<Server>,
    /// The programs that can restore a snapshot.
    pub(crate) tools: BTreeMap<Tool, PathBuf>,
    /// `etcd-dump-db`.
    pub(crate) dump: PathBuf,
}

impl Programs {
    /// The programs for replaying a plan with etcd in every role.
    pub(crate) fn reference(&self) -> Option<Self> {
        let etcd = self.etcd.clone()?;
        Some(Self {
            previous: self.previous.as_ref().map(|_| etcd.clone()),
            etcd: Some(etcd.clone()),
            tools: BTreeMap::from([(Tool::Own, etcd.utl())]),
            server: etcd,
            dump: self.dump.clone(),
        })
    }
}

/// Runs a short command to completion, and returns its output.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("failed to run {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "failed to run {command:?}: {}: {}",
        output.status,
        errors.trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The number that follows `label` in a program's output.
pub(crate) fn number_after(text: &str, label: &str, radix: u32) -> Option<u64> {
    let mut words = text
        .split_once(label)?
        .1
        .split(|c: char| !c.is_digit(radix));
    u64::from_str_radix(words.next()?, radix).ok()
}
