//! Runs one step for one contender, in a child process.
use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::cgroup::{self, Limit};
use crate::client::Client;
use crate::contenders;
use crate::files::{disk_bytes, evict};
use crate::model::Model;
use crate::scenarios;
use crate::settings::{Mode, Settings};
use crate::shared::database::{Commit, Database, Tuning};
use crate::shared::figures::{micros, ratio};
use crate::shared::meter::{Meter, Usage};
use crate::shared::process::{anonymous_bytes, background_threads};
use crate::step::{Action, Cache, Metric, Outcome, Sample, Step};
use crate::timing::{Extent, Timing, await_idle};

/// Holds a child's [`Cell`] and cgroup, as JSON.
const CELL_VARIABLE: &str = "VARVE_BENCH_CELL";

const MEMORY_INTERVAL: Duration = Duration::from_millis(5);
const DISK_INTERVAL: Duration = Duration::from_millis(25);

pub(crate) struct Cell {
    /// Indexes into [`scenarios::all`].
    pub(crate) scenario: usize,
    pub(crate) step: usize,
    pub(crate) contender: String,
    /// The database. Its model is a file next to it.
    pub(crate) dir: PathBuf,
}

impl Cell {
    /// Starts the child, and samples its memory and disk usage until it exits. A memory limit comes with a timeout.
    pub(crate) fn spawn(&self, limit: Option<(&Limit, Duration)>) -> Result<Outcome> {
        let (limit, timeout) = limit.unzip();
        let cgroup = limit.map(Limit::dir);
        let order = (self.scenario, self.step, &self.contender, &self.dir, cgroup);
        let mut child = Command::new(env::current_exe()?)
            .args(env::args_os().skip(1))
            .env(CELL_VARIABLE, serde_json::to_string(&order)?)
            .stdout(Stdio::piped())
            .spawn()
            .context("failed to start a child process")?;
        let (began, mut next_disk_sample) = (Instant::now(), Duration::ZERO);
        let (mut memory, mut disk) = (None, 0);
        while child.try_wait()?.is_none() {
            memory = memory.max(anonymous_bytes(child.id()));
            let elapsed = began.elapsed();
            if elapsed >= next_disk_sample {
                disk = disk.max(disk_bytes(&self.dir));
                next_disk_sample = elapsed + DISK_INTERVAL;
            }
            if timeout.is_some_and(|timeout| elapsed > timeout) {
                child.kill()?;
                child.wait()?;
                return Ok(Outcome::TimedOut);
            }
            std::thread::sleep(MEMORY_INTERVAL);
        }
        let output = child.wait_with_output()?;
        if output.status.code().is_none() && limit.is_some_and(Limit::has_killed) {
            return Ok(Outcome::OutOfMemory);
        }
        ensure!(output.status.success(), "{}", output.status);
        let mut sample = Sample::default();
        (sample.metrics, sample.is_unsteady) = serde_json::from_slice(&output.stdout)?;
        let disk = Some(disk.max(disk_bytes(&self.dir)));
        for (metric, bytes) in [(Metric::Disk, disk), (Metric::Memory, memory)] {
            let peak = &mut sample.metrics[metric as usize];
            let sampled = bytes.map(|bytes| ratio(bytes, 1));
            *peak = peak.iter().copied().chain(sampled).reduce(f64::max);
        }
        Ok(Outcome::Measured(Box::new(sample)))
    }

    fn run(&self, settings: &Settings) -> Result<Sample> {
        let scenario = scenarios::all(settings).swap_remove(self.scenario);
        let step = &scenario.steps[self.step];
        let model_path = self.dir.with_extension("model");
        let model = if self.step == 0 {
            std::fs::create_dir(&self.dir)?;
            Model::new(scenario.shape)
        } else {
            Model::load(scenario.shape, &model_path)?
        };
        let tuning = Tuning {
            has_cold_reads: step.cache != Cache::Warm,
            ..scenario.tuning
        };
        let open =
            contenders::find(&self.contender, step.suite).and_then(|found| found.open.as_ref());
        let open = open.context("this build lacks the contender")?;
        let open = || open(&self.dir, tuning).context("failed to open the database");
        let session = Session {
            settings,
            model: &model,
            dir: &self.dir,
            seed: self.step as u64,
        };
        let sample = session.measure(step, &open)?;
        model.save(&model_path)?;
        Ok(sample)
    }
}

/// Returns `None` unless this process is a child, which prints its sample.
pub(crate) fn run_if_child(settings: &Settings) -> Option<Result<()>> {
    let run = |order: String| {
        let (scenario, step, contender, dir, cgroup): (_, _, _, _, Option<PathBuf>) =
            serde_json::from_str(&order)?;
        cgroup.as_deref().map(cgroup::join).transpose()?;
        let cell = Cell {
            scenario,
            step,
            contender,
            dir,
        };
        let sample = cell.run(settings)?;
        let result = serde_json::to_string(&(sample.metrics, sample.is_unsteady))?;
        println!("{result}");
        Ok(())
    };
    env::var(CELL_VARIABLE).ok().map(run)
}

