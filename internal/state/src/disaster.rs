//! Creates a new cluster from the best data that a disaster has left (`docs/adr/0028-one-recovery-command.md`).
//!
//! 1. [`Survey::read`] examines each [`Source`], and combines databases with the WALs that provably continue them.
//! 2. [`Survey::choose`] picks one of those candidates with the pure function in `choice`.
//! 3. [`Chosen::build`] creates a member from it, which a [`Swap`] puts in the place of the old one.
//!
//! The source decides the data, and nothing else. No source is written to.
mod build;
mod candidate;
mod choice;
mod provenance;
mod source;
mod swap;

use std::path::Path;

use varve_archive::{Keys, Position, Target};
use varve_raftnode::membership::Cluster;
use varve_vfs::{DynFs, parent_dir};

pub use self::build::{Built, NewCluster, Revision};
use self::candidate::{Candidate, Method, Served};
use self::choice::{Facts, Relation, Stop};
pub use self::provenance::Provenance;
pub use self::source::Source;
pub use self::swap::{Record, Swap};
use crate::directory::advice::absolute;
use crate::directory::shell;
use crate::evidence::{FIRST_TERM, Journal};
use crate::layout::DataDir;
use crate::replay::Scratch;

/// What the operator has asked for.
#[derive(Debug)]
pub struct Request {
    pub fs: DynFs,
    /// The member's directories.
    pub dir: DataDir,
    /// The URL of its archive.
    pub archive: Option<String>,
    pub keys: Option<Keys>,
    /// Further paths and archive URLs.
    pub sources: Vec<String>,
    /// If any are given, only these sources supply data. The others still count for the revision.
    pub only: Vec<String>,
    /// Another target than the latest state needs an archive.
    pub target: Target,
    pub timeline: Option<String>,
    pub scratch: Scratch,
}

/// Everything that the sources hold. Their databases stay locked until it is dropped.
#[derive(Debug)]
pub struct Survey<'a> {
    request: &'a Request,
    /// The member's own directory comes first.
    pub sources: Vec<Source>,
    candidates: Vec<Candidate>,
}

#[derive(Clone, Copy, Debug)]
pub struct OwnEnd {
    pub cluster_id: Option<u64>,
    /// The term and the index.
    pub entry: (u64, u64),
    /// The last one that clients can have seen in the database, which may be behind the WAL.
    pub revision: i64,
}

/// The data that a recovery uses.
#[derive(Clone, Copy, Debug)]
pub struct Chosen<'a> {
    survey: &'a Survey<'a>,
    candidate: &'a Candidate,
}

impl Request {
    /// Whether the operator has chosen the data, so that later writes elsewhere are no reason to stop.
    pub fn is_deliberate(&self) -> bool {
        !self.only.is_empty() || self.wants_archive()
    }

    fn wants_archive(&self) -> bool {
        self.target != Target::Latest || self.timeline.is_some()
    }
}

pub fn is_url(source: &str) -> bool {
    source.contains("://")
}

/// Whether two names lead to one source.
fn is_same(a: &str, b: &str) -> bool {
    let resolve = |name: &str| {
        let path = Path::new(name.strip_prefix("file://").unwrap_or(name));
        path.canonicalize().unwrap_or_else(|_| absolute(path))
    };
    resolve(a) == resolve(b)
}

/// If the member in `dir` is a follower that has not joined its cluster yet, the directories with its old files that still
/// exist. A separate WAL directory has its own, and may be any of `wals`.
fn moved_files(fs: &DynFs, dir: &DataDir, wals: &[&Path]) -> Vec<String> {
    // The member's source reports an unreadable journal.
    let Some(name) = Journal::read(fs, dir).ok().and_then(|it| it.moved_to) else {
        return Vec::new();
    };
    let parents = [&*dir.root].into_iter().chain(wals.iter().copied());
    (parents.map(|parent| parent.join(&name)))
        .filter(|path| fs.exists(path).unwrap_or(true))
        .map(|path| path.display().to_string())
        .collect()
}

/// Whether any source has an entry from a leader of the cluster that the recovery in `source` created.
fn has_served(source: &Source, sources: &[Source]) -> bool {
    source.unserved.as_ref().is_some_and(|recovery| {
        let is_of_cluster = |it: &&Source| it.is_of(recovery.provenance.cluster_id) == Some(true);
        let related = sources.iter().filter(is_of_cluster).chain([source]);
        related
            .flat_map(Source::ends)
            .any(|it| it.term > FIRST_TERM)
    })
}

