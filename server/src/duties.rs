//! What a member does without being asked: compaction, expiry of leases, alarms, versions, checks.
//!
//! Each duty is a task on the tokio runtime, started by [`Duties`]. What it changes goes through the log.
//!
//! # Duties of the leader
//! These follow from replicated state. In a cluster of both kinds of servers whoever leads has to do them as
//! the other kind would. A new leader takes each one up from what is committed, and an old one can do no harm.
//! The last column names functions of etcd's `server/etcdserver/server.go`, where no other file is given.
//!
//! | duty | here | when the lead moves | in etcd |
//! |---|---|---|---|
//! | the cluster version follows the oldest server | [`versions`] | decided at once, in the leader's own term | `monitorClusterVersions` |
//! | a downgrade lowers the cluster version and keeps it there | [`versions`] | read from the database after a read round | `monitorClusterVersions`, `version/monitor.go` |
//! | a downgrade ends when every server runs its target | [`versions`] | the same | `monitorDowngrade` |
//! | leases that ran out are revoked | [`lease_expiry`] | times are extended by an election timeout; in its own term | `revokeExpiredLeases` |
//! | members are told what long leases have left | [`lease_expiry`] | in its own term | `lease/lessor.go`, `checkpointScheduledLeases` |
//! | leases are renewed, and their remaining time is told | [`lease_keeper`] | after an entry of its own term; others ask the leader | `v3_server.go`, `LeaseRenew` |
//! | compaction by age or number of revisions | [`compactor`] | every member notes revisions; what is due stays due | `v3compactor/`, `Pause` and `Resume` |
//! | contents are compared, the CORRUPT alarm is raised | [`corruption`] | the next one begins with the newest hashes | `monitorKVHash`, `monitorCompactHash` |
//! | a learner is promoted when it is ready | `member/reconfigure.rs` | asked for by clients, passed on to the leader | `promoteMember` |
//! | v2 keys that ran out are deleted (`SYNC`, up to 3.5) | [`v2_expiry`] | in its own term | `sync` |
//!
//! # Duties of every member
//! It publishes its name and URLs ([`publish`]), raises the NOSPACE alarm for itself ([`quota_alarm`]), and
//! takes its own storage to the cluster version (`varve_machine::apply::stored_versions`). It notes the time of revisions ([`times`]). With `--archive` it archives what it applies
//! ([`archive`]). It verifies its database ([`scrub`]), reports a stuck disk ([`shedding`]), and requests its own promotion
//! after a rejoin ([`promotion`]). It warns about and recovers from a nearly full database ([`nospace`]).
pub(crate) mod archive;
pub(crate) mod compactor;
pub(crate) mod comparison;
pub(crate) mod corruption;
mod derived_files;
mod fencing;
pub(crate) mod fork_check;
pub(crate) mod join_check;
pub(crate) mod lease_expiry;
pub(crate) mod lease_keeper;
pub(crate) mod limits_file;
mod logs;
pub(crate) mod nospace;
pub(crate) mod peer_flags;
pub(crate) mod promotion;
pub(crate) mod publish;
pub(crate) mod quota_alarm;
pub(crate) mod scrub;
pub(crate) mod shedding;
pub(crate) mod times;
pub(crate) mod unlisted_voters;
pub(crate) mod v2_expiry;
pub(crate) mod versions;
mod voter_counts;
mod write_gate;

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::task::JoinSet;

use crate::member::core::Core;

/// The tasks that a member runs from its start.
pub(crate) fn at_start(core: &Arc<Core>) -> Vec<BoxFuture<'static, ()>> {
    let core = || Arc::clone(core);
    vec![
        lease_expiry::run(core()).boxed(),
        quota_alarm::run(core()).boxed(),
        v2_expiry::run(core()).boxed(),
        limits_file::run(core()).boxed(),
        write_gate::run(core()).boxed(),
        fencing::run(core()).boxed(),
        voter_counts::run(core()).boxed(),
    ]
}

/// The tasks that a member starts once it has joined its cluster, before it serves clients.
pub(crate) fn after_joining(core: &Arc<Core>) -> Vec<BoxFuture<'static, ()>> {
    let (checks, core) = (core.config().corruption, || Arc::clone(core));
    let mut tasks = vec![
        versions::run(core()).boxed(),
        compactor::run(core()).boxed(),
        times::run(core()).boxed(),
        nospace::run(core()).boxed(),
        promotion::run(core()).boxed(),
        shedding::run(core()).boxed(),
        scrub::run(core()).boxed(),
        peer_flags::run(core()).boxed(),
        derived_files::run(core()).boxed(),
    ];
    if let Some(every) = checks.periodic {
        tasks.push(corruption::run_periodic(core(), every).boxed());
    }
    if let Some(every) = checks.compact_hash {
        tasks.push(corruption::run_compact_hash(core(), every).boxed());
    }
    tasks
}

/// The duties under way.
///
/// A duty is a loop without an end: it need not hear of the server's stop, and so cannot miss it. It ends here,
/// wherever it waits, and what it started in turn ends with it.
#[derive(Debug, Default)]
pub(crate) struct Duties(JoinSet<()>);

impl Duties {
    pub(crate) fn start(&mut self, tasks: Vec<BoxFuture<'static, ()>>) {
        for task in tasks {
            self.0.spawn(task);
        }
    }

    /// Ends all, and returns when they are gone.
    pub(crate) async fn end(mut self) {
        self.0.shutdown().await;
    }
}
