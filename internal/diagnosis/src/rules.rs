//! What is wrong with a cluster, and what to do about it: for the console's first page and for `varvectl doctor`.
mod alarms;
mod auth;
mod certificates;
mod checklist;
mod comparisons;
mod denials;
mod handshakes;
mod identity;
mod learners;
mod members;
mod outvoted;
mod placement;
mod revision;
mod storage;

use std::time::Duration;

use varve_proto::etcdserverpb::{AlarmMember, Member, StatusResponse};

use super::failure::{Cause, Failure};
use super::metrics::Metrics;
use super::reports::Space;
use super::units::{size_per_second, time};
pub use certificates::check_expiry;
pub use checklist::checklist;
pub use identity::Program;
pub use members::{NO_LEADER_SEEN, PROMOTE_STANDBY, is_quorum_loss_unproven, lacks_quorum};
pub use revision::{LONG_REVISION_EFFECT, LONG_REVISION_REMEDY, REVISION_LIMIT};
pub use storage::is_nearly_full;

/// A member, and what it says of itself.
#[derive(Clone, Copy, Debug)]
pub struct Examined<'a> {
    /// What the cluster knows of it.
    pub member: &'a Member,
    /// Its answer, or why there is none.
    pub status: Result<&'a StatusResponse, &'a Failure>,
    /// Why a client URL failed, if the member was reached at another address.
    pub bypassed: Option<&'a Failure>,
    /// What it measures, where somebody has asked.
    pub metrics: Option<&'a Metrics>,
}

impl Examined<'_> {
    fn name(&self) -> String {
        name_of(self.member)
    }

    fn cause(&self) -> Option<Cause> {
        self.status.err().map(|failure| failure.cause)
    }

    fn is_down(&self) -> bool {
        self.cause().is_some_and(Cause::is_down)
    }

    fn gauge(&self, name: &str) -> Option<f64> {
        self.metrics?.sum(name)
    }

    /// The member's storage engine, if its metrics show it.
    pub fn engine(&self) -> Option<String> {
        if Program::of(self)?.name == "etcd" {
            return Some("bbolt".to_owned());
        }
        let mut engines = self.metrics?.values_of("varve_backend_engine", "engine");
        engines.pop_first()
    }

    /// The member's quota in bytes, if it is known. It is not positive if the quota is disabled.
    pub fn quota(&self) -> Option<i64> {
        // Only etcd 3.6 and later have it in the status, but all have the metric.
        let from_status = self.status.ok().map(|status| status.db_size_quota);
        let from_metrics = self.gauge("etcd_server_quota_backend_bytes");
        #[expect(clippy::cast_possible_truncation, reason = "a size, as a float")]
        let from_metrics = from_metrics.map(|bytes| bytes as i64);
        from_status.filter(|bytes| *bytes != 0).max(from_metrics)
    }
}

/// Formats a metric in seconds.
fn seconds(value: f64) -> String {
    Duration::try_from_secs_f64(value).map_or_else(|_| "an unknown time".to_owned(), time)
}

/// What people call a member: its name, or its ID before it has told one.
pub fn name_of(member: &Member) -> String {
    match member.name.as_str() {
        "" => format!("{:x}", member.id),
        name => name.to_owned(),
    }
}

/// How much it matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Something has to be done.
    Bad,
    /// Worth knowing.
    Note,
    /// As it should be.
    Good,
}

/// One thing that was found out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How much it matters.
    pub weight: Weight,
    /// What there is, without a full stop.
    pub what: String,
    /// What it means; may be empty.
    pub why: String,
    /// What to do, one step after another. Those that begin with `varvectl` are commands, and come from `Remedy`.
    pub steps: Vec<String>,
    /// The alarm that can be cleared once that is done.
    pub alarm: Option<AlarmMember>,
}

impl Finding {
    /// Something that is as it should be.
    pub fn good(what: impl Into<String>) -> Self {
        Self {
            weight: Weight::Good,
            what: what.into(),
            why: String::new(),
            steps: Vec::new(),
            alarm: None,
        }
    }

