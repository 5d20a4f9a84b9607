//! Checks that a member accepts writes whenever etcd would have the space for them: check 16.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use varve_testkit::{Process, try_wait_for};

use super::maintenance::NO_SPACE;
use super::{DEADLINE, REQUEST, SHORT_DEADLINE, World, require, skip};
use crate::finding::{Case, Symptom};
use crate::plan::{Bug, Name, Shutdown};
use crate::record;

/// Long enough for dozens of database commits.
const FULL_FOR: Duration = Duration::from_secs(4);

const LIVE_KEYS: u32 = 128;
const VALUE_BYTES: usize = 60_000;
/// Enough for the live keys, but not for a second version of them that a reader keeps.
const QUOTA_BYTES: u64 = 14_500_000;
const WRITES_PER_COMPACTION: u32 = 4;
/// A base snapshot is due after half of the retention period.
const RETENTION: &str = "20s";
const SECOND_BASE: Duration = Duration::from_secs(12);
/// The first base snapshot must be complete before the hang, or the second one never begins.
const FIRST_BASE: Duration = Duration::from_secs(7);

impl World {
    pub(super) fn fill_briefly(&mut self, name: Name) -> Result<()> {
        self.healthy_cluster(name)?;
        self.write_garbage(name)?;
        self.compact(name, true).map_err(skip)?;
        // Freed pages become reusable a few commits later.
        self.wait(REQUEST / 4);
        let endpoint = self.endpoint(name)?;
        self.member(name).disk.fill()?;
        if self.settings.bug == Some(Bug::ExitsOnFullDisk) && !self.programs.server.is_etcd {
            self.stop_all(&[name], Shutdown::Kill)?;
        }
        self.wait(FULL_FOR);
        let written = try_wait_for(REQUEST, || self.clients.write(&endpoint, REQUEST).ok());
        self.reap()?;
        if written.is_none() {
            let history = self.members[&name].history();
            let cause = self
                .message(name)
                .map_or_else(|| "no fatal message".to_owned(), |it| it.text);
            let text =
                format!("{name} has free pages, but accepts no writes on a full disk: {cause}");
            self.history(history).cases.insert(Case::FullDisk);
            self.report(16, Symptom::FullDiskOutage, history, text);
        }
        self.clear_faults(name)?;
        self.start(name)
    }

    pub(super) fn has_archive(&self, name: Name) -> bool {
        self.settings.archive && self.server(&self.members[&name]).flags.contains("archive")
    }

    pub(super) fn hang_archive(&mut self, name: Name) -> Result<()> {
        require(self.settings.archive, "the plan has no archive")?;
        self.healthy_cluster(name)?;
        let clients = self.clients.clone();
        // Each background read would return all of the large values.
        let _paused = clients.pause.write();
        let result = self.overwrite_during_hang(name);
        self.restart_with(name, Vec::new())?;
        if result.is_err() && !self.has_failed() {
            let api = &self.endpoint(name)?.api;
            try_wait_for(DEADLINE, || api.delete_aged(REQUEST).ok())
                .context("failed to delete the large values")?;
        }
        result
    }

    fn overwrite_during_hang(&mut self, name: Name) -> Result<()> {
        self.write_live_keys(name, true).map_err(skip)?;
        let flags = vec![
            ("quota-backend-bytes", QUOTA_BYTES.to_string()),
            ("archive-keep", RETENTION.to_owned()),
        ];
        self.restart_with(name, flags)?;
        let due = Instant::now() + SECOND_BASE;
        self.wait(FIRST_BASE);
        let _hang = self
            .has_archive(name)
            .then(|| self.block_archive(name))
            .transpose()?;
        self.wait(due.saturating_duration_since(Instant::now()));
        match self.write_live_keys(name, self.settings.bug != Some(Bug::KeepsOldVersions)) {
            Err(error) if error.to_string().contains(NO_SPACE) => {
                let text = format!(
                    "while its archive hangs, {name} exceeds a quota of almost twice its live data"
                );
                self.report(
                    16,
                    Symptom::QuotaExceeded,
                    self.members[&name].history(),
                    text,
                );
                Ok(())
            }
            Err(error) => {
                self.require_service(&[name], DEADLINE, "only the archive hangs")?;
                Err(skip(error))
            }
            Ok(()) => {
                self.endpoint(name)?
                    .api
                    .delete_aged(REQUEST)
                    .map_err(skip)?;
                self.reclaim_space(name)
            }
        }
    }

    fn write_live_keys(&self, name: Name, compacts: bool) -> Result<()> {
        let api = &self.endpoint(name)?.api;
        for number in 1..=LIVE_KEYS {
            let key = record::aged_key(number);
            api.put(
                &key,
                &record::aged_value(&key, VALUE_BYTES),
                0,
                SHORT_DEADLINE,
            )?;
            if compacts && number % WRITES_PER_COMPACTION == 0 {
                self.compact(name, true)?;
            }
        }
        Ok(())
    }

    /// Blocks each thread that accesses the archive's root, as every upload does, until the result is dropped.
    fn block_archive(&self, name: Name) -> Result<Process> {
        let member = &self.members[&name];
        let running = member
            .running
            .as_ref()
            .ok_or_else(|| skip("the member has exited"))?;
        let mut command = Command::new("strace");
        command
            .args([
                "-f",
                "--signal=none",
                "--trace=%file",
                "--inject=%file:delay_enter=600s",
            ])
            .arg(format!("--attach={}", running.process.id()))
            .arg(format!("--trace-path={}", member.config.archive.display()));
        let mut tracer = Process::spawn(&mut command, self.dir.join(format!("{name}.strace")))?;
        tracer
            .wait_for_output(DEADLINE, "attached")
            .with_context(|| format!("failed to attach strace to {name}"))?;
        Ok(tracer)
    }
}
