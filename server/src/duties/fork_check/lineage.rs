//! The proofs that two members with one cluster ID are on different sides of a restore.
//!
//! Two logs that both began empty are never separated here. One of them may be an accident, such as a bootstrap on
//! unmounted volumes, and etcd then recovers from the other.
//!
//! A member derives its lineage from a WAL that has the whole history, or adopts it from a peer whose log matches. It
//! discards it whenever etcd may have changed its history. A member whose lineage began with a restore is never
//! replaced because of a comparison.
//!
//! If either side was restored and the lineages are not equal, the first matching row decides:
//!
//! | Evidence | Result |
//! |---|---|
//! | The logs have the same entry at the lower commit index | The same history. The members settle on one lineage. |
//! | They have different entries there, or both lineages are known | Different |
//! | The restored member has committed no request, and the other began empty, or lists it as having run before its first leader | Different |
//! | A member of unknown lineage has applied a later index or term than a restored member with a quorum | Different |
//! | The same without that quorum, or the peer does not respond | A restored member waits five election timeouts, logs a warning, and then acts as etcd would |
//! | A member that was restored or forced does not list the sender, and has a quorum or is waiting for its second voter to start | Different |
//! | None, or the peer is etcd | As etcd |
//!
//! A restored member publishes its client URLs only once its WAL has an entry or a snapshot from a leader, so its own
//! cluster never lists it as having run before then. A lineage that it found different before its first leader stays
//! different until the logs match.
//!
//! A restored or forced member with a quorum also ignores a sender that it does not list, whatever program that runs.
//! The exception is another leader, which stops it.
//!
//! A report that the member was removed stops it, as in etcd. A restore revives removed IDs, so a restored member
//! ignores that report from another history, unless that history has a quorum, or was restored too and shares no other
//! member with this one.
//!
//! # Limits
//!
//! - A member from an earlier restore goes undetected if it is first reached between the new cluster's first election
//!   and its first request.
//! - A restored member loses the evidence of its restore if it starts without a fingerprint after its first WAL segment
//!   and the restore's `.snap` file were purged. The latter is enough if etcd began its WAL. A quorum can then outvote
//!   it, unless its revision is higher.
use varve_state::evidence::LogScan;
use varve_state::log_check::Lineage;

use crate::peers::routes::Summary;

/// How a peer's history relates to this member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Same,
    /// Nothing suggests a difference.
    Unknown,
    /// One member is ahead of a restored one. That is normal, unless the restored one turns out to have a quorum.
    Doubtful,
    Different,
}

/// The lineage of a WAL that is committed up to `commit`, or `None` unless it has every entry of its history.
pub(super) fn derive(scan: &LogScan, commit: u64) -> Option<Lineage> {
    let is_restored = scan.restored_at.is_some();
    let start = scan.bumped.map(|it| it.index).or(scan.restored_at);
    let request = match scan.first_index() {
        None if !scan.has_run || scan.bumped.is_some() => None,
        Some(first) if first - 1 <= start.unwrap_or(0) && scan.covers(first - 1, commit) => {
            let mut positions = (first..=commit).filter_map(|index| scan.at(index));
            positions.find(|position| position.has_fingerprint())
        }
        _ => return None,
    };
    let request = scan.bumped.and_then(|it| it.first_request).or(request);
    let id = request.map(|position| position.cluster_id(0, 0));
    Some(Lineage { id, is_restored })
}

/// A peer's summary, and this member's from before the request and after the response.
#[derive(Clone, Debug)]
pub(super) struct Exchange {
    pub(super) before: Summary,
    pub(super) theirs: Summary,
    pub(super) after: Summary,
}

impl Exchange {
    /// Both members' summaries, each with an earlier one of the other member. Members only advance, so a proof that one
    /// is behind the other needs this order.
    fn pairs(&self) -> [(&Summary, &Summary); 2] {
        [(&self.theirs, &self.before), (&self.after, &self.theirs)]
    }

    /// Returns `None` if the logs have to be compared. A match outweighs the lineages, because etcd mixes histories.
    pub(super) fn relation(&self) -> Option<Relation> {
        let (own, theirs) = (self.after.lineage, self.theirs.lineage);
        if own.id.is_some() && own.id == theirs.id {
            Some(Relation::Same)
        } else if !own.is_restored && !theirs.is_restored {
            Some(Relation::Unknown)
        } else if self.after.has_run && self.theirs.has_run {
            None
        } else {
            Some(self.without_overlap())
        }
    }

    /// The relation if the logs have no entry in common.
    pub(super) fn without_overlap(&self) -> Relation {
        let pairs = self.pairs();
        if pairs.iter().any(|(one, other)| excludes(one, other)) {
            Relation::Different
        } else if pairs.iter().any(|(one, other)| is_outrun(one, other)) {
            Relation::Doubtful
        } else {
            Relation::Unknown
        }
    }

    /// Whether this member takes the peer's lineage if their logs match. The order makes all members settle on one.
    pub(super) fn prefers_theirs(&self) -> bool {
        let is_lower = |theirs| self.after.lineage.id.is_none_or(|own| theirs < own);
        self.theirs.lineage.id.is_some_and(is_lower)
    }
}

/// The last lineage that was proven to be another history's.
///
/// The proof against an earlier restore ends with this member's first leader, and the next one needs a committed request.
#[derive(Debug, Default)]
pub(super) struct Excluded(Option<u64>);

impl Excluded {
    /// Like [`Exchange::without_overlap`], but an earlier proof still counts.
    pub(super) fn without_overlap(&mut self, exchange: &Exchange) -> Relation {
        let theirs = exchange.theirs.lineage.id;
        if theirs.is_some() && theirs == self.0 {
            return Relation::Different;
        }
        self.note(exchange, exchange.without_overlap())
    }

    pub(super) fn note(&mut self, exchange: &Exchange, relation: Relation) -> Relation {
        let theirs = exchange.theirs.lineage.id;
        self.0 = theirs.filter(|_| relation == Relation::Different);
        relation
    }
}

/// Whether `one` was restored, and `other` cannot belong to its history.
fn excludes(one: &Summary, other: &Summary) -> bool {
    let began_otherwise = other.lineage.id.is_some_and(|id| {
        let own = one.lineage.id;
        own.map_or(!other.lineage.is_restored, |own| own != id)
    });
    let knows_earlier_run = !one.has_run && other.started.contains(&one.id);
    one.lineage.is_restored && (began_otherwise || knows_earlier_run)
        || one.is_current && is_outrun(one, other)
}

/// Whether `one` was restored, and a member of unknown lineage has committed something that `one` lacks.
fn is_outrun(one: &Summary, other: &Summary) -> bool {
    one.lineage.is_restored
        && other.lineage == Lineage::default()
        && (other.applied > one.applied || other.applied_term > one.term)
}

#[cfg(test)]
mod tests;
