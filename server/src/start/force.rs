//! `--force-new-cluster`: removes the other members, and bumps the revision if one of them was a voter.
//!
//! The removals carry an [`Intent`], which has no effect when they are applied. While the WAL ends with one, every start
//! completes the force, with or without the flag. A crash therefore cannot separate the removals from the bump.
use serde::{Deserialize, Serialize};
use varve_machine::StartError;
use varve_machine::apply::conf_change::{decode, preview};
use varve_mvcc::store::{Store, hash_snapshot};
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::{Cluster, Member, to_json};
use varve_state::recover::Bump;
use varve_state::stored_log::{is_conf_change, v2_store};

use crate::config::Config;
use crate::runtime::system_time;
use crate::seeded::RecoveryBug;

/// The context of a removal that a bump must follow.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Intent {
    /// The forced member. No other one acts on the intent.
    forced_by: u64,
    /// The value of `--bump-revision`.
    bump_revision: Option<u64>,
}

impl Intent {
    /// The intent of an earlier start, if the WAL ends with one of its removals.
    pub(super) fn find(boot: &Bootstrapped) -> Option<Self> {
        let last = boot.last_index();
        let entries = boot.conf_changes_where(|entry| entry.index == last);
        let context = decode(entries.first()?).ok()?.context?;
        let intent: Self = serde_json::from_slice(&context).ok()?;
        (intent.forced_by == boot.node_id).then_some(intent)
    }
}

/// Appends the other members' removals to the log, as committed. Returns the bump that must follow them.
///
/// `store` has the entries up to `applied`.
///
/// # Errors
/// If no revision can be chosen or the database is corrupt, the log is unchanged.
pub(super) fn remove_others(
    boot: &mut Bootstrapped,
    (store, applied): (&Store, u64),
    config: &Config,
    unfinished: Option<Intent>,
) -> Result<Bump, StartError> {
    let intent = Intent {
        forced_by: boot.node_id,
        bump_revision: (config.bump_revision).or_else(|| unfinished?.bump_revision),
    };
    let evicts = unfinished.is_some() || boot.has_other_voters()?;
    let bump = if evicts && !RecoveryBug::ForceKeepsRevision.is_enabled() {
        Bump::from(intent.bump_revision)
    } else {
        Bump::Off
    };
    let mut context = None;
    if bump != Bump::Off {
        // An entry adds at most one revision.
        let unapplied = boot.last_index().saturating_sub(applied);
        let highest = store.revision().saturating_add_unsigned(unapplied);
        bump.revision(highest, system_time())
            .map_err(StartError::Other)?;
        // This is the last chance to rebuild a corrupt database from the WAL.
        hash_snapshot(&*store.backend().engine().snapshot()?)?;
        context = Some(to_json(&intent).into());
    }
    let own = own_member(boot, config)?;
    let removed = boot.force_new_cluster(&own, context.as_ref())?;
    let removed: Vec<String> = removed.iter().map(|id| format!("{id:x}")).collect();
    tracing::warn!(
        local_member_id = %format_args!("{:x}", boot.node_id),
        cluster_id = %format_args!("{:x}", boot.cluster_id),
        removed = removed.join(","),
        "forced a new single-member cluster"
    );
    Ok(bump)
}

/// This member's description, in case the log does not list it.
fn own_member(boot: &Bootstrapped, config: &Config) -> Result<Member, StartError> {
    let urls = &config.initial_advertise_peer_urls;
    let mut peer_urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
    // A v2 backup has a new member ID, and lists the old member. Adding this one under the same URL would be rejected.
    let listed = Cluster::from_v2(&v2_store(boot)?, 0, 0).unwrap_or_else(|_| Cluster::new(0, 0));
    let listed = preview(listed, &boot.conf_changes_where(is_conf_change), None);
    let is_taken = |url: &String| listed.members().any(|m| m.peer_urls.contains(url));
    if listed.member(boot.node_id).is_none() && peer_urls.iter().any(is_taken) {
        // etcd always uses the first of these.
        let mut spare = (2380..u16::MAX).map(|port| format!("http://localhost:{port}"));
        peer_urls = Vec::from_iter(spare.find(|url| !is_taken(url)));
        tracing::warn!(
            peer_url = peer_urls.join(","),
            "a former member has this member's peer URL, so it is listed under another; correct that with `varvectl member update`"
        );
    }
    Ok(Member {
        id: boot.node_id,
        peer_urls,
        name: config.name.clone(),
        ..Member::default()
    })
}
