//! Combines each base with the WALs that provably continue it, and compares the results.
//!
//! Clones and restores share IDs, terms and indexes, so only fingerprints and values prove a common history.
use varve_archive::{Position, Target};

use super::Request;
use super::choice::Relation;
use super::source::{Source, Wal};
use crate::evidence::Overlap;
use crate::replay::{Error, Inputs};

/// In the order of preference. The first three keep the v2 keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Method {
    /// A member's database and WAL, as its start would use them.
    Member,
    Archive,
    /// A WAL that begins at the creation of the cluster.
    Wal,
    /// A snapshot, or a database without its own WAL.
    Database,
    /// A WAL that continues nothing.
    Unusable,
}

/// Where data ends in the last cluster that served it. Candidates are ranked and described by this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Served {
    pub cluster_id: Option<u64>,
    /// The term and the index of the last entry.
    pub end: (u64, u64),
    /// The bounds of its last revision. The lower one is the database's, which may be behind the WAL, or 0 if it is unknown.
    pub revisions: (i64, i64),
}

/// A state that a recovery could create. Sources are identified by their positions.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) method: Method,
    pub(super) base: usize,
    /// The source whose WAL continues the base.
    pub(super) wal: Option<usize>,
    /// The term and the index of the last entry in its own log.
    pub(super) log_end: (u64, u64),
    /// The last entry that is known to be committed.
    pub(super) committed: Position,
    /// The bounds of the last revision in its own log.
    pub(super) revisions: (i64, i64),
    pub(super) doubt: Option<String>,
}

const UNPROVEN_WAL: &str = "the database that would prove this WAL to have all the data is missing or unreadable, \
    and its volume may only be unmounted";

/// The candidates from the allowed sources, in the order of preference.
pub(super) fn form(request: &Request, sources: &mut [Source]) -> Vec<Candidate> {
    let (mut found, mut failures) = (Vec::new(), Vec::new());
    let allowed = || sources.iter().enumerate().filter(|(_, it)| it.is_allowed);
    let wals = || allowed().filter_map(|(at, it)| Some((at, it.wal.as_ref()?)));
    for (at, source) in allowed() {
        let database = source.database.as_ref();
        let archived = source.archive.as_ref().map(|archive| archive.position);
        let given = source.snapshot.as_ref().map(|_| Position::default());
        let start = database.map(|it| it.position).or(archived).or(given);
        // A rewind replays the WAL of a member like any other.
        let member = source.member.as_ref().filter(|_| !request.is_rewind());
        let candidate = |method, wal, end| {
            Candidate::new(method, (at, start.unwrap_or_default()), wal, end, source)
        };
        let (before, own_wal) = (found.len(), source.wal.as_ref().map(|wal| (at, wal)));
        if let Some((_, end)) = member {
            found.push(candidate(Method::Member, own_wal, *end));
        } else if let Some((_, wal)) = own_wal
            && let Some(is_proven) = wal.rebuilds
            && let Some(end) = last_entry(request, wal, 0).filter(|_| !request.is_rewind())
        {
            let mut rebuilt = candidate(Method::Wal, own_wal, (end.term, end.index));
            rebuilt.doubt = (!is_proven).then(|| UNPROVEN_WAL.to_owned());
            found.push(rebuilt);
        }
        let Some(start) = start else { continue };
        let method = if archived.is_some() {
            Method::Archive
        } else {
            Method::Database
        };
        for (other, wal) in wals().filter(|(other, _)| *other != at || member.is_none()) {
            match continuation(request, start, source, wal) {
                Ok(Some(end)) => found.push(candidate(method, Some((other, wal)), end)),
                Ok(None) => {}
                Err(error) => failures.push((other, error)),
            }
        }
        if found.len() == before {
            found.push(candidate(method, None, (start.term, start.index)));
        }
    }
    found.retain_mut(|it| it.method != Method::Database || it.rewind(request.target));
    // A WAL that continues a database needs no second candidate, which would rank and be offered without it.
    let is_sound = |it: &&Candidate| it.doubt.is_none();
    let continued: Vec<_> = found
        .iter()
        .filter(is_sound)
        .map(|it| (it.wal, it.log_end))
        .collect();
    found.retain(|it| {
        it.method != Method::Wal || is_sound(&it) || !continued.contains(&(it.wal, it.log_end))
    });
    for (at, wal) in wals() {
        let is_used = |it: &Candidate| it.wal == Some(at);
        if !found.iter().any(is_used) {
            let end = (wal.last.term, wal.last.index);
            found.push(Candidate::new(
                Method::Unusable,
                (at, Position::default()),
                Some((at, wal)),
                end,
                &sources[at],
            ));
        }
    }
    for (at, error) in failures {
        sources[at].fail(&error);
    }
    found.sort_by_key(|candidate| candidate.method);
    found
}

