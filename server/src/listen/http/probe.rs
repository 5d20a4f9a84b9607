//! The member's state, as the operational endpoints see it.
use varve_raftnode::ClusterProgress;

use crate::observe::metrics::Sample;

/// What the endpoints ask the member.
pub(crate) trait Probe: Send + Sync + 'static {
    /// Names of the active alarms, such as `NOSPACE`.
    fn alarms(&self) -> Vec<&'static str>;
    /// Whether a leader is known.
    fn has_leader(&self) -> bool;
    /// Whether this member is a learner without `--serve-as-learner`.
    fn is_learner(&self) -> bool;
    /// Whether the member's data differs from a quorum's.
    fn is_outvoted(&self) -> bool;
    /// The cluster version in full, once decided.
    fn cluster_version(&self) -> Option<String>;
    /// The storage version in full, where the backend records one.
    fn storage_version(&self) -> impl Future<Output = Option<String>> + Send;
    /// How far the members are; none while the member stops.
    fn progress(&self) -> impl Future<Output = Option<ClusterProgress>> + Send;
    /// Whether users have to say who they are.
    fn is_auth_enabled(&self) -> bool;
    /// State for the metrics.
    fn sample(&self) -> Sample;
    /// Reads one key, with a round to the leader or without.
    fn read(&self, linearizable: bool) -> impl Future<Output = Result<(), String>> + Send;
}
