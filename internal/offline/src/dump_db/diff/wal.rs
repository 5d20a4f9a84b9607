//! Finds the first entry in which two WALs differ.
//!
//! Entries are compared by content, because clones and restores share IDs, indexes and terms.
use std::cmp::Ordering;
use std::path::{Path, PathBuf};

use anyhow::Result;
use prost::Message as _;
use serde_json::json;
use varve_proto::raftpb::{ConfChange, Entry, EntryType};
use varve_state::read_only::ReadOnlyFs;
use varve_syntax::shell;
use varve_wal::Wal;

use super::log::{Indexes, Side};
use crate::console::Console;
use crate::dump_db::readable::plural;
use crate::id::Id;

/// The term of the entries that each initial member writes for itself.
const BOOTSTRAP_TERM: u64 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The WALs share entries, and agree on all of them that are committed.
    Equal,
    /// They fork, belong to different clusters or are corrupt.
    Different,
    /// They share no entry that could show a fork.
    Unknown,
}

/// Whether `dir` has segments, or is unreadable, which a comparison then reports.
pub(super) fn exists(dir: &Path) -> bool {
    Wal::exists(&ReadOnlyFs::real(), dir).unwrap_or(true)
}

/// `applied` has the index and term of each database's last entry, which is committed even if the WAL does not show it.
pub(super) fn run(
    paths: [&PathBuf; 2],
    applied: [Option<(u64, u64)>; 2],
    json: bool,
    console: &mut Console<'_>,
) -> Result<Outcome> {
    let mut sides = [
        Side::open(paths[0], console)?,
        Side::open(paths[1], console)?,
    ];
    for (side, applied) in sides.iter_mut().zip(applied) {
        if let Some((index, term)) = applied {
            side.log.confirm(index, term);
        }
    }
    let mut is_different = sides.iter().any(|side| !side.is_intact);
    let [first, second] = sides
        .each_ref()
        .map(|side| Id(side.log.outline.metadata.cluster_id));
    if first != second && first.0 != 0 && second.0 != 0 {
        is_different = true;
        if json {
            let object = json!({"kind": "cluster_id", "change": "changed", "first": first, "second": second});
            writeln!(console.out, "{object}")?;
        } else {
            writeln!(console.out, "~ cluster_id: {first} -> {second}")?;
        }
    }

    let (equal, difference) = compare(&sides)?;
    let is_fork = difference.as_ref().is_some_and(Difference::is_fork);
    if let Some(fork) = difference.as_ref().filter(|_| is_fork) {
        fork.print(&equal, json, console)?;
    }
    let [first, second] = sides.each_ref().map(Side::indexes);
    let ranges = format!("the first WAL has {first}, and the second {second}");
    match (equal.last(), is_fork) {
        (Some(_), _) => console.note(&format_args!("{ranges}; {equal} are identical"))?,
        (None, true) => console.note(&ranges)?,
        (None, false) => console.warn(&format_args!(
            "{ranges}; they share no committed entry, so it is unknown whether they fork"
        ))?,
    }
    match &difference {
        Some(fork) if is_fork => {
            let [first, second] = paths.map(|path| {
                let (index, path) = (fork.index(), shell::path(path));
                format!("`etcd-dump-wal --start-index {index} {path}`")
            });
            console.note(&format_args!("list the two branches with {first} and {second}"))?;
        }
        Some(tail) => console.note(&format_args!(
            "entry {} differs ({} -> {}), and these files do not show why: a leader change replaces uncommitted entries, \
             but if both were applied, the WALs fork here",
            tail.index(),
            tail.describe(0),
            tail.describe(1)
        ))?,
        None => {}
    }
    Ok(match equal.last() {
        _ if is_different || is_fork => Outcome::Different,
        Some(_) => Outcome::Equal,
        None => Outcome::Unknown,
    })
}

/// Returns the indexes of the equal entries up to the first difference, and that difference.
fn compare(sides: &[Side; 2]) -> Result<(Indexes, Option<Difference>)> {
    let mut equal = Indexes::default();
    let (mut first, mut second) = (sides[0].entries(), sides[1].entries());
    let mut current = (first.next().transpose()?, second.next().transpose()?);
    while let (Some(a), Some(b)) = current {
        current = match a.index.cmp(&b.index) {
            Ordering::Less => (first.next().transpose()?, Some(b)),
            Ordering::Greater => (Some(a), second.next().transpose()?),
            Ordering::Equal if is_same(&a, &b) => {
                equal.push(a.index..=a.index);
                (first.next().transpose()?, second.next().transpose()?)
            }
            Ordering::Equal => {
                let difference = Difference {
                    committed: sides.each_ref().map(|side| a.index <= side.log.commit()),
                    entries: [a, b],
                };
                return Ok((equal, Some(difference)));
            }
        };
    }
    Ok((equal, None))
}

fn data(entry: &Entry) -> &[u8] {
    entry.data.as_deref().unwrap_or_default()
}

fn is_same(a: &Entry, b: &Entry) -> bool {
    // These are not replicated, so members of different releases may have encoded them differently.
    let initial_member = |entry: &Entry| {
        let is_initial =
            entry.term == BOOTSTRAP_TERM && entry.r#type == EntryType::EntryConfChange as i32;
        let change = ConfChange::decode(data(entry))
            .ok()
            .filter(|_| is_initial)?;
        Some((change.r#type, change.node_id))
    };
    (a.term, a.r#type) == (b.term, b.r#type)
        && (data(a) == data(b) || initial_member(a).is_some_and(|a| Some(a) == initial_member(b)))
}

/// Two entries with the same index.
#[derive(Debug)]
struct Difference {
    entries: [Entry; 2],
    committed: [bool; 2],
}

impl Difference {
    fn index(&self) -> u64 {
        self.entries[0].index
    }

    /// In one history, a term has one leader, and an index has one committed entry.
    fn is_fork(&self) -> bool {
        self.committed == [true; 2] || self.entries[0].term == self.entries[1].term
    }

    fn describe(&self, side: usize) -> String {
        let entry = &self.entries[side];
        let state = if self.committed[side] {
            "committed"
        } else {
            "not known to be committed"
        };
        let size = plural(data(entry).len(), "byte");
        format!("term {}, {size}, {state}", entry.term)
    }

    fn print(&self, equal: &Indexes, json: bool, console: &mut Console<'_>) -> Result<()> {
        let index = self.index();
        let is_exact = equal.last().unwrap_or(0) == index - 1;
        if json {
            let [first, second] = [0, 1].map(|side| {
                let entry = &self.entries[side];
                json!({"term": entry.term, "bytes": data(entry).len(), "committed": self.committed[side]})
            });
            let object = json!({
                "kind": "wal_fork",
                "index": index,
                "is_exact": is_exact,
                "identical": equal.json(),
                "first": first,
                "second": second,
            });
            return Ok(writeln!(console.out, "{object}")?);
        }
        let place = if is_exact { "at" } else { "at or before" };
        let (first, second) = (self.describe(0), self.describe(1));
        Ok(writeln!(
            console.out,
            "! the WALs fork {place} index {index}: {first} -> {second}"
        )?)
    }
}
