//! Applies one recoverable fault after another to the same cluster, and checks that its resource use is level: check 7.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use varve_testkit::try_wait_for;

use super::{DEADLINE, PROGRESS, REQUEST, World};
use crate::finding::Symptom;
use crate::member::Harms;
use crate::plan::soak::{SURVIVOR, faults};
use crate::plan::{Name, Step};
use crate::record;
use crate::usage::{self, Usage};

/// The time between the steps of a fault.
const OUTAGE: Duration = Duration::from_secs(2);
/// The time between a recovery and the next fault.
const QUIET: Duration = Duration::from_secs(10);
/// The server can delay a replacement for 120 election timeouts.
const RECOVERY: Duration = DEADLINE.saturating_mul(3);
/// The number of keys that survive each deletion.
const KEYS: u32 = 500;
/// The large puts after each fault. They fill a segment of the WAL and of the `lsm` engine in about ten minutes.
const PADDINGS: usize = 24;
/// The number of rows in the table.
const PERIODS: u32 = 12;

impl World {
    pub(super) fn soak(&mut self, seed: u64, duration: Duration) -> Result<()> {
        let (mut rng, names) = (Rng::with_seed(seed), self.settings.members());
        ensure!(names.len() == 3, "a soak needs three members");
        let mut table = File::create(self.dir.join(PROGRESS))?;
        let headings = names
            .iter()
            .map(|name| format!(" | {name}: {}", usage::HEADING));
        let headings: String = headings.collect();
        writeln!(table, "seed seconds faults skipped rejoins{headings}")?;

        let (began, survivor) = (Instant::now(), self.process_id(SURVIVOR));
        let mut samples: BTreeMap<Name, Vec<Usage>> = BTreeMap::new();
        let (mut pending, mut compact_at) = (Vec::new(), None);
        let (mut count, mut skipped, mut rejoins) = (0, 0, 0);
        let (mut period, mut printed) = (1, 0);
        while period <= PERIODS {
            if pending.is_empty() {
                pending = faults(&mut rng);
            }
            // The survivor leads most of the time. Otherwise, the next fault may hit the leader.
            self.settings.leader = rng.usize(..6).saturating_sub(3);
            let ids = self.member_ids();
            self.skipped.clear();
            self.suffer(&pending.remove(0))?;
            if self.process_id(SURVIVOR) != survivor {
                let text = format!("{SURVIVOR} exited although it had no fault");
                self.report(5, Symptom::Unavailable, 0, text);
            }
            if self.has_failed() {
                return Ok(());
            }
            count += 1;
            skipped += self.skipped.len();
            rejoins += usize::from(self.member_ids() != ids);
            compact_at = Some(self.churn(compact_at)?);
            let quiet = Instant::now();
            self.check_expiry(&[SURVIVOR]);
            self.wait(QUIET.saturating_sub(quiet.elapsed()));
            // Damage to a running member can take effect late.
            self.await_recovery()?;
            if self.has_failed() {
                return Ok(());
            }
            for &name in &names {
                let id = self.process_id(name).context("a member has exited")?;
                let usage = Usage::measure(id, &self.members[&name].disk.root)?;
                samples.entry(name).or_default().push(usage);
            }
            if began.elapsed() >= duration * period / PERIODS {
                let rows = samples
                    .values()
                    .map(|samples| format!(" |    {}", usage::row(&samples[printed..])));
                let (rows, seconds): (String, _) = (rows.collect(), began.elapsed().as_secs());
                writeln!(
                    table,
                    "{seed:4} {seconds:7} {count:6} {skipped:7} {rejoins:7}{rows}"
                )?;
                printed = count;
            }
            while period <= PERIODS && began.elapsed() >= duration * period / PERIODS {
                period += 1;
            }
        }
        self.skipped.clear();
        ensure!(
            count >= usage::MIN_SAMPLES,
            "the soak was too short for a verdict"
        );
        let leaks = samples.iter().flat_map(|(name, samples)| {
            let leaks = usage::leaks(samples).into_iter();
            leaks.map(move |leak| format!("on {name}, {leak}"))
        });
        let leaks: Vec<_> = leaks.collect();
        if !leaks.is_empty() {
            self.report(7, Symptom::Leak, 0, leaks.join("; "));
        }
        Ok(())
    }

    fn suffer(&mut self, fault: &[Step]) -> Result<()> {
        for (index, step) in fault.iter().enumerate() {
            if index > 0 {
                self.wait(OUTAGE);
            }
            self.log(format_args!("-- {step}"));
            let result = self.apply(step);
            self.tolerate_skip(result)?;
        }
        self.await_recovery()?;
        self.observe()?;
        for member in self.members.values_mut() {
            member.contents.harm = Harms::default();
        }
        Ok(())
    }

    fn await_recovery(&mut self) -> Result<()> {
        self.require_service(&self.settings.members(), RECOVERY, "the fault has ended")
    }

    /// Writes padding, deletes the oldest keys and compacts at `revision`. Returns the revision for the next compaction.
    fn churn(&self, revision: Option<u64>) -> Result<u64> {
        let (endpoint, padding) = (self.endpoint(SURVIVOR)?, record::padding());
        for _ in 0..PADDINGS {
            drop(endpoint.api.put(record::PADDING_KEY, &padding, 0, REQUEST));
        }
        let end = self.clients.model.lock().discard_all_but(0, KEYS);
        let attempt = || {
            let now = endpoint.api.delete_before(end, REQUEST).ok()?;
            revision
                .is_none_or(|revision| endpoint.api.compact(revision, REQUEST).is_ok())
                .then_some(now)
        };
        try_wait_for(DEADLINE, attempt).context("failed to delete and compact old keys")
    }

    fn process_id(&self, name: Name) -> Option<u32> {
        Some(self.members[&name].running.as_ref()?.process.id())
    }

    fn member_ids(&self) -> Vec<u64> {
        let members = self.members.values();
        members.map(|member| member.contents.member_id).collect()
    }
}
