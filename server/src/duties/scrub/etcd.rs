//! A serving learner compares its keys with those of the etcd voters. If a quorum agrees on other keys, it is fenced.
//!
//! etcd applies no writes while it scans its database for a hash (`hashByRev` holds the backend's read lock). Members are
//! therefore asked one at a time, within a time budget, and the hashes that compactions leave replace scans if possible.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use varve_mvcc::store::HashKv;
use varve_raftnode::membership::Member;

use super::results::{Method, Outcome, Results};
use super::verdict::{self, Ballot};
use crate::duties::comparison::{etcd_url, hash, other_voters};
use crate::duties::corruption::{HashAnswer, ask, peer_hash};
use crate::member::core::Core;

/// The compared revision is this old, so that the voters have applied it.
const TICK: Duration = Duration::from_secs(2);
/// A scan is followed by a pause of this many times its duration, within the limits below.
const PAUSE_FACTOR: u32 = 1000;
const MIN_PAUSE: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_hours(4);
/// Replaces `PAUSE_FACTOR` for the one scan that confirms a mismatch.
const CONFIRM_FACTOR: u32 = 10;
/// The time for reading the database is added to this.
const SCAN_TIMEOUT: Duration = Duration::from_mins(1);
/// How often a result of the same kind is logged again.
const LOG_INTERVAL: Duration = Duration::from_mins(5);

/// An error is the reason why the hashes could not be compared.
type Compared = Result<Outcome, String>;

/// The schedule for one voter.
#[derive(Default)]
struct Voter {
    /// The end of the last scan, or of a comparison that replaced one.
    paused_at: Option<Instant>,
    /// Includes this member's scan, which precedes even a request that the voter rejects.
    scan_time: Duration,
    /// Whether the next scan follows a first mismatch.
    is_confirming: bool,
    differs: bool,
    /// Whether the last attempt compared the hashes.
    has_result: bool,
    /// The last compaction whose hash was requested.
    compaction: i64,
    /// When a result was last logged, and whether it was a match.
    logged: Option<(Instant, bool)>,
}

pub(super) async fn run(core: &Arc<Core>, results: &Results<'_>) {
    let mut voters = BTreeMap::<u64, Voter>::new();
    while core.is_passive_learner() {
        let revision = core.store().revision();
        sleep(TICK).await;
        let members = other_voters(core, None);
        voters.retain(|id, _| members.iter().any(|member| member.id == *id));
        let mut has_news = false;
        for member in &members {
            let voter = voters.entry(member.id).or_default();
            let before = voter.paused_at;
            voter.visit(core, member, revision, results).await;
            results.publish();
            has_news |= voter.has_result && voter.paused_at != before;
        }
        // A vote costs each voter a scan, so it is held only if it can change the fence.
        let is_outnumbered = results.differing().len() >= verdict::majority(members.len());
        if has_news && is_outnumbered != core.fence().is_set() {
            vote(core, &members, revision).await;
        }
    }
    for id in voters.into_keys() {
        results.record(id, Method::HashKv, None);
    }
    results.publish();
}

/// The closest revision that can be hashed.
fn uncompacted(core: &Core, revision: i64) -> i64 {
    let store = core.store();
    revision
        .max(store.compact_revision() + 1)
        .min(store.revision())
}

/// Asks all voters for their hash of one revision, which shows whether they agree with each other.
async fn vote(core: &Arc<Core>, members: &[Member], revision: i64) {
    // The keys say nothing about a difference in the users.
    if core.fence().verdict().is_some_and(|it| it.auth_differs) {
        return;
    }
    let Ok(own) = hash(core, uncompacted(core, revision)).await else {
        return;
    };
    let mut ballots = Vec::new();
    for member in members {
        let scan = SCAN_TIMEOUT + core.scan_allowance();
        if let Ok(theirs) = peer_hash(core, member, own.hash_revision, scan).await
            && theirs.compact_revision == own.compact_revision
        {
            ballots.push(Ballot {
                voter: member.id,
                hash: theirs.hash,
                is_copy: false,
            });
        }
    }
    verdict::decide(core, own.hash, ballots, |_| false);
}

impl Voter {
    fn pause(&self) -> Duration {
        if self.is_confirming {
            return self.scan_time * CONFIRM_FACTOR;
        }
        (self.scan_time * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)
    }