/// The last entry of `wal` that a replay from the index `start` applies. A target revision can stop it earlier.
fn last_entry(request: &Request, wal: &Wal, start: u64) -> Option<Position> {
    let mut last = wal.outline.reach(start);
    if let Target::Index(index) = request.target {
        last = last.min(index);
    }
    if request.committed_only {
        last = last.min(wal.outline.committed());
    }
    wal.scan.at(last.max(start))
}

/// The term and the index up to which `wal` continues the state of `base`, which is at `start`.
fn continuation(
    request: &Request,
    start: Position,
    base: &Source,
    wal: &Wal,
) -> Result<Option<(u64, u64)>, Error> {
    let Some(end) = last_entry(request, wal, start.index).filter(|_| start.index > 0) else {
        return Ok(None);
    };
    let mut unrevised = start;
    unrevised.revision = 0;
    let cluster_id = wal.scan.metadata.as_ref().map(|it| it.cluster_id);
    let is_proven = match (wal.scan.compare(unrevised), &base.database) {
        // It has no fingerprint yet, but a recovery's ID is random, so only one state ever began that cluster.
        _ if base.is_initial => cluster_id == base.cluster_id,
        (Overlap::EqualTo(_), _) => true,
        (Overlap::Different, _) if start.term > 0 => false,
        (_, None) => false,
        // A snapshot has no fingerprint, so the WAL has to explain its newest values.
        (_, Some(database)) => {
            let mut log = wal.log()?;
            log.confirm(start.index, start.term);
            let inputs = Inputs {
                log: &log,
                backup: Some(&database.stored),
                database: None,
                scratch: &request.scratch,
                allows_unproven: false,
            };
            match inputs.verify() {
                Ok(_) => true,
                Err(error @ (Error::Input(_) | Error::Storage(_))) => return Err(error),
                Err(_) => false,
            }
        }
    };
    Ok(is_proven.then_some((end.term, end.index)))
}

impl Candidate {
    fn new(
        method: Method,
        (base, start): (usize, Position),
        wal: Option<(usize, &Wal)>,
        end: (u64, u64),
        source: &Source,
    ) -> Self {
        let logged = wal.and_then(|(_, wal)| {
            let commit = wal.outline.committed().min(end.1);
            let is_better = commit > start.index || !start.has_fingerprint();
            wal.scan.at(commit.max(start.index)).filter(|_| is_better)
        });
        let entries = end.1.saturating_sub(start.index);
        Self {
            method,
            base,
            wal: wal.map(|(at, _)| at),
            log_end: end,
            committed: logged.unwrap_or(start),
            revisions: (
                start.revision,
                start.revision.saturating_add_unsigned(entries),
            ),
            doubt: source.doubt.clone(),
        }
    }

    /// Makes a database and its WAL end at `target`. Returns `false` if they cannot.
    fn rewind(&mut self, target: Target) -> bool {
        match target {
            Target::Index(index) => self.log_end.1 == index,
            Target::Revision(revision) => {
                let may_reach = (self.revisions.0..=self.revisions.1).contains(&revision);
                // Only the replay finds the index.
                (self.log_end, self.committed) = Default::default();
                (self.revisions, self.committed.revision) = ((revision, revision), revision);
                may_reach
            }
            _ => true,
        }
    }

    pub(super) fn sources(&self) -> impl Iterator<Item = usize> + use<> {
        let (base, wal) = (self.base, self.wal);
        [base].into_iter().chain(wal.filter(|wal| *wal != base))
    }