/// The child's side of a cell.
struct Session<'a> {
    settings: &'a Settings,
    model: &'a Model,
    dir: &'a Path,
    seed: u64,
}

impl Session<'_> {
    fn measure(&self, step: &Step, open: &dyn Fn() -> Result<Box<dyn Database>>) -> Result<Sample> {
        let get = |db: &dyn Database| {
            let model = self.model;
            Client::new(db, model, self.seed).get(model.id(model.shape.len / 2))
        };
        let extent = step
            .work
            .map_or(Extent::Time(self.settings.duration), Extent::Units);
        let (mut meter, mut opened) = (Meter::start(), None);
        let mut timing = match step.action {
            Action::Create => Timing::once(|| {
                let db = open()?;
                Client::new(&*db, self.model, self.seed).insert(1, 0, Commit::Durable)?;
                db.close().map(|()| 1)
            })?,
            Action::Reopen | Action::ReopenAndPut => {
                let mut seed = self.seed;
                Timing::repeat(extent, || {
                    let db = open()?;
                    get(&*db)?;
                    if let Action::ReopenAndPut = step.action {
                        seed += 1;
                        let mut client = Client::new(&*db, self.model, seed);
                        let id = client.pick();
                        client.overwrite(&[id], Commit::Durable)?;
                    }
                    db.close().map(|()| 1)
                })?
            }
            Action::Crash(workload) => {
                let db = Box::leak(open()?);
                let mut client = Client::new(db, self.model, self.seed);
                workload(&mut client, extent)?
            }
            Action::Open => Timing::once(|| get(&**opened.insert(open()?)).map(|()| 1))?,
            Action::Replay => Timing::once(|| {
                Client::new(&**opened.insert(open()?), self.model, self.seed).scan_all()
            })?,
            Action::Fresh(workload) | Action::Warm(workload) | Action::Idle(workload, _) => {
                let db = opened.insert(open()?);
                let mut client = Client::new(&**db, self.model, self.seed);
                if step.cache == Cache::Cold {
                    // Evicting files has no effect on the rows that opening has replayed into a memtable.
                    db.flush_memtable()?;
                }
                if let Action::Warm(_) = step.action {
                    client.scan_all()?;
                }
                self.settle(client.db)?;
                if step.cache == Cache::Cold {
                    // Opening may have read much of the data.
                    evict(self.dir)?;
                }
                meter = Meter::start();
                let timing = workload(&mut client, extent)?;
                if client.has_unsynced_commits() {
                    timing.then(Timing::once(|| client.flush().map(|()| 0))?)
                } else {
                    timing
                }
            }
        };
        let mut threads = background_threads();
        if let Action::Idle(_, seconds) = step.action {
            std::thread::sleep(self.settings.idle_time(seconds));
            threads = threads.max(background_threads());
        }
        if let Some(db) = &opened {
            timing.is_unsteady |= !self.settle(&**db)?;
        }
        let sample = self.sample(timing, meter.stop(), threads);
        opened.map(Database::close).transpose()?;
        Ok(sample)
    }

    /// Lets background work finish, so that it counts for the operations that caused it. Returns whether it did.
    fn settle(&self, db: &dyn Database) -> Result<bool> {
        db.start_maintenance()?;
        Ok(self.settings.mode == Mode::Tiny || await_idle())
    }

    fn sample(&self, timing: Timing, used: Usage, threads: Option<u64>) -> Sample {
        // With too few calls, a percentile would only repeat the slowest one.
        let quantile = |per_mille: u64| {
            let has_enough = timing.calls.count() * (1000 - per_mille) >= 1000;
            has_enough.then(|| timing.calls.quantile_us(per_mille))
        };
        let units = ratio(timing.units, 1);
        let metrics = Metric::ALL.map(|metric| match metric {
            Metric::Time => Some(micros(timing.wall) / units),
            Metric::Cpu => Some(micros(used.cpu) / units),
            Metric::Read => Some(ratio(used.read?, timing.units)),
            Metric::Written => Some(ratio(used.written?, timing.units)),
            Metric::Disk | Metric::IdleDisk => Some(ratio(disk_bytes(self.dir), 1)),
            Metric::Memory => Some(ratio(anonymous_bytes(std::process::id())?, 1)),
            Metric::P50 => quantile(500),
            Metric::P99 => quantile(990),
            Metric::P999 => quantile(999),
            Metric::Slowest => Some(timing.calls.longest_us()),
            Metric::Threads => Some(ratio(threads?, 1)),
        });
        Sample {
            metrics,
            is_unsteady: timing.is_unsteady,
        }
    }
}