    /// Something worth knowing.
    pub fn note(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            weight: Weight::Note,
            why: why.into(),
            ..Self::good(what)
        }
    }

    /// Something about which something has to be done.
    pub fn bad(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            weight: Weight::Bad,
            ..Self::note(what, why)
        }
    }

    /// Adds what to do next.
    #[must_use]
    pub fn step(mut self, step: impl Into<String>) -> Self {
        self.steps.push(step.into());
        self
    }

    /// Whether something has to be done.
    pub fn is_bad(&self) -> bool {
        self.weight == Weight::Bad
    }
}

/// Everything that these answers tell, the worst first. What is good is in it, too: who reads it wants to know what was
/// looked at. `alarms` is `None` if they are unknown. Quota findings name the fastest-growing prefix in `space`.
///
/// # Example
/// ```
/// use varve_proto::etcdserverpb::{Member, StatusResponse};
/// use varve_diagnosis::{Examined, Weight, diagnose};
///
/// let member = Member { id: 1, name: "a".to_owned(), ..Member::default() };
/// let status = StatusResponse { leader: 0, ..StatusResponse::default() };
/// let examined = Examined { member: &member, status: Ok(&status), bypassed: None, metrics: None };
/// let worst = &diagnose(&[examined], None, None)[0];
/// assert_eq!((worst.weight, &worst.what[..]), (Weight::Bad, "The cluster has no leader"));
/// ```
pub fn diagnose(
    members: &[Examined<'_>],
    alarms: Option<&[AlarmMember]>,
    space: Option<&Space>,
) -> Vec<Finding> {
    let cluster = Cluster {
        has_quorum: !lacks_quorum(members),
        growth: space.and_then(growth).unwrap_or_default(),
    };
    // The sort is stable, so quorum loss stays ahead of the other bad findings.
    let mut found = members::availability(members);
    if let Some(alarms) = alarms {
        found.extend(alarms::diagnose(members, alarms, &cluster));
    }
    found.extend(members.iter().filter_map(outvoted::diagnose));
    found.extend(members::diagnose(members, &cluster));
    found.extend(identity::programs(members));
    found.extend(identity::engines(members));
    found.extend(members.iter().filter_map(identity::lacks_peers));
    found.extend(
        members
            .iter()
            .flat_map(|it| identity::stale_settings(it, members)),
    );
    found.extend(revision::diagnose(members));
    found.extend(replication(members));
    found.extend(storage::diagnose(members, &cluster));
    found.extend(auth::diagnose(members, &cluster));
    found.extend(denials::diagnose(members, &cluster));
    found.extend(handshakes::diagnose(members));
    found.sort_by_key(|finding| finding.weight);
    found
}

/// The part of [`diagnose`] that covers learners, their hash comparisons, leader priorities and peer round-trip times.
pub fn replication(members: &[Examined<'_>]) -> Vec<Finding> {
    let mut found = learners::diagnose(members);
    found.extend(comparisons::diagnose(members));
    found.extend(placement::diagnose(members));
    found
}

/// A note that names the members with too few WAL fsyncs for [`diagnose`] to assess their disks.
pub fn unassessed_disks(members: &[Examined<'_>]) -> Option<Finding> {
    storage::unassessed_disks(members)
}

/// Cluster-wide facts that change a rule's advice.
struct Cluster {
    has_quorum: bool,
    /// A sentence about the fastest-growing prefix, with a leading space. Empty if none is known.
    growth: String,
}

impl Cluster {
    /// Adds steps that need quorum, or else the advice to restore it.
    fn advise(&self, mut finding: Finding, steps: &[&str]) -> Finding {
        if !self.has_quorum {
            return finding.step("Restore quorum first.");
        }
        finding.steps.extend(steps.iter().map(ToString::to_string));
        finding
    }
}

fn growth(space: &Space) -> Option<String> {
    let growing = space
        .prefixes
        .iter()
        .filter(|it| it.growth_bytes_per_second >= 1.0);
    let fastest = growing.max_by(|a, b| {
        a.growth_bytes_per_second
            .total_cmp(&b.growth_bytes_per_second)
    })?;
    let rate = size_per_second(fastest.growth_bytes_per_second);
    if fastest.prefix.is_empty() {
        return Some(format!(
            " Most growth is in keys without a common prefix ({rate})."
        ));
    }
    Some(format!(
        " The fastest-growing prefix is \"{}\" ({rate}).",
        fastest.prefix
    ))
}

#[cfg(test)]
mod tests;
