//! A member whose data directory is gone, and whose archive is there.
//!
//! Runs before anything is made in the data directory.
//!
//! | a member without data | begins |
//! |---|---|
//! | that joins, is one of several, or looks for its cluster by discovery | as without an archive: the others have its data |
//! | whose archive has nothing of it | empty |
//! | whose archive has all up to some moment, of a cluster of this member alone | there |
//! | whose archive does not answer, has a gap or damage, or is of a cluster with other members | not: an operator decides |
//!
//! Whether an archive is of this member is told by the member's id, which follows from its URLs and the cluster's token.
use varve_vfs::DynFs;

use super::data_dir::DataDir;
use super::new_cluster::{Identity, MemberPlace};
use super::replay::{ReplayError, Rewind, rewind};
use crate::apply::Database;
use crate::apply::engine::EngineOptions;
use crate::config::{Config, EngineKind};
use crate::duties::archive::{Archive, Moment, shown};
use crate::error::StartError;

/// How much the revision rises. Clients have seen some that the archive does not have: none of them may come again with
/// other content, and watches have to begin anew.
const REVISION_BUMP: i64 = 1_000_000_000;

/// Makes the data directory out of the archive if both rules and files say that it is this member's.
///
/// # Errors
/// Nobody but an operator can say what the member begins with. There is no data directory then.
pub(super) fn begin_with_archive(
    config: &Config,
    fs: &DynFs,
    dir: &DataDir,
) -> Result<(), StartError> {
    let is_alone = config.initial_cluster_is_new
        && config.initial_cluster.len() == 1
        && config.discovery.is_none();
    let Some(archive) = config.archive.as_ref().filter(|_| is_alone) else {
        return Ok(());
    };
    if !is_empty(fs, dir)? {
        return Ok(());
    }
    let (cluster, token) = (&config.initial_cluster, &config.initial_cluster_token);
    let Ok(identity) = Identity::new(&config.name, cluster, token) else {
        // The first start says what is wrong with it.
        return Ok(());
    };
    let unsure = |error: &dyn std::fmt::Display, advice: &str| {
        StartError::Other(format!(
            "the data directory is empty, and automatic restore from the archive failed: {error}. {advice} To \
             start with no data instead, omit --archive"
        ))
    };
    let found = Archive::open(&archive.url).map_err(|e| {
        unsure(
            &e,
            "Restart the member once the archive is readable; for a new archive, create its directory first.",
        )
    })?;
    let Some(timeline) = found.newest_of(identity.own_id) else {
        tracing::info!(
            archive = archive.url,
            "the archive has no data for this member; starting empty"
        );
        return Ok(());
    };
    let begun = found
        .chain(Moment::Latest, Some(timeline))
        .map_err(ReplayError::from)
        .and_then(|mut chain| {
            let wanted = Rewind {
                place: &MemberPlace::new(dir.root.clone(), config.wal_dir.as_deref()),
                identity: &identity,
                to: Moment::Latest,
                only_if_alone: true,
                revision_bump: Some(REVISION_BUMP),
            };
            rewind(&wanted, &mut chain, &mut |_| ())
        });
    let reached = begun.map_err(|error| unsure(&error, &advice(config, &error)))?;
    if config.engine == Some(EngineKind::Lsm) {
        let database = Database::find(fs, &dir.snap, None, EngineOptions::of(config))?;
        database.convert(EngineKind::Lsm, &mut |_| ())?;
    }
    tracing::warn!(
        archive = archive.url,
        timeline,
        revision = reached.revision,
        raised_by = REVISION_BUMP,
        archived_until = shown(reached.time_ms),
        "restored the empty data directory from the archive; writes after the last archived revision are lost"
    );
    Ok(())
}

/// Whether there is neither a log nor a database. Empty directories are removed.
fn is_empty(fs: &DynFs, dir: &DataDir) -> Result<bool, StartError> {
    for path in [&dir.root.join("member"), &dir.wal] {
        let unusable = |source| StartError::DataDir {
            path: path.clone(),
            source,
        };
        if fs.exists(path).map_err(unusable)? {
            if !fs.read_dir(path).map_err(unusable)?.is_empty() {
                return Ok(false);
            }
            fs.remove_dir_all(path).map_err(unusable)?;
        }
    }
    Ok(true)
}

/// What an operator can do.
fn advice(config: &Config, error: &ReplayError) -> String {
    let (ReplayError::NotReached { reached, .. } | ReplayError::NotAlone { reached, .. }) = error
    else {
        return "Run varveutl restore for details.".to_owned();
    };
    let others = match error {
        ReplayError::NotAlone { .. } => {
            "If they are running, remove this member from the cluster, add it again, and start it with \
             --initial-cluster-state=existing. If they are also lost, run: "
        }
        _ => "To restore to that revision, run: ",
    };
    let urls: Vec<String> = config
        .initial_advertise_peer_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    format!(
        "{others}varveutl restore --from {} --to-revision {} --bump-revision {REVISION_BUMP} --mark-compacted \
         --data-dir {} --name {} --initial-cluster {} \
         --initial-cluster-token {} --initial-advertise-peer-urls {}.",
        config.archive.as_ref().map_or("", |archive| &archive.url),
        reached.revision,
        config.data_dir.display(),
        config.name,
        config.initial_cluster,
        config.initial_cluster_token,
        urls.join(","),
    )
}
