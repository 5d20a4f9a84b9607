//! Which etcd release a member stands in for where `--compat-version` is absent.
//!
//! Called by the start-up code once the data directory is open, before anything is written to it. A member
//! goes on as what its directory is of, and one that joins becomes what its cluster agreed on: a cluster that
//! was not told to be raised can always go back to the etcd that it came from.
use varve_backend::Bucket;
use varve_mvcc::schema;
use varve_raftnode::membership::{stored_version, to_json};
use varve_state::StartError;
use varve_state::apply::compat::{Minor, minor};
use varve_state::apply::highest_version_after;
use varve_state::data_dir::unusable;
use varve_vfs::durable;

use super::bootstrap::{Opened, consistent_index, v2_store};
use crate::config::{CompatVersion, Config};

/// What a cluster is at whose members have not all answered yet.
const UNDECIDED: Minor = (3, 0);
/// The last release that recorded no term beside the index.
const WITHOUT_TERM: Minor = (3, 4);
/// Holds a member's ID and the version of the cluster when it joined.
const JOINED_FILE: &str = "member/joined-version";

/// Has the member stand in for the release that fits, and tells the operator what that means. `joined` is the
/// version of the cluster that a new member joins.
pub(super) fn settle(
    config: &mut Config,
    opened: &Opened,
    joined: Option<&str>,
) -> Result<(), StartError> {
    let Some(found) = of_directory(opened)?.max(joined_version(opened, joined)?) else {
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

/// The version of the cluster that this member joined, until its database has caught up with its own addition. Before
/// that, the directory has no version, or an old one from the beginning of the log. `reported` is stored for restarts.
fn joined_version(opened: &Opened, reported: Option<&str>) -> Result<Option<Minor>, StartError> {
    let (fs, id) = (&opened.fs, opened.boot.node_id);
    let path = opened.dir.root.join(JOINED_FILE);
    if let Some(version) = reported.and_then(minor).filter(|v| *v > UNDECIDED) {
        let json = to_json(&(id, version));
        durable::write_file(&**fs, &path, json.as_bytes(), 0o600).map_err(unusable(&path))?;
        return Ok(Some(version));
    }
    let snapshot = opened.engine.snapshot()?;
    let own_row = snapshot.get(schema::MEMBERS, format!("{id:x}").as_bytes())?;
    if own_row.is_some() || !fs.exists(&path).map_err(unusable(&path))? {
        return Ok(None);
    }
    let json = fs.read(&path).map_err(unusable(&path))?;
    let stored = serde_json::from_slice::<(u64, Minor)>(&json)
        .inspect_err(|error| {
            tracing::warn!(%error, path = %path.display(), "ignoring a corrupt version file");
        })
        .ok();
    Ok(stored.and_then(|(member_id, version)| (member_id == id).then_some(version)))
}

/// The highest version among the applied state and the WAL entries that the database lacks, which the member must be able
/// to apply. `None` for a new directory, or if the cluster version is undecided.
fn of_directory(opened: &Opened) -> Result<Option<Minor>, StartError> {
    let logged = highest_version_after(&opened.boot, consistent_index(&*opened.engine)?);
    Ok(of_applied_state(opened)?.max(logged.filter(|v| *v > UNDECIDED)))
}

/// The storage version or the cluster version that the database or the Raft snapshot records.
fn of_applied_state(opened: &Opened) -> Result<Option<Minor>, StartError> {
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
