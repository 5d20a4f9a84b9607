//! Which etcd release a member stands in for where `--compat-version` is absent.
//!
//! Called by the start-up code once the data directory is open, before anything is written to it. A member
//! goes on as what its directory is of, and one that joins becomes what its cluster agreed on: a cluster that
//! was not told to be raised can always go back to the etcd that it came from.
use varve_backend::Bucket;
use varve_mvcc::schema;
use varve_raftnode::membership::stored_version;
use varve_state::StartError;
use varve_state::apply::compat::{Minor, minor};

use super::bootstrap::{Opened, consistent_index, v2_store};
use crate::config::{CompatVersion, Config};

/// What a cluster is at whose members have not all answered yet.
const UNDECIDED: Minor = (3, 0);
/// The last release that recorded no term beside the index.
const WITHOUT_TERM: Minor = (3, 4);

/// Has the member stand in for the release that fits, and tells the operator what that means. `joined` is the
/// version of the cluster that a new member joins.
pub(super) fn settle(
    config: &mut Config,
    opened: &Opened,
    joined: Option<&str>,
) -> Result<(), StartError> {
    let stored = of_directory(opened)?;
    let found = stored.or_else(|| joined.and_then(minor).filter(|v| *v > UNDECIDED));
    let Some(found) = found else {
        return Ok(());
    };
    config.stand_in_for(release_for(found));
    let of = format!("{}.{}", found.0, found.1);
    let compat = config.compat;
    if config.enable_v2 && !compat.has_v2_api() {
        return Err(StartError::Other(format!(
            "the cluster is at version {of}, which has no v2 API: start this member without --enable-v2"
        )));
    }
    if found <= WITHOUT_TERM && compat > release_for(found) {
        tracing::warn!(
            cluster_version = of,
            "the cluster will be upgraded once all members run {compat}, and etcd {of} will no longer start from \
             this data directory; keep a copy of it if you may need to roll back"
        );
    } else if compat > release_for(found) {
        tracing::warn!(
            cluster_version = of,
            "the cluster will be upgraded once all members run {compat}, and etcd {of} will no longer start from \
             this data directory; to roll back, run `etcdctl downgrade enable {of}`"
        );
    } else if let Some(next) = CompatVersion::ALL.into_iter().find(|r| *r > compat) {
        tracing::info!(
            cluster_version = of,
            "running as etcd {compat}; to upgrade the cluster, set --compat-version={next} on all members"
        );
    }
    Ok(())
}

/// The release that stands in for what a cluster is at: the newest that is not newer, else the oldest there is.
fn release_for(found: Minor) -> CompatVersion {
    let mut newest_first = CompatVersion::ALL.into_iter().rev();
    newest_first
        .find(|release| minor(release.cluster_version()) <= Some(found))
        .unwrap_or(CompatVersion::V34)
}

/// What the directory is of: the release of its schema, or the version that its cluster agreed on. `None` for
/// a new one and for one whose cluster has not agreed on anything.
fn of_directory(opened: &Opened) -> Result<Option<Minor>, StartError> {
    let snapshot = opened.engine.snapshot()?;
    let recorded = |bucket: Bucket, key: &str| {
        let text = snapshot.get(bucket, key.as_bytes())?;
        Ok::<_, StartError>(text.and_then(|t| minor(&String::from_utf8_lossy(&t))))
    };
    let storage = recorded(schema::META, schema::META_STORAGE_VERSION)?;
    let agreed = recorded(schema::CLUSTER, "clusterVersion")?.filter(|v| *v > UNDECIDED);
    // `etcdutl migrate` lowers only the storage version.
    if let Some(newest) = storage.max(agreed) {
        return Ok(Some(newest));
    }
    // etcd 3.4 keeps the version in `.snap` and the log only.
    let v2 = v2_store(&opened.boot)?;
    let agreed = stored_version(&v2).as_deref().and_then(minor);
    if let Some(agreed) = agreed.filter(|v| *v > UNDECIDED) {
        return Ok(Some(agreed));
    }
    let has_term = snapshot
        .get(schema::META, schema::META_TERM.as_bytes())?
        .is_some();
    Ok((consistent_index(&*opened.engine)? > 0 && !has_term).then_some(WITHOUT_TERM))
}
