//! The etcd release that a member's files are at, and the releases that can run on them. A start, `varve preflight`,
//! `varveutl verify` and `varveutl repair` share these rules.
use varve_backend::{Bucket, Engine};
use varve_machine::CompatVersion;
use varve_machine::StartError;
use varve_machine::apply::compat::{self, Minor, check_cluster_version, minor};
use varve_machine::apply::v2::highest_version_after;
use varve_mvcc::schema;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::{Cluster, stored_version};

use crate::database::consistent_index;
use crate::stored_log::v2_store;

/// The cluster version until all members have reported theirs.
pub const UNDECIDED: Minor = (3, 0);
/// The last release that recorded no term beside the index.
pub const WITHOUT_TERM: Minor = (3, 4);

/// What a database records about versions.
#[derive(Debug)]
pub struct StoredRelease {
    applied: u64,
    has_term: bool,
    storage: Option<String>,
    cluster: Option<String>,
    /// The record of a downgrade, as JSON.
    downgrade: Option<String>,
}

impl StoredRelease {
    pub fn read(engine: &dyn Engine) -> Result<Self, StartError> {
        let snapshot = engine.snapshot()?;
        let text = |bucket: Bucket, key: &str| {
            let value = snapshot.get(bucket, key.as_bytes());
            value.map(|value| value.map(|value| String::from_utf8_lossy(&value).into_owned()))
        };
        Ok(Self {
            applied: consistent_index(engine)?,
            has_term: text(schema::META, schema::META_TERM)?.is_some(),
            storage: text(schema::META, schema::META_STORAGE_VERSION)?,
            cluster: text(schema::CLUSTER, "clusterVersion")?,
            downgrade: text(schema::CLUSTER, "downgrade")?,
        })
    }

    /// The highest version in the database, the Raft snapshot and the WAL entries that the database lacks. `None` for a new
    /// directory, or if the cluster version is undecided.
    pub fn version(&self, boot: &Bootstrapped) -> Result<Option<Minor>, StartError> {
        let decided = |text: Option<&str>| text.and_then(minor).filter(|v| *v > UNDECIDED);
        // `etcdutl migrate` lowers only the storage version.
        let mut found = decided(self.storage.as_deref()).max(decided(self.cluster.as_deref()));
        if found.is_none() {
            // etcd 3.4 keeps the version only in the `.snap` file and the WAL.
            found = decided(stored_version(&v2_store(boot)?).as_deref())
                .or((self.applied > 0 && !self.has_term).then_some(WITHOUT_TERM));
        }
        Ok(found.max(highest_version_after(boot, self.applied)?.filter(|v| *v > UNDECIDED)))
    }

    /// Fails if the cluster is too new for a member that runs as `compat`.
    pub fn check(&self, compat: CompatVersion, cluster: &Cluster) -> Result<(), StartError> {
        let other = |error: &dyn std::fmt::Display| StartError::Other(error.to_string());
        let downgrade = self.downgrade.as_deref().map(serde_json::from_str);
        let downgrade = downgrade.transpose().map_err(|error| other(&error))?;
        let (downgrade, [.., newest]) = (downgrade.unwrap_or_default(), CompatVersion::ALL);
        // The membership can lack the database's version until the replay, which preflight and verify do not run.
        for (own, version) in [
            (compat, cluster.version()),
            (newest, self.cluster.as_deref()),
        ] {
            if let Some(version) = version {
                check_cluster_version(own, version, &downgrade).map_err(|error| other(&error))?;
            }
        }
        Ok(())
    }
}

/// The release that a member runs as by default: the newest one up to `version`, or else the oldest.
pub fn release_for((major, minor): Minor) -> CompatVersion {
    compat::release(&format!("{major}.{minor}")).unwrap_or(CompatVersion::V34)
}
