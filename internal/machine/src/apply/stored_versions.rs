//! What the database records of versions: the release whose schema it has.
//!
//! The storage version follows the cluster version. Upwards it changes with the entry that raises the
//! cluster. Downwards it changes only after a raft snapshot: until then the log holds the newer cluster
//! version, at which the older release refuses to start. `etcdctl endpoint status` shows it, and an operator
//! takes it for the sign that a member may be restarted as the older release.
//! Source: etcd `server/storage/schema/{schema,migration}.go` and `api/membership/store.go`.
use bytes::Bytes;
use varve_backend::View;
use varve_mvcc::schema;
use varve_mvcc::store::Store;
use varve_raftnode::Fatal;

use super::compat::{minor, storage_version_for};
use super::stored_cluster::ClusterView;
use crate::compat_version::CompatVersion;

/// What a database without a storage version has, if the term of its last entry is recorded.
const UNVERSIONED: &str = "3.5.0";

/// The recorded storage version, such as `3.6.0`. etcd 3.5 records none.
pub fn storage_version(view: &View) -> varve_backend::Result<Option<String>> {
    let stored = view.get(schema::META, schema::META_STORAGE_VERSION.as_bytes())?;
    Ok(stored.map(|text| String::from_utf8_lossy(&text).into_owned()))
}

/// The release whose schema the database has; `None` for one that etcd 3.4 wrote last.
pub fn schema_version(view: &View) -> varve_backend::Result<Option<String>> {
    if let Some(recorded) = storage_version(view)? {
        return Ok(Some(recorded));
    }
    let term = view.get(schema::META, schema::META_TERM.as_bytes())?;
    Ok(term.map(|_| UNVERSIONED.to_owned()))
}

/// How the storage version stands to the cluster version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// As it should be, or nothing is agreed on yet.
    Settled,
    /// Older: whoever applied the cluster version ended before it changed the storage.
    Behind,
    /// Newer: the cluster was downgraded, and no raft snapshot was taken since.
    Ahead,
}

impl Storage {
    pub fn of(
        view: &View,
        compat: CompatVersion,
        cluster_version: Option<&str>,
    ) -> varve_backend::Result<Self> {
        let Some(agreed) = cluster_version.filter(|v| minor(v) > Some((3, 0))) else {
            return Ok(Self::Settled);
        };
        let recorded = storage_version(view)?;
        let recorded = recorded.as_deref().and_then(minor);
        let wanted = storage_version_for(compat, agreed).and_then(minor);
        Ok(match recorded.cmp(&wanted) {
            std::cmp::Ordering::Less => Self::Behind,
            std::cmp::Ordering::Equal => Self::Settled,
            std::cmp::Ordering::Greater => Self::Ahead,
        })
    }
}

/// Takes the storage version back to what the cluster version asks for, if it is newer. Called when a raft
/// snapshot was saved.
///
/// The cluster version is read while no other write is under way: the applier raises it first, and then
/// writes the storage version that goes with it.
pub(super) fn lower(
    store: &Store,
    cluster: &ClusterView,
    compat: CompatVersion,
) -> Result<(), Fatal> {
    let backend = store.backend();
    let ahead = |view: &View| {
        let cluster = cluster.read();
        let storage = Storage::of(view, compat, cluster.version())?;
        let agreed = cluster.version().filter(|_| storage == Storage::Ahead);
        Ok::<_, varve_backend::Error>(agreed.map(str::to_owned))
    };
    if ahead(&backend.view())?.is_none() {
        return Ok(());
    }
    let mut guard = backend.begin();
    let agreed = ahead(&backend.view())?;
    if let Some(agreed) = &agreed {
        let key = Bytes::from_static(schema::META_STORAGE_VERSION.as_bytes());
        match storage_version_for(compat, agreed) {
            Some(version) => guard.put(schema::META, key, Bytes::from_static(version.as_bytes())),
            None => guard.delete(schema::META, key),
        }
    }
    guard.end();
    if backend.commit_or_defer()?
        && let Some(agreed) = agreed
    {
        tracing::info!(
            cluster_version = agreed,
            "updated the storage version; this member can now be restarted with the downgrade target version"
        );
    }
    Ok(())
}