impl<'a> Survey<'a> {
    /// Reads every source completely, except for an archive's base snapshot.
    pub fn read(request: &'a Request) -> Self {
        let mut sources = vec![Source::of_member(request)];
        let is_own_wal = |name: &str| is_same(&request.dir.wal.to_string_lossy(), name);
        let add = |sources: &mut Vec<Source>, name: &String| {
            if !is_own_wal(name) && !sources.iter().any(|known| is_same(&known.name, name)) {
                sources.push(Source::named(request, name));
            }
        };
        let named = request.archive.iter().chain(&request.sources);
        for name in named.chain(&request.only) {
            add(&mut sources, name);
        }
        let mut moved = moved_files(&request.fs, &request.dir, &[&request.dir.wal]);
        moved.retain(|_| sources[0].database.is_none());
        // A copy of a member yields the same sources as the member.
        let without_database = sources[1..]
            .iter()
            .filter(|it| it.database.is_none() && !is_url(&it.name));
        let copies: Vec<_> = without_database.map(|it| Path::new(&it.name)).collect();
        let of_copy = |root: &&Path| moved_files(&request.fs, &DataDir::new(root, None), &copies);
        let copied: Vec<_> = copies.iter().flat_map(of_copy).collect();
        for name in moved.iter().chain(&copied) {
            add(&mut sources, name);
        }
        // Naming a follower's directory names the files that were moved within it.
        let is_moved_from = |name: &str, parent: &str| {
            let is_moved = moved.iter().chain(&copied).any(|it| is_same(it, name));
            is_moved && is_same(&parent_dir(name.as_ref()).to_string_lossy(), parent)
        };
        for (at, source) in sources.iter_mut().enumerate() {
            if source.is_unrecognized && copied.iter().any(|it| is_moved_from(it, &source.name)) {
                *source = Source::empty(source.name.clone());
            }
            source.is_own = at == 0 || moved.iter().any(|name| is_same(&source.name, name));
            let is_named = |name: &String| {
                is_same(&source.name, name)
                    || is_moved_from(&source.name, name)
                    || at == 0 && is_own_wal(name)
            };
            source.is_allowed = if request.only.is_empty() {
                !request.wants_archive() || is_url(&source.name)
            } else {
                request.only.iter().any(is_named)
            };
        }
        for at in 0..sources.len() {
            if has_served(&sources[at], &sources) {
                sources[at].unserved = None;
            }
        }
        let candidates = candidate::form(request, &mut sources);
        Self {
            request,
            sources,
            candidates,
        }
    }

    pub fn is_deliberate(&self) -> bool {
        self.request.is_deliberate()
    }

    /// The membership of the last cluster in which this member has served.
    pub fn own_members(&self) -> Option<&Cluster> {
        let mut own = self.sources.iter().filter(|it| it.is_own);
        own.find_map(|it| match &it.unserved {
            Some(recovery) => recovery.replaced_members.as_ref(),
            None => it.members(),
        })
    }

    /// Where the member's own data ends, including any that `--follow` has moved aside.
    pub fn own_end(&self) -> OwnEnd {
        let own = || self.sources.iter().filter(|it| it.is_own);
        if let Some(recovery) = own().find_map(|it| it.unserved.as_ref()) {
            return OwnEnd {
                cluster_id: recovery.provenance.source_cluster_id,
                entry: recovery.provenance.source_end,
                revision: recovery.served_revision,
            };
        }
        let ends = own().flat_map(Source::ends).map(|it| (it.term, it.index));
        let revisions = own().filter_map(|it| Some(it.database.as_ref()?.position.revision));
        OwnEnd {
            cluster_id: own()
                .filter(|it| !it.is_empty())
                .find_map(|it| it.cluster_id),
            entry: ends.max().unwrap_or_default(),
            revision: revisions.max().unwrap_or(0),
        }
    }

