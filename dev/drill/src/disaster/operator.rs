//! Follows the runbook: prints plans, and runs the commands that they end with.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use varve_testkit::{Process, Signal};

use super::checks::{Expected, Printed, Recovery};
use super::cluster::{Cluster, DEADLINE};
use super::contents::Contents;
use super::ledger::{Ledger, Position};
use super::plan::{ArchiveFate, Bug, Disaster, Fate, FileOperation};
use super::stage::{Backup, Sources};
use super::{Check, archive};
use crate::programs::number_after;

/// How often a run has reached the cases that depend on more than its plan.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// Applies that were killed before their end.
    pub(crate) kills: u32,
    /// Stops after which the operator passed `--use` or `--timeline`.
    pub(crate) choices: u32,
    /// Recoveries that lack acknowledged changes.
    pub(crate) lossy: u32,
}

#[derive(Debug)]
pub(super) struct Operator<'a> {
    pub(super) bug: Option<Bug>,
    disaster: &'a Disaster,
    pub(super) tally: &'a mut Tally,
}

fn next_command(output: &str) -> Option<Vec<String>> {
    shlex::split(output.lines().next_back()?.strip_prefix("Next command: ")?)
}

/// The term and the index in a plan's `Use` line.
fn planned_end(plan: &str) -> Option<Position> {
    let line = plan.lines().find(|line| line.starts_with("  Use "))?;
    number_after(line, "(term ", 10).zip(number_after(line, ", index ", 10))
}

/// Whether a plan's voters are those in `expected`.
fn has_voters(plan: &str, expected: &str) -> bool {
    let listed = plan.split_once("new cluster with the voters ");
    let listed = listed.and_then(|(_, rest)| rest.split_once(", with "));
    listed.is_some_and(|(list, _)| {
        list.split(',').collect::<BTreeSet<_>>() == expected.split(',').collect::<BTreeSet<_>>()
    })
}

/// The sources after `--use` in the first option that a stop offers.
fn offered(output: &str) -> Option<Vec<String>> {
    let offer = output.lines().next_back()?.rsplit_once(" pass --use")?.1;
    if offer.starts_with(" SOURCE") {
        return None;
    }
    let words = shlex::split(&offer.split(", or else").next()?.replace("--use=", "--use "))?;
    let names = words.iter().filter(|word| *word != "--use");
    Some(
        names
            .map(|name| name.trim_start_matches('=').to_owned())
            .collect(),
    )
}

/// The history with the highest revision, if the command asks for `--timeline`.
fn latest_history(output: &str) -> Option<String> {
    let (_, list) = output.split_once("choose one with --timeline:\n")?;
    let histories = list.lines().map_while(|line| {
        let (name, summary) = line.trim().split_once(": ")?;
        Some((number_after(summary, "up to revision ", 10)?, name))
    });
    histories.max().map(|(_, name)| name.to_owned())
}

fn execute(cluster: &Cluster, command: &mut Command) -> Result<(ExitStatus, String)> {
    command.env("TMPDIR", &cluster.temp);
    let mut process = Process::spawn(command, cluster.logs.join("recover.log"))?;
    let status = process
        .wait(DEADLINE)
        .map_err(|error| Check::Procedure.violated(error))?;
    println!("{command:?}: {status}\n{}", process.output());
    Ok((status, process.output()))
}

