//! Selects the entries to print, with their outcomes if those were requested.
use std::ops::Range;

use anyhow::Result;
use bytes::Bytes;
use varve_state::replay::{Analysis, Change, Log, Logged, Outcome, Scratch, Status};

use super::args::{Cli, Mode};
use super::filter::Filter;
use super::log::{self, Damage};
use super::place::Place;
use super::request::Request;
use super::start::Start;
use crate::console::Console;

/// What an entry did.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) outcome: Outcome,
    /// `None` if they are unknown.
    pub(super) changes: Option<Vec<Change>>,
}

pub(super) struct Listing<'a> {
    cli: &'a Cli,
    pub(super) start: Start,
    pub(super) log: Log,
    pub(super) indexes: Range<u64>,
    pub(super) analysis: Option<Analysis>,
    pub(super) scratch: Scratch,
    filter: Filter,
    damage: Damage,
}

impl<'a> Listing<'a> {
    pub(super) fn open(cli: &'a Cli, place: &Place, console: &mut Console<'_>) -> Result<Self> {
        let (filter, flags) = (Filter::of(cli)?, &cli.replay_flags);
        let start = Start::choose(cli, place)?;
        let replays = cli.outcomes || cli.mode() == Mode::Deleted;
        let bases = flags.bases(replays.then_some(place), cli.base.as_deref(), console)?;
        let (mut log, damage) = match (cli.skip_corrupt, replays) {
            (true, _) => log::scan_tolerantly(place)?,
            (false, true) => log::scan(place, 0, console)?,
            (false, false) => log::scan(place, start.after(), console)?,
        };
        let inputs = bases.inputs(&mut log);
        let values_of = (cli.mode() == Mode::Deleted).then(|| Bytes::copy_from_slice(cli.prefix()));
        let analysis = replays.then(|| inputs.analyze(values_of)).transpose();
        let analysis = analysis.map_err(|error| flags.explain(error))?;
        for note in analysis.iter().flat_map(|analysis| &analysis.notes) {
            console.note(note)?;
        }
        if replays && bases.database.is_none() {
            console.note(&"no database of the member was compared with the WAL")?;
        }
        Ok(Self {
            cli,
            indexes: start.after().saturating_add(1)..cli.end_index.unwrap_or(u64::MAX),
            start,
            log,
            analysis,
            scratch: bases.scratch,
            filter,
            damage,
        })
    }

    /// Calls `show` with each entry that passes the filter, and then reports what the search has left out.
    pub(super) fn each(
        &mut self,
        console: &mut Console<'_>,
        mut show: impl FnMut(&mut Console<'_>, &Logged, &Request<'_>, Option<&Effect>) -> Result<()>,
    ) -> Result<()> {
        let mut unknown = 0_u64;
        for logged in self.log.entries() {
            let logged = logged?;
            let is_selected = self.indexes.contains(&logged.entry.index);
            if !is_selected || logged.is_overwritten && self.analysis.is_none() {
                continue;
            }
            let mut effect = None;
            if let Some(analysis) = &mut self.analysis {
                let mut changes = Vec::new();
                let outcome = analysis.outcomes.of(&self.log, &logged, |change| {
                    changes.push(change);
                    Ok(())
                })?;
                let changes = has_known_changes(&outcome).then_some(changes);
                effect = Some(Effect { outcome, changes });
            }
            let request = Request::of(&logged.entry);
            let changes = effect.as_ref().and_then(|effect| effect.changes.as_deref());
            self.filter.advance_to(logged.entry.index);
            if self.filter.passes(&request, changes) {
                let status = effect.as_ref().map(|effect| effect.outcome.status());
                let is_committed = status.is_some_and(|it| it != Status::Uncommitted);
                unknown += u64::from(is_committed && changes.is_none());
                show(console, &logged, &request, effect.as_ref())?;
            }
        }
        if unknown > 0 && self.cli.base.is_none() {
            console.note(&format_args!(
                "the changes of {unknown} of these entries are unknown; --base SNAPSHOT replays those after a snapshot"
            ))?;
        }
        Ok(())
    }

    /// Reports the range of a key search, and any damage. Returns false if there is damage, or an undecided key.
    pub(super) fn finish(&self, console: &mut Console<'_>) -> Result<bool> {
        if self.cli.filters_keys() || self.cli.mode() == Mode::Deleted {
            let runs = self.log.outline.runs(&self.indexes);
            let text = runs
                .iter()
                .map(|run| format!("{} to {}", run.start(), run.end()));
            let text = text.collect::<Vec<_>>().join(" and ");
            console.note(&match runs.as_slice() {
                [] => "searched no entries, because the WAL has none in this range".to_owned(),
                [run] if *run.start() == self.indexes.start => format!("searched entries {text}"),
                [_] => format!("searched entries {text}; the WAL lacks the earlier ones"),
                _ => format!("searched entries {text}; the WAL lacks the others"),
            })?;
            for note in self.filter.omissions() {
                console.note(&note)?;
            }
        }
        let is_json =
            self.cli.output.is_none() && matches!(self.cli.mode(), Mode::Json | Mode::Deleted);
        let is_decided = self.cli.mode() == Mode::Deleted || self.filter.is_decided();
        Ok(self.damage.report(is_json, console)? && is_decided)
    }
}

fn has_known_changes(outcome: &Outcome) -> bool {
    outcome.revision.is_some() || outcome.status() == Status::Overwritten
}
