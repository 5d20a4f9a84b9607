//! Decides whether a member may run on files that are intact and open. No recovery applies to these refusals.
//!
//! A start, `varve preflight`, `varveutl verify` and `varveutl repair` all call [`decide`], which reads no file.
use varve_proto::raftpb::ConfState;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::Cluster;

use crate::apply::compat::may_serve_v2;
use crate::apply::has_v2_keys_after;
use crate::apply::reconcile::{Membership, Records};
use crate::compat_version::CompatVersion;
use crate::directory::advice;
use crate::error::StartError;
use crate::stored_log::v2_store;
use crate::stored_release::StoredRelease;

/// What the open files hold, and the flags that it must fit.
#[derive(Debug)]
pub struct Contents<'a> {
    pub records: Records,
    pub release: &'a StoredRelease,
    pub boot: &'a Bootstrapped,
    pub compat: CompatVersion,
    pub is_forced: bool,
    pub gives_up_v2_keys: bool,
}

/// Returns the membership that the member starts with.
///
/// # Errors
/// The records of the membership conflict, the cluster is too new, v2 keys would be lost, or the member was removed.
pub fn decide(contents: Contents<'_>) -> Result<(ConfState, Membership), StartError> {
    let Contents {
        records,
        boot,
        compat,
        ..
    } = contents;
    let conf_state = if contents.is_forced {
        records.resolve_for_new_cluster()
    } else {
        records.resolve().ok_or_else(|| records.mismatch())?
    };
    let membership = records.into_membership(&conf_state);
    contents.release.check(compat, &membership.cluster)?;
    // Once the cluster is upgraded to 3.6, no member can serve or delete them.
    if !contents.gives_up_v2_keys
        && !compat.has_v2_api()
        && may_serve_v2(membership.cluster.version())
        && has_v2_keys_after(v2_store(boot)?, boot)
    {
        return Err(StartError::Other(format!(
            "the data directory contains v2 API keys, which etcd {compat} does not support and this member would lose: \
             start it with --compat-version 3.5, and add --enable-v2 if you want to delete them. To give them up, \
             set --v2-deprecation=write-only-skip-check"
        )));
    }
    refuse_removed(&membership.cluster)?;
    Ok((conf_state, membership))
}

/// The rule of [`decide`] that the WAL's later entries can change, so it is repeated after them.
pub fn refuse_removed(cluster: &Cluster) -> Result<(), StartError> {
    if cluster.is_removed(cluster.local_id) {
        let reason = format!(
            "the member has been permanently removed from the cluster: {:x}; its data directory cannot \
             be used again",
            cluster.local_id
        );
        return Err(StartError::unrecovered(None, reason, advice::REMOVED));
    }
    Ok(())
}