fn print_plan(
    cluster: &Cluster,
    at: usize,
    args: &[impl AsRef<OsStr>],
) -> Result<(ExitStatus, String)> {
    let mut command = Command::new(&cluster.server.path);
    command
        .args(["recover", "--config-file"])
        .arg(&cluster.members[at].config);
    execute(cluster, command.args(args))
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn use_flags(names: &[String]) -> impl Iterator<Item = String> {
    names.iter().map(|name| format!("--use={name}"))
}

impl<'a> Operator<'a> {
    pub(super) fn new(bug: Option<Bug>, disaster: &'a Disaster, tally: &'a mut Tally) -> Self {
        Self {
            bug,
            disaster,
            tally,
        }
    }

    /// Prints a plan on each member that has data, and applies the one with the highest term, then index.
    pub(super) fn recover(
        &mut self,
        cluster: &Cluster,
        sources: &Sources,
        ledger: &Ledger,
    ) -> Result<Recovery> {
        let before = Contents::of_all(cluster);
        let (mut plans, mut left_out) = (Vec::new(), Vec::new());
        for at in self.machines(sources) {
            if let Some(plan) = self.plan(cluster, sources, at, &mut left_out)? {
                let end = planned_end(&plan).with_context(|| format!("no position in {plan}"))?;
                plans.push((end, at, plan));
            }
        }
        let none = || Check::Procedure.violated("no member finds usable data");
        let (end, member, plan) = plans.into_iter().max().ok_or_else(none)?;
        let is_alone = self.disaster.is_alone;
        let printed = self.carry_out(cluster, &before, (member, is_alone), &plan)?;
        Ok(Recovery {
            member,
            is_alone,
            expected: Expected::AtLeast(sources.certain_changes(self.disaster, ledger, &left_out)),
            printed: Some(Printed {
                end: Some(end),
                ..printed
            }),
        })
    }

    /// Returns to the snapshot of an earlier cluster, with `--use`.
    pub(super) fn rewind(&mut self, cluster: &Cluster, backup: &Backup) -> Result<Recovery> {
        let before = Contents::of_all(cluster);
        let intact = self.disaster.members(|fate| fate == Fate::Intact);
        let (member, mut is_alone) = (intact.first().map_or(0, |at| *at), self.disaster.is_alone);
        let mut args = self.flags();
        args.push(format!("--use={}", text(&backup.source.path)));
        let (mut status, mut plan) = print_plan(cluster, member, &args)?;
        // Only the snapshot's members may be known, and some of those no longer exist.
        if intact.is_empty() && !is_alone && !has_voters(&plan, &cluster.voters()) {
            Check::Procedure.require(plan.contains("--alone"), format!("no way out in {plan}"))?;
            self.tally.choices += 1;
            is_alone = true;
            args.push("--alone".to_owned());
            (status, plan) = print_plan(cluster, member, &args)?;
        }
        Check::Procedure.require(status.success(), format!("there is no plan: {plan}"))?;
        Ok(Recovery {
            member,
            is_alone,
            expected: Expected::Backup(backup.state.clone()),
            printed: Some(self.carry_out(cluster, &before, (member, is_alone), &plan)?),
        })
    }

    /// Checks and applies a plan. `before` has the files from before any plan was printed.
    fn carry_out(
        &mut self,
        cluster: &Cluster,
        before: &Contents,
        (member, is_alone): (usize, bool),
        plan: &str,
    ) -> Result<Printed> {
        before.require_unchanged(cluster, None)?;
        let voters = if is_alone {
            cluster.members[member].entry()
        } else {
            cluster.voters()
        };
        Check::Voters.require(
            has_voters(plan, &voters),
            format!("the voters must be {voters}: {plan}"),
        )?;
        let output = self.apply(cluster, plan, &self.disaster.kills)?;
        before.require_unchanged(cluster, Some(member))?;
        let number = |label, radix| {
            number_after(&output, label, radix)
                .ok_or_else(|| Check::Procedure.violated(format!("no result in {output}")))
        };
        Ok(Printed {
            end: None,
            old_revision: number("Recovered revision ", 10)?,
            revision: number("continues at revision ", 10)?,
            cluster_id: number(" as cluster ", 16)?,
        })
    }

    /// The flags that do not depend on the sources.
    fn flags(&self) -> Vec<String> {
        let bump = self.bug.and_then(Bug::bump);
        let mut flags = Vec::from_iter(bump.map(|count| format!("--bump-revision={count}")));
        flags.extend(self.disaster.is_alone.then(|| "--alone".to_owned()));
        flags
    }

    /// The members on which to print a plan.
    fn machines(&self, sources: &Sources) -> Vec<usize> {
        if let (Some(Bug::RankByRevision), Some((at, _))) = (self.bug, self.disaster.straggler) {
            return vec![at];
        }
        let mut members: Vec<_> = sources.survivors.iter().map(|(at, _)| *at).collect();
        if members.is_empty() || self.disaster.gathers {
            members = self.disaster.members(|fate| fate != Fate::Returning);
            members.truncate(1);
        }
        members
    }

    /// Returns `None` if the member finds no usable data.
    fn plan(
        &mut self,
        cluster: &Cluster,
        sources: &Sources,
        at: usize,
        left_out: &mut Vec<PathBuf>,
    ) -> Result<Option<String>> {
        let own = text(&cluster.members[at].disk.data);
        // Each source's name for the command, and its copy.
        let mut visible: Vec<_> = sources
            .snapshot
            .iter()
            .map(|it| (text(&it.path), &it.path))
            .collect();
        let (mine, others): (Vec<_>, Vec<_>) = sources.survivors.iter().partition(|it| it.0 == at);
        visible.extend(
            others
                .iter()
                .filter(|_| self.disaster.gathers)
                .map(|it| (text(&it.1.path), &it.1.path)),
        );
        let mut args: Vec<_> = visible.iter().map(|(name, _)| name.clone()).collect();
        visible.extend(mine.iter().map(|it| (own.clone(), &it.1.path)));
        visible.extend(
            cluster
                .archive
                .as_deref()
                .map(archive::url)
                .zip(sources.archive.as_ref().map(|it| &it.path)),
        );
        args.extend(self.flags());
        if matches!(self.bug, Some(Bug::RankByRevision | Bug::SkipArchive)) {
            args.push(format!("--use={own}"));
        }

        let left_out_earlier = left_out.len();
        let (mut status, mut output) = print_plan(cluster, at, &args)?;
        // An unreadable archive can hide a second reason to stop.
        for _ in 0..2 {
            let Some(used) = offered(&output).filter(|_| status.code() == Some(1)) else {
                break;
            };
            self.tally.choices += 1;
            left_out.extend(
                visible
                    .iter()
                    .filter(|it| !used.contains(&it.0))
                    .map(|it| it.1.clone()),
            );
            let args: Vec<_> = args.iter().cloned().chain(use_flags(&used)).collect();
            (status, output) = print_plan(cluster, at, &args)?;
        }
        // Only a gap may split the archive's history.
        let has_gap = [ArchiveFate::Gapped, ArchiveFate::Split].contains(&self.disaster.archive);
        let timeline = latest_history(&output).filter(|_| has_gap && status.code() == Some(1));
        ensure!(
            timeline.is_some() || self.disaster.archive != ArchiveFate::Split,
            "the command did not ask for --timeline: {output}"
        );
        if let Some(timeline) = timeline {
            self.tally.choices += 1;
            // The other sources have had their turn, so none of them may recover more.
            left_out.truncate(left_out_earlier);
            args.push(format!("--timeline={timeline}"));
            (status, output) = print_plan(cluster, at, &args)?;
        }
        let lacks_data =
            ["no source has usable data", "for another source"].map(|it| output.contains(it));
        if status.code() == Some(1) && lacks_data.contains(&true) {
            return Ok(None);
        }
        Check::Procedure.require(
            status.success(),
            format!("{} has no plan: {output}", cluster.name(at)),
        )?;
        Ok(Some(output))
    }

    /// Runs the plan's last line, and again after each kill. Returns the last output.
    fn apply(
        &mut self,
        cluster: &Cluster,
        plan: &str,
        kills: &[(FileOperation, u32)],
    ) -> Result<String> {
        let words =
            next_command(plan).filter(|words| words.first().is_some_and(|it| it == "varve"));
        let words =
            words.ok_or_else(|| Check::Procedure.violated(format!("no command ends {plan}")))?;
        for (operation, nth) in kills {
            let (calls, mut command) = (operation.calls(), Command::new("strace"));
            command
                .args(["-f", "-o"])
                .arg(cluster.logs.join("apply.strace"));
            command.args([
                format!("--trace={calls}"),
                format!("--inject={calls}:signal=KILL:when={nth}"),
            ]);
            let (status, output) =
                execute(cluster, command.arg(&cluster.server.path).args(&words[1..]))?;
            let is_killed = status.signal() == Some(Signal::KILL.as_raw());
            Check::Procedure.require(
                is_killed || status.success(),
                format!("the apply failed: {output}"),
            )?;
            self.tally.kills += u32::from(is_killed);
        }
        let (status, output) = execute(
            cluster,
            Command::new(&cluster.server.path).args(&words[1..]),
        )?;
        Check::Procedure.require(status.success(), format!("the apply failed: {output}"))?;
        Ok(output)
    }

    /// Runs the command on a stopped member that is to join, once the `recovered` one has started.
    pub(super) fn join(&mut self, cluster: &Cluster, at: usize, recovered: usize) -> Result<()> {
        let before = Contents::of_member(cluster, at);
        let follow = format!("--follow={}", cluster.members[recovered].peer_url());
        let (status, plan) = print_plan(cluster, at, &[follow])?;
        let is_join = status.success() && planned_end(&plan).is_none();
        Check::Procedure.require(
            is_join,
            format!("{} is not told to join: {plan}", cluster.name(at)),
        )?;
        if next_command(&plan).is_some() {
            let kills = &self.disaster.kills;
            self.apply(cluster, &plan, &kills[kills.len().min(1)..])?;
        }
        before.require_kept(&Contents::of_member(cluster, at))
    }
}