    pub(super) fn is_unserved(&self, sources: &[Source]) -> bool {
        sources[self.base].unserved.is_some()
    }

    pub(super) fn served(&self, sources: &[Source]) -> Served {
        match sources[self.base].unserved.as_ref().map(|it| it.provenance) {
            Some(it) => Served {
                cluster_id: it.source_cluster_id,
                end: it.source_end,
                revisions: (it.source_revision, it.source_revision),
            },
            None => Served {
                cluster_id: self.log_cluster_id(sources),
                end: self.log_end,
                revisions: self.revisions,
            },
        }
    }

    /// The cluster of its own log.
    pub(super) fn log_cluster_id(&self, sources: &[Source]) -> Option<u64> {
        let in_wal = self
            .wal_in(sources)
            .and_then(|wal| wal.scan.metadata.as_ref());
        in_wal
            .map(|wal| wal.cluster_id)
            .or(sources[self.base].cluster_id)
    }

    pub(super) fn wal_in<'a>(&self, sources: &'a [Source]) -> Option<&'a Wal> {
        sources[self.wal?].wal.as_ref()
    }

    /// Whether its log has the entry at `position`. `None` if nothing shows that.
    pub(super) fn includes(&self, position: Position, sources: &[Source]) -> Option<bool> {
        let [index, _, fingerprint] = position.to_words();
        if index > self.log_end.1 {
            return None;
        }
        let base = &sources[self.base];
        let applied = base
            .database
            .as_ref()
            .map(|it| it.position)
            .filter(|it| it.index == index);
        let logged = self.wal_in(sources).and_then(|wal| wal.scan.at(index));
        let own = applied
            .into_iter()
            .chain(logged)
            .find(|it| it.has_fingerprint());
        match own.filter(|_| position.has_fingerprint()) {
            Some(own) => Some(own.to_words()[2] == fingerprint),
            // A failed read proves nothing.
            None => (base.archive.as_ref()?.chain.borrow().includes(position)).ok()?,
        }
    }

    pub(super) fn relation(&self, other: &Self, sources: &[Source]) -> Relation {
        let differ = |[a, b]: [Option<u64>; 2]| a.zip(b).is_some_and(|(a, b)| a != b);
        let pair = [self, other];
        let logs = pair.map(|it| it.log_cluster_id(sources));
        let base = sources[other.base].database.as_ref();
        let has_its_base = self.base == other.base
            && base.is_some_and(|it| it.position.index == other.committed.index);
        if differ(pair.map(|it| it.served(sources).cluster_id)) {
            Relation::Differs
        } else if logs[0] != logs[1] && pair.iter().any(|it| it.is_unserved(sources)) {
            // A recovery has dropped the entries that could prove it. Its data may also be the operator's own choice,
            // which later data must not replace by itself.
            Relation::Unknown
        } else if self.log_end.1 < other.committed.index {
            Relation::Behind
        } else if self.wal.is_some() && self.wal == other.wal || has_its_base {
            Relation::Includes
        } else {
            match self.includes(other.committed, sources) {
                Some(true) => Relation::Includes,
                Some(false) => Relation::Differs,
                // A member's database has applied its own WAL, which corruption has since cut short.
                None if other.wal == Some(self.base) => Relation::Includes,
                None => Relation::Unknown,
            }
        }
    }

    pub(super) fn describe(&self, sources: &[Source]) -> String {
        let (base, (term, index)) = (&sources[self.base], self.served(sources).end);
        let data = match (self.method, self.wal) {
            (Method::Wal | Method::Unusable, _) => format!("the WAL of {}", base.name),
            (Method::Archive | Method::Database, Some(wal)) => {
                format!("{} with the WAL of {}", base.name, sources[wal].name)
            }
            _ => base.name.clone(),
        };
        match index {
            _ if self.is_unserved(sources) => format!(
                "{data} (term {term}, index {index} before its recovery, which has never served)"
            ),
            0 if matches!(self.method, Method::Archive | Method::Database) => {
                format!("{data} (revision {})", self.committed.revision)
            }
            _ => format!("{data} (term {term}, index {index})"),
        }
    }
}
