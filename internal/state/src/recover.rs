//! Creates a new cluster from the best data that a disaster has left (`docs/adr/0028-one-recovery-command.md`).
//!
//! 1. [`Survey::read`] examines each [`Source`], and combines databases with the WALs that provably continue them.
//! 2. [`Survey::choose`] picks one of those candidates with the pure function in `choice`.
//! 3. [`Chosen::build`] creates a member from it, which a [`Swap`] puts in the place of the old one.
//!
//! A [`restore`] takes the same steps with the one source that the operator has chosen.
//!
//! The source decides the data, and nothing else. No source is written to.
mod build;
mod candidate;
mod choice;
mod gather;
mod membership;
mod provenance;
mod revision;
mod selection;
mod source;
mod swap;

use varve_archive::{Keys, Position, Repository, Target};
use varve_machine::{EngineKind, StartError};
use varve_raftnode::membership::Cluster;
use varve_vfs::DynFs;

pub use self::build::{BuildError, Built, ClusterId, NewCluster};
pub use self::candidate::Served;
use self::candidate::{Candidate, Method};
use self::choice::Relation;
pub use self::provenance::Provenance;
pub use self::revision::Bump;
pub use self::source::{ArchiveChecks, Source};
pub use self::swap::{Record, Swap};
use crate::layout::DataDir;
use crate::new_cluster::MemberPlace;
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
    /// Stands in for the object store behind every URL, in a simulation.
    pub store: Option<Repository>,
    /// Further paths and archive URLs.
    pub sources: Vec<String>,
    /// If any are given, only these sources supply data. The others still count for the revision.
    pub only: Vec<String>,
    /// A time needs an archive. A revision or an index can also be reached from a snapshot, with a WAL.
    pub target: Target,
    pub timeline: Option<String>,
    /// Leaves out a WAL's entries that are not known to be committed.
    pub committed_only: bool,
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

/// The data that a recovery uses.
#[derive(Clone, Copy, Debug)]
pub struct Chosen<'a> {
    survey: &'a Survey<'a>,
    candidate: &'a Candidate,
}

impl Request {
    /// Asks for the latest data in the member's own directories.
    pub fn new(fs: DynFs, dir: DataDir) -> Self {
        Self {
            scratch: Scratch::new(fs.clone(), &std::env::temp_dir()),
            fs,
            dir,
            archive: None,
            keys: None,
            store: None,
            sources: Vec::new(),
            only: Vec::new(),
            target: Target::Latest,
            timeline: None,
            committed_only: false,
        }
    }

    fn is_rewind(&self) -> bool {
        self.target != Target::Latest || self.timeline.is_some()
    }

    fn wants_archive(&self) -> bool {
        matches!(self.target, Target::Time(_)) || self.timeline.is_some()
    }
}

/// Creates a member in `place` from [`Source::snapshot`] or [`Source::archive`]. A failure leaves no member behind.
pub fn restore(
    fs: &DynFs,
    mut source: Source,
    place: &MemberPlace,
    new: &NewCluster,
    progress: &mut dyn FnMut(u64),
) -> Result<Built, BuildError> {
    let request = Request {
        only: vec![source.name.clone()],
        ..Request::new(fs.clone(), DataDir::new(&place.data_dir, None))
    };
    source.is_allowed = true;
    let survey = Survey::of(&request, vec![Source::replaced_by(fs, place), source]);
    let chosen = survey.choose().map_err(StartError::Other)?;
    let mut built = chosen.build(place, new, progress)?;
    if new.bump != Bump::Off {
        (built.data.warnings).extend_from_slice(&survey.sources[0].warnings);
    }
    Ok(built)
}

pub fn is_url(source: &str) -> bool {
    source.contains("://")
}

impl<'a> Survey<'a> {
    /// Reads every source completely, except for an archive's base snapshot.
    pub fn read(request: &'a Request) -> Self {
        Self::of(request, gather::sources(request))
    }

    fn of(request: &'a Request, mut sources: Vec<Source>) -> Self {
        let candidates = candidate::form(request, &mut sources);
        Self {
            request,
            sources,
            candidates,
        }
    }