    /// Returns the reason for the operator if no data can be chosen.
    pub fn choose(&self) -> Result<Chosen<'_>, String> {
        let (request, sources) = (self.request, &self.sources[..]);
        let mut allowed = sources.iter().filter(|source| source.is_allowed).peekable();
        if request.wants_archive()
            && (allowed.peek().is_none() || allowed.any(|it| !is_url(&it.name)))
        {
            return Err("--to-time, --to-revision and --timeline need an archive as the only source. To return to a snapshot, pass --use FILE".to_owned());
        }
        if let Some(source) = sources.iter().find(|it| it.is_allowed && it.is_unreadable) {
            return Err(format!(
                "failed to read {}, which may have the latest writes. Fix the cause, or go without it: pass --use SOURCE for each of the others",
                source.name
            ));
        }
        let lacks_wal = |it: &&Candidate| it.wal.is_none() && sources[it.base].lacks_wal;
        if let Some(candidate) = self
            .candidates
            .iter()
            .find(lacks_wal)
            .filter(|_| !request.is_deliberate())
        {
            let is_stray = |at| self.stray_wals().any(|it| it.base == at);
            let used = (sources.iter().enumerate())
                .filter_map(|(at, it)| (!it.is_empty() && !is_stray(at)).then_some(it));
            return Err(format!(
                "{} has a database, but no WAL, which would have the latest writes. If a volume is not mounted, mount it. If the WAL is \
                 elsewhere, add its directory as an argument. To go without it, pass {}",
                sources[candidate.base].name,
                shell::flags(used.map(|source| ("use", Some(shell::word(source.name.as_bytes())))))
            ));
        }
        let facts = self.candidates.iter().map(|candidate| Facts {
            end: self.rank(candidate),
            is_usable: candidate.method != Method::Unusable,
            is_superseded: self.is_superseded(candidate.log_cluster_id(sources)),
            is_doubtful: candidate.doubt.is_some(),
        });
        let facts: Vec<_> = facts.collect();
        let relation =
            |a: usize, b: usize| self.candidates[a].relation(&self.candidates[b], sources);
        let name = |at: usize| self.candidates[at].describe(sources);
        let option = |at: usize| {
            let names = self.candidates[at]
                .sources()
                .map(|at| sources[at].name.as_bytes());
            shell::flags(names.map(|name| ("use", Some(shell::word(name)))))
        };
        match choice::choose(&facts, relation, request.is_deliberate()) {
            Ok(at) => {
                let candidate = &self.candidates[at];
                let mut named = self.stray_wals().filter(|_| !request.only.is_empty());
                match named.find(|it| it.log_end > candidate.log_end) {
                    Some(wal) => Err(format!(
                        "nothing proves that {} continues {}. To go without that WAL, pass {}",
                        wal.describe(sources),
                        name(at),
                        option(at)
                    )),
                    None => Ok(Chosen {
                        survey: self,
                        candidate,
                    }),
                }
            }
            Err(Stop::NoData) => Err(
                "no source has usable data. If a volume is not mounted, mount it. Otherwise, run this command on a member that has data, \
                 or add a snapshot, a copy of a data directory or an archive URL as an argument. `varveutl salvage` creates a snapshot \
                 from a corrupt database"
                    .to_owned(),
            ),
            Err(Stop::Superseded(at)) => Err(format!(
                "a later recovery or restore has abandoned the history of {}. To return to it, pass {}",
                name(at),
                option(at)
            )),
            Err(Stop::Doubtful(at)) => Err(format!(
                "the latest data is {}, but {}. To accept it, pass {}",
                name(at),
                self.candidates[at].doubt.as_deref().unwrap_or_default(),
                option(at)
            )),
            Err(Stop::Conflict(best, other, relation)) => {
                // A database of etcd 3.4 has no term, so it ranks last although it may be ahead.
                let (best, other, relation) = match (relation, self.candidates[other].log_end) {
                    (Relation::Behind, (0, _)) => (other, best, Relation::Unknown),
                    _ => (best, other, relation),
                };
                let (a, b) = (name(best), name(other));
                let conflict = match relation {
                    Relation::Unknown => format!("nothing proves that {a} includes {b}"),
                    _ => format!("{a} and {b} belong to different histories"),
                };
                // An option that allows all sources of the latest candidate would stop here again.
                let [latest, rival] = [best, other].map(|at| self.candidates[at].sources().collect::<Vec<_>>());
                let is_option = facts[other].is_usable && latest.iter().any(|at| !rival.contains(at));
                let alternative = if is_option {
                    format!(", or else {}", option(other))
                } else {
                    String::new()
                };
                Err(format!("{conflict}. To choose, pass {}{alternative}", option(best)))
            }
        }
    }

    /// The term and the index by which a candidate ranks. They order only one history, so a candidate that is known to be
    /// earlier by other means ranks last. It still has to be included in the winner, or the operator chooses.
    fn rank(&self, candidate: &Candidate) -> (u64, u64) {
        let (sources, served) = (&self.sources, candidate.served(&self.sources));
        let is_abandoned = |it: &Candidate| self.is_superseded(it.served(sources).cluster_id);
        let is_later = |other: &Candidate| {
            other.doubt.is_none()
                && !is_abandoned(other)
                && served.is_before(&other.served(sources))
        };
        if is_abandoned(candidate) && candidate.is_unserved(sources)
            || self.candidates.iter().any(is_later)
        {
            (0, 0)
        } else {
            served.end
        }
    }

    /// The WAL directories that continue no database.
    fn stray_wals(&self) -> impl Iterator<Item = &Candidate> {
        let is_stray =
            |it: &&Candidate| it.method == Method::Unusable && self.sources[it.base].is_wal_dir;
        self.candidates.iter().filter(is_stray)
    }

    /// Whether an archive shows that a restore has replaced the cluster.
    fn is_superseded(&self, cluster_id: Option<u64>) -> bool {
        let archives = || self.sources.iter().filter_map(|it| it.histories.as_ref());
        cluster_id.is_some_and(|id| {
            archives().any(|it| it.superseded.contains(&id))
                && !archives().any(|it| it.current.contains(&id))
        })
    }

    /// No source has a higher revision. Each entry creates at most one.
    pub fn highest_revision(&self) -> i64 {
        let own = self.sources.iter().map(Source::highest_revision);
        let combined = self.candidates.iter().map(|it| it.highest_revision);
        own.chain(combined).fold(1, i64::max)
    }
}