    async fn visit(
        &mut self,
        core: &Arc<Core>,
        member: &Member,
        revision: i64,
        results: &Results<'_>,
    ) {
        // The last but one compaction never causes a scan: etcd either has its hash, or reports it as compacted.
        let cached = core.store().compaction_hashes().into_iter().nth_back(1);
        let cached = cached.filter(|own| own.hash_revision > self.compaction && !self.differs);
        let is_due = self.paused_at.is_none_or(|at| at.elapsed() >= self.pause());
        if !is_due && cached.is_none() {
            return;
        }
        self.compaction = cached.map_or(self.compaction, |own| own.hash_revision);
        let url = match etcd_url(core, member).await {
            Ok(Some(url)) => url,
            other => {
                if is_due {
                    (self.paused_at, self.scan_time, self.is_confirming) =
                        (Some(Instant::now()), Duration::ZERO, false);
                }
                self.has_result = false;
                return match other {
                    Err(error) => self.report(member.id, &Err(error.to_string()), results),
                    Ok(_) => results.record(member.id, Method::HashKv, None),
                };
            }
        };
        let compared = if let Some(own) = cached
            && let Ok(outcome) = compare(core, url, own).await
        {
            Ok(outcome)
        } else if is_due {
            self.scan(core, url, revision).await
        } else {
            return;
        };
        self.paused_at = Some(Instant::now());
        self.has_result = compared.is_ok();
        self.report(member.id, &compared, results);
    }

    async fn scan(&mut self, core: &Arc<Core>, url: &str, revision: i64) -> Compared {
        self.is_confirming = false;
        let revision = uncompacted(core, revision);
        let began = Instant::now();
        let compared = async { compare(core, url, hash(core, revision).await?).await }.await;
        self.scan_time = began.elapsed();
        compared
    }

    /// Holds back a first mismatch. In a store without live keys, etcd's hash depends on the progress of a compaction.
    fn confirmed(&mut self, outcome: Outcome) -> Option<Outcome> {
        let differs = matches!(outcome, Outcome::Mismatch(_));
        self.is_confirming = differs && !self.differs;
        self.differs = differs;
        (!self.is_confirming).then_some(outcome)
    }

    fn report(&mut self, id: u64, compared: &Compared, results: &Results<'_>) {
        let outcome = compared
            .as_ref()
            .ok()
            .and_then(|outcome| self.confirmed(*outcome));
        results.record(id, Method::HashKv, outcome);
        let (peer_id, last_matching_revision) = (format!("{id:x}"), results.last_match(id));
        if let Ok(Outcome::Mismatch(revision)) = *compared {
            self.logged = None;
            if self.is_confirming {
                tracing::warn!(
                    peer_id,
                    revision,
                    last_matching_revision,
                    "an etcd member returned a different hash; comparing again"
                );
            } else {
                tracing::error!(
                    peer_id,
                    revision,
                    last_matching_revision,
                    "an etcd member's keys differ from this learner's"
                );
            }
        } else if self
            .logged
            .is_none_or(|(at, matched)| matched != compared.is_ok() || at.elapsed() >= LOG_INTERVAL)
        {
            self.logged = Some((Instant::now(), compared.is_ok()));
            if let Err(reason) = compared {
                tracing::info!(
                    peer_id,
                    reason,
                    last_matching_revision,
                    "skipped a hash comparison"
                );
            } else {
                tracing::info!(
                    peer_id,
                    last_matching_revision,
                    "this learner's keys match an etcd member's"
                );
            }
        }
    }
}

async fn compare(core: &Core, url: &str, own: HashKv) -> Compared {
    let theirs = ask(
        core,
        url,
        own.hash_revision,
        SCAN_TIMEOUT + core.scan_allowance(),
    )
    .await;
    outcome(own, theirs.map_err(|error| error.to_string())?)
}

fn outcome(own: HashKv, theirs: HashAnswer) -> Compared {
    if own.compact_revision != theirs.compact_revision {
        Err(format!(
            "the hashes start at different compaction revisions: {} here, {} on the peer",
            own.compact_revision, theirs.compact_revision
        ))
    } else if own.hash == theirs.hash {
        Ok(Outcome::Match(own.hash_revision))
    } else {
        Ok(Outcome::Mismatch(own.hash_revision))
    }
}

#[cfg(test)]
#[cfg(feature = "stepped")]
mod tests;
