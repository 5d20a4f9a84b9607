//! Creates or opens the data directory of a replica, which contains `wal/` and `snap/`.
use std::io;
use std::path::{Path, PathBuf};

use varve_snap::Snapshotter;
use varve_vfs::{DynFs, RealFs, durable};
use varve_wal::WalOptions;

use super::config::{ReplicaConfig, voter};
use super::error::ReplicaError;
use super::{forced, machine};
use crate::bootstrap::{self, Bootstrapped};
use crate::error::Error;

pub(super) fn snap_dir(dir: &Path) -> PathBuf {
    dir.join("snap")
}

pub(super) fn open_to_start(
    fs: &DynFs,
    config: &ReplicaConfig,
) -> Result<Bootstrapped, ReplicaError> {
    let boot = open(fs, config)?;
    forced::note_start(fs, &config.dir).map_err(|source| ReplicaError::DataDir {
        dir: config.dir.clone(),
        source,
    })?;
    Ok(boot)
}

fn open(fs: &DynFs, config: &ReplicaConfig) -> Result<Bootstrapped, ReplicaError> {
    let unusable = |source| ReplicaError::DataDir {
        dir: config.dir.clone(),
        source,
    };
    let (wal, snap) = (config.dir.join("wal"), snap_dir(&config.dir));
    let (id, cluster_id, options) = (config.id, config.cluster_id(), WalOptions::default());
    if fs.metadata(&config.dir).is_ok_and(|found| !found.is_dir) {
        return Err(unusable(io::ErrorKind::NotADirectory.into()));
    }
    durable::create_dir_all(&**fs, &config.dir, 0o700).map_err(unusable)?;
    let mut boot = if bootstrap::has_wal(fs, &wal)? {
        bootstrap::open(fs, &wal, &snap, options)?
    } else {
        check_unused(fs, &config.dir).map_err(unusable)?;
        durable::create_dir_all(&**fs, &snap, 0o700).map_err(unusable)?;
        bootstrap::create(fs, &wal, &snap, &[], id, cluster_id, options)?
    };
    check_owner(&boot, id, cluster_id).map_err(unusable)?;
    // This also completes an interrupted first start. A joining member gets its log from the leader.
    if boot.is_unfinished() && config.initial_members.iter().any(|member| member.id == id) {
        boot.write_restored_members(&config.initial_members)?;
    }
    let snapshotter = Snapshotter::new(DynFs::clone(fs), snap);
    snapshotter.clean_leftovers().map_err(Error::Snap)?;
    Ok(boot)
}

impl ReplicaConfig {
    /// Recovers from the permanent loss of a quorum, as the server's `--force-new-cluster` does: rewrites the directory of
    /// this stopped member so that it starts as the only voter. Call it on one member.
    ///
    /// Commands that this member lacks are lost, and all that it has stored take effect. **Stop the other members for
    /// good first**, or they can continue as a second cluster. Their replacements need new IDs.
    ///
    /// # Errors
    /// The directory is in use, has no log, belongs to another member, or records the removal of this one. A repeated call
    /// also fails if members have joined since the first, unless the member has started once without a call before it.
    pub fn force_new_cluster(&self) -> Result<(), ReplicaError> {
        let (fs, own) = (RealFs::shared(), voter(self.id, &self.validate()?));
        let unusable = |cause| ReplicaError::DataDir {
            dir: self.dir.clone(),
            source: io::Error::other(cause),
        };
        if bootstrap::has_wal(&fs, &self.dir.join("wal"))? {
            let mut boot = open(&fs, self)?;
            if machine::is_removed(&boot).map_err(unusable)? {
                return Err(unusable(
                    "its member was removed; recover the cluster from another member".into(),
                ));
            }
            if !boot.is_unfinished() {
                forced::record(&fs, &self.dir, &boot).map_err(|error| unusable(error.into()))?;
                boot.force_new_cluster(&own, None)?;
                return Ok(());
            }
        }
        Err(unusable("it has no log to recover a cluster from".into()))
    }
}

/// A directory without a WAL may contain only what an interrupted first start leaves behind.
fn check_unused(fs: &DynFs, dir: &Path) -> io::Result<()> {
    for name in fs.read_dir(dir)? {
        let is_expected = match name.as_str() {
            "wal" | "lost+found" => true,
            "snap" => fs.read_dir(&snap_dir(dir))?.is_empty(),
            hidden => hidden.starts_with('.'),
        };
        if !is_expected {
            return Err(io::Error::other(format!(
                "it contains {name:?} but no WAL; a new member needs an empty directory"
            )));
        }
    }
    Ok(())
}

fn check_owner(boot: &Bootstrapped, id: u64, cluster_id: u64) -> io::Result<()> {
    if boot.cluster_id != cluster_id {
        return Err(io::Error::other(
            "it belongs to a cluster with different initial members; pass the list that the cluster was created with",
        ));
    }
    if boot.node_id != id {
        let owner = boot.node_id;
        return Err(io::Error::other(format!(
            "it belongs to member {owner}, not member {id}"
        )));
    }
    Ok(())
}