    /// Whether the operator has chosen the data, so that later writes elsewhere are no reason to stop.
    pub fn is_deliberate(&self) -> bool {
        !self.request.only.is_empty() || self.request.is_rewind()
    }

    fn own(&self) -> impl Iterator<Item = &Source> {
        self.sources.iter().filter(|it| it.is_own)
    }

    /// The membership of the last cluster in which this member has served.
    pub fn own_members(&self) -> Option<&Cluster> {
        self.own().find_map(|it| match &it.unserved {
            Some(recovery) => recovery.replaced_members.as_ref(),
            None => it.members(),
        })
    }

    /// The [`Provenance::restore_id`] of the member's own directory.
    pub fn own_restore_id(&self) -> Option<u64> {
        let cluster_id = self.sources[0].cluster_id?;
        Provenance::read(&self.request.fs, &self.request.dir, cluster_id)?.restore_id
    }

    /// Whether the member's own directory has data of a cluster that has had a leader.
    pub fn has_own_served(&self) -> bool {
        !self.sources[0].is_empty() && self.sources[0].unserved.is_none()
    }

    /// The engine of the member's own data, including any that `--follow` has moved aside.
    pub fn own_engine(&self) -> Option<EngineKind> {
        self.own().find_map(|it| it.engine)
    }

    /// Where the member's own data ends, including any that `--follow` has moved aside.
    pub fn own_end(&self) -> Served {
        let served = || self.own().filter(|it| it.unserved.is_none());
        let highest = served().map(Source::highest_revision).fold(0, i64::max);
        if let Some(recovery) = self.own().find_map(|it| it.unserved.as_ref()) {
            let revision = recovery.served_revision;
            return Served {
                cluster_id: recovery.provenance.source_cluster_id,
                end: recovery.provenance.source_end,
                revisions: (revision, highest.max(revision)),
            };
        }
        let ends = served()
            .flat_map(Source::ends)
            .map(|it| (it.term, it.index));
        let revisions = served().filter_map(|it| Some(it.database.as_ref()?.position.revision));
        let mut used = served().filter(|it| !it.is_empty());
        Served {
            cluster_id: used.find_map(|it| it.cluster_id),
            end: ends.max().unwrap_or_default(),
            revisions: (revisions.max().unwrap_or(0), highest),
        }
    }

    /// No source has a higher revision. Each entry creates at most one.
    pub fn highest_revision(&self) -> i64 {
        let own = self.sources.iter().map(Source::highest_revision);
        let combined = self.candidates.iter().map(|it| it.revisions.1);
        own.chain(combined).fold(1, i64::max)
    }
}

impl Chosen<'_> {
    pub fn describe(&self) -> String {
        self.candidate.describe(&self.survey.sources)
    }

    pub fn served(&self) -> Served {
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

    /// Whether the data is proven to be from another log than the committed `position`.
    pub fn contradicts(&self, position: Position) -> bool {
        let (candidate, sources) = (self.candidate, &self.survey.sources);
        !candidate.is_unserved(sources) && candidate.includes(position, sources) == Some(false)
    }

    /// The member's own engine, or else that of the data directory that it is recovered from.
    pub fn engine(&self) -> Option<EngineKind> {
        let mut used = self.candidate.sources();
        (self.survey.own_engine()).or_else(|| used.find_map(|at| self.survey.sources[at].engine))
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
            notes.extend(source.blind_spots());
            if source.damage.is_some() {
                continue;
            }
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
            if source.wal.is_some() || !own.any(is_covered) {
                notes.push(format!(
                    "{} may have writes that the result lacks.",
                    source.name
                ));
            }
        }
        // `--use` accepts a doubt, but the operator may have passed it for another reason.
        let of_member =
            (self.base().warnings.iter()).filter(|_| candidate.method == Method::Member);
        let warnings = candidate.doubt.iter().chain(of_member);
        notes.extend(warnings.map(|warning| format!("Warning: {warning}.")));
        if matches!(candidate.method, Method::Database | Method::Archive)
            && self.base().loses_v2_keys
        {
            notes.push("Keys of the v2 API, if there were any, are lost.".to_owned());
        }
        notes
    }
}