impl Chosen<'_> {
    pub fn describe(&self) -> String {
        self.candidate.describe(&self.survey.sources)
    }

    fn served(&self) -> Served {
        self.candidate.served(&self.survey.sources)
    }

    /// The term and the index at which the data ends in the log of a cluster, or `None` if it is from another one.
    /// A snapshot may be from before a recovery, which resets both, so it covers nothing of any log.
    pub fn end_in(&self, cluster_id: Option<u64>) -> Option<(u64, u64)> {
        let (served, candidate) = (self.served(), self.candidate);
        if cluster_id.is_some() && cluster_id == candidate.log_cluster_id(&self.survey.sources) {
            return Some(candidate.log_end);
        }
        match served.cluster_id {
            Some(own) => cluster_id.is_none_or(|id| id == own).then_some(served.end),
            None => Some((0, 0)),
        }
    }

    /// The last entry that is known to be committed.
    pub fn committed(&self) -> Position {
        self.candidate.committed
    }

    /// The last cluster that served the data.
    pub fn cluster_id(&self) -> Option<u64> {
        self.served().cluster_id
    }

    /// Whether the data is proven to be from another log than the committed `position`.
    pub fn contradicts(&self, position: Position) -> bool {
        let (candidate, sources) = (self.candidate, &self.survey.sources);
        !candidate.is_unserved(sources) && candidate.includes(position, sources) == Some(false)
    }

    /// The old cluster's members, unless only an archive has them.
    pub fn members(&self) -> Option<&Cluster> {
        self.base().members()
    }

    /// The bounds of the last revision that it has served.
    pub fn revisions(&self) -> (i64, i64) {
        let served = self.served();
        (served.min_revision, served.max_revision)
    }

    /// The approximate size of the data.
    pub fn bytes(&self) -> u64 {
        self.base().bytes
    }

    fn base(&self) -> &Source {
        &self.survey.sources[self.candidate.base]
    }

    /// What the operator gives up or should know, apart from the writes that no source has.
    pub fn notes(&self) -> Vec<String> {
        let (candidate, sources) = (self.candidate, &self.survey.sources[..]);
        let (committed, (_, end)) = (candidate.committed.index, candidate.log_end);
        let mut notes = Vec::new();
        if end > committed {
            notes.push(format!(
                "The entries after index {committed} are not known to be committed. They are kept, because clients may have seen them."
            ));
        }
        for (at, source) in sources.iter().enumerate() {
            // The entries of a member that has never run have no fingerprints.
            let is_whole = candidate.method == Method::Member && at == candidate.base
                || candidate.wal == Some(at) && source.is_wal_dir;
            let is_included = |last: Position| {
                is_whole && last.index <= end || candidate.includes(last, sources) == Some(true)
            };
            let mut ends = source.ends().peekable();
            if ends.peek().is_none() || ends.all(is_included) {
                continue;
            }
            let mut own = self
                .survey
                .candidates
                .iter()
                .filter(|it| it.sources().any(|used| used == at));
            let is_covered =
                |other: &Candidate| candidate.relation(other, sources) == Relation::Includes;
            if source.has_wal() || !own.any(is_covered) {
                notes.push(format!(
                    "{} may have writes that the result lacks.",
                    source.name
                ));
            }
        }
        if candidate.method == Method::Member {
            notes.extend(
                self.base()
                    .warnings
                    .iter()
                    .map(|warning| format!("Warning: {warning}.")),
            );
        }
        if matches!(candidate.method, Method::Database | Method::Archive)
            && self.base().loses_v2_keys
        {
            notes.push("Keys of the v2 API, if there were any, are lost.".to_owned());
        }
        notes
    }
}
