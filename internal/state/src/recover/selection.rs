//! Passes a survey to `choice`, and turns each stop into a reason with the flags that override it.
use varve_syntax::shell;

use super::candidate::{Candidate, Method};
use super::choice::{self, Facts, Relation, Stop};
use super::source::cluster_of;
use super::{Chosen, Survey, is_url};

impl Survey<'_> {
    /// Returns the reason for the operator if no data can be chosen.
    pub fn choose(&self) -> Result<Chosen<'_>, String> {
        self.check_sources()?;
        let (candidates, sources) = (&self.candidates, &self.sources);
        let facts: Vec<_> = candidates.iter().map(|it| self.facts(it)).collect();
        let relation = |a: usize, b: usize| candidates[a].relation(&candidates[b], sources);
        let chosen = choice::choose(&facts, relation, self.is_deliberate());
        let candidate = &candidates[chosen.map_err(|stop| self.explain(stop))?];
        let mut named = candidates.iter().filter(|_| !self.request.only.is_empty());
        match named.find(|it| self.is_left_out(it, candidate)) {
            Some(wal) => Err(self.explain_left_out(wal, candidate)),
            None => Ok(Chosen {
                survey: self,
                candidate,
            }),
        }
    }

    /// Whether `wal` is an unusable WAL beyond `chosen`, which the operator has named although `chosen` does not need its source.
    fn is_left_out(&self, wal: &Candidate, chosen: &Candidate) -> bool {
        if wal.method != Method::Unusable || chosen.sources().any(|at| at == wal.base) {
            false
        } else if self.sources[wal.base].is_wal_dir {
            wal.log_end > chosen.log_end
        } else {
            !self.request.is_rewind() && chosen.relation(wal, &self.sources) == Relation::Behind
        }
    }

    fn explain_left_out(&self, wal: &Candidate, chosen: &Candidate) -> String {
        format!(
            "nothing proves that {} continues {}. If it does, and has no gap, `varveutl restore --snapshot` applies it with \
             --allow-unproven, and --skip-hash-check for a data directory. To go without that WAL, {}",
            wal.describe(&self.sources),
            chosen.describe(&self.sources),
            self.advice(chosen.sources())
        )
    }

    /// Fails if the candidates may not cover all the data that the operator expects to be compared.
    fn check_sources(&self) -> Result<(), String> {
        let (request, sources) = (self.request, &self.sources);
        let allowed = || sources.iter().filter(|source| source.is_allowed);
        let archives = allowed().filter(|it| is_url(&it.name)).count();
        let is_mixed = archives > 0 && archives < allowed().count();
        if request.is_rewind() && (is_mixed || allowed().next().is_none())
            || request.wants_archive() && archives == 0
        {
            return Err("a rewind needs an archive as the only source. --to-revision and --to-index also take a snapshot with a WAL. To return to a snapshot, pass --use FILE".to_owned());
        }
        let unreadable = sources
            .iter()
            .filter(|it| it.is_allowed && it.is_unreadable);
        let names: Vec<_> = unreadable.map(|it| it.name.as_str()).collect();
        if !names.is_empty() {
            let alternative = match self.readable_sources().next() {
                Some(_) => format!(
                    ". To go without that data, {}",
                    self.advice(self.readable_sources())
                ),
                None if request.is_rewind() => String::new(),
                None => format!(", or {} --use SOURCE for another source", self.pass()),
            };
            return Err(format!(
                "failed to read {}, which may have the latest writes. Fix the cause{alternative}",
                names.join(" and ")
            ));
        }
        let lacks_wal = |it: &&Candidate| it.wal.is_none() && sources[it.base].lacks_wal;
        match self.candidates.iter().find(lacks_wal) {
            Some(candidate) if !self.is_deliberate() => Err(format!(
                "{} has a database, but no WAL, which would have the latest writes. If a volume is not mounted, mount it. If the WAL is \
                 elsewhere, add its directory as an argument. To go without it, {}",
                sources[candidate.base].name,
                self.advice(self.readable_sources())
            )),
            _ => Ok(()),
        }
    }

    /// The allowed sources that can supply data.
    fn readable_sources(&self) -> impl Iterator<Item = usize> {
        (0..self.sources.len()).filter(|&at| {
            let (source, is_stray) = (&self.sources[at], self.stray_wals().any(|it| it.base == at));
            source.is_allowed && !source.is_unreadable && !source.is_empty() && !is_stray
        })
    }

    fn facts(&self, candidate: &Candidate) -> Facts {
        let served = candidate.served(&self.sources);
        Facts {
            end: served.end,
            revisions: served.revisions,
            is_usable: candidate.method != Method::Unusable,
            is_superseded: self.is_superseded(candidate.log_cluster_id(&self.sources)),
            is_abandoned: self.is_superseded(served.cluster_id),
            is_unserved: candidate.is_unserved(&self.sources),
            is_doubtful: candidate.doubt.is_some(),
        }
    }

    fn explain(&self, stop: Stop) -> String {
        let name = |at: usize| self.candidates[at].describe(&self.sources);
        let advice = |at: usize| self.advice(self.candidates[at].sources());
        match stop {
            Stop::NoData if self.request.is_rewind() && self.sources.iter().any(|it| it.is_allowed && it.database.is_some()) => {
                "no source can reach the target. It needs a snapshot from before the target, and a WAL that provably continues \
                 the snapshot up to it. With --use, name both"
                    .to_owned()
            }
            Stop::NoData => format!(
                "no source has usable data. If a volume is not mounted, mount it. Otherwise, run this command on a member that has data, \
                 or add a snapshot, a copy of a data directory or an archive URL {}. `varveutl salvage` creates a snapshot \
                 from a corrupt database",
                if self.request.only.is_empty() {
                    "as an argument"
                } else {
                    "with --use"
                }
            ),
            Stop::Superseded(at) => format!(
                "a later recovery or restore has abandoned the history of {}. To return to it, {}",
                name(at),
                advice(at)
            ),
            Stop::Doubtful(at) => format!(
                "the latest data is {}, but {}. To accept it, {}",
                name(at),
                self.candidates[at].doubt.as_deref().unwrap_or_default(),
                advice(at)
            ),
            Stop::Conflict(best, other, Relation::Behind)
                if self.candidates[other].method == Method::Unusable =>
            {
                self.explain_left_out(&self.candidates[other], &self.candidates[best])
            }
            // A database of etcd 3.4 has no term, so it ranks last although it may be ahead.
            Stop::Conflict(best, other, Relation::Behind)
                if self.candidates[other].log_end.0 == 0 =>
            {
                self.explain(Stop::Conflict(other, best, Relation::Unknown))
            }
            Stop::Conflict(best, other, relation) => {
                let (a, b) = (name(best), name(other));
                let conflict = match relation {
                    Relation::Unknown => format!("nothing proves that {a} includes {b}"),
                    _ => format!("{a} and {b} belong to different histories"),
                };
                // An option that allows all sources of the latest candidate would stop here again.
                let (latest, rival) = (&self.candidates[best], &self.candidates[other]);
                let is_option = rival.method != Method::Unusable
                    && latest
                        .sources()
                        .any(|at| rival.sources().all(|it| it != at));
                let alternative = if is_option {
                    format!(", or else {}", self.use_flags(rival.sources()))
                } else {
                    String::new()
                };
                format!("{conflict}. To choose, {}{alternative}", advice(best))
            }
        }
    }

    /// `--use` flags add up, so any earlier ones would lead to the same stop.
    fn pass(&self) -> &'static str {
        if self.request.only.is_empty() {
            "pass"
        } else {
            "remove your --use flags and pass"
        }
    }

    fn advice(&self, sources: impl Iterator<Item = usize>) -> String {
        format!("{} {}", self.pass(), self.use_flags(sources))
    }

    fn use_flags(&self, sources: impl Iterator<Item = usize>) -> String {
        let names = sources.map(|at| shell::word(self.sources[at].name.as_bytes()));
        shell::flags(names.map(|name| ("use", Some(name))))
    }

    /// The WAL directories that continue no database.
    fn stray_wals(&self) -> impl Iterator<Item = &Candidate> {
        let is_stray =
            |it: &&Candidate| it.method == Method::Unusable && self.sources[it.base].is_wal_dir;
        self.candidates.iter().filter(is_stray)
    }

    /// Whether an archive shows that a restore has replaced the cluster.
    fn is_superseded(&self, cluster_id: Option<u64>) -> bool {
        let histories = self.sources.iter().flat_map(|it| &it.histories);
        let mut own = histories
            .filter(|it| cluster_of(it) == cluster_id)
            .peekable();
        cluster_id.is_some() && own.peek().is_some() && own.all(|it| it.superseded_by.is_some())
    }
}
