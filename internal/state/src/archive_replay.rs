//! Point-in-time recovery: creates a data directory from an archive.
use std::collections::BTreeSet;
use std::path::Path;

use varve_archive::Chain;
use varve_vfs::DynFs;

use self::outcome::{Recovered, ReplayError};
use self::replay::{Replayed, replay};
use super::new_cluster::{Changes, Identity, InitialState, MemberPlace, create_with};
use crate::layout::{DB, REPLAY_SCRATCH, unusable};

pub(crate) mod outcome;
pub(crate) mod rebuild;
pub(crate) mod replay;

/// The options of [`restore_archive`].
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// Adds this to the revision and marks the result as compacted.
    pub revision_bump: Option<i64>,
    /// Fails if the archived cluster had other members, which may still be running.
    pub only_if_alone: bool,
    /// Fails with [`ReplayError::AlreadyRestored`] if the history belongs to a restore that still awaits this member.
    pub reject_unfinished_restore: bool,
    /// Fails if this member of a multi-member cluster was already restored to the same point, and has archived since.
    pub reject_repeated_restore: bool,
}

/// Creates the data directory of a member of a new cluster, with the state at the chain's target. `progress` receives
/// the size of each download.
///
/// With several members, the cluster ID depends on the point reached, so only identically restored members can form
/// a cluster. A failure leaves no member behind.
pub fn restore_archive(
    fs: &DynFs,
    chain: &mut Chain,
    place: &MemberPlace,
    identity: &Identity,
    options: RestoreOptions,
    progress: &mut dyn FnMut(u64),
) -> Result<Recovered, ReplayError> {
    let changes = Changes {
        revision_bump: options.revision_bump,
        ..Changes::default()
    };
    create_with(fs, place, changes, |member_dir, database| {
        let scratch = database.with_file_name(REPLAY_SCRATCH);
        fs.create_dir_all(&scratch, 0o700)
            .map_err(unusable(&scratch))?;
        let replayed = replay(fs, &scratch, chain, false, progress)?;
        check_membership(chain, &replayed, identity, options)?;
        fs.rename(&scratch.join(DB), database)
            .and_then(|()| fs.remove_dir_all(&scratch))
            .map_err(unusable(&scratch))?;

        let Replayed {
            mut recovered, v2, ..
        } = replayed;
        let position = recovered.position;
        chain.origin(position).save(fs, member_dir)?;
        let cluster_id = identity.cluster_id_at(position, options.revision_bump);
        if options.reject_repeated_restore && identity.member_ids().len() > 1 {
            chain.check_identity_is_new(cluster_id, identity.own_id)?;
        }
        recovered.cluster_id = Some(cluster_id);
        Ok((
            InitialState {
                identity: identity.clone(),
                database: None,
                cluster_id,
                revision: position.revision,
                v2,
            },
            recovered,
        ))
    })
}

/// Replays the chain in the empty directory `scratch`, and compares the result with the hashes that the live member
/// recorded. The caller deletes the directory.
pub fn trial_restore(
    fs: &DynFs,
    chain: &mut Chain,
    scratch: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<Recovered, ReplayError> {
    Ok(replay(fs, scratch, chain, true, progress)?.recovered)
}

fn check_membership(
    chain: &Chain,
    replayed: &Replayed,
    identity: &Identity,
    options: RestoreOptions,
) -> Result<(), ReplayError> {
    let archived: BTreeSet<u64> = replayed.cluster.members().map(|member| member.id).collect();
    let others: Vec<_> = archived
        .iter()
        .filter(|id| **id != identity.own_id)
        .map(|id| format!("{id:x}"))
        .collect();
    if others.is_empty() {
        return Ok(());
    }
    if options.only_if_alone {
        return Err(ReplayError::NotAlone {
            others: others.join(", "),
            reached: replayed.recovered.reached(),
        });
    }
    // A member publishes its client URLs when it first joins.
    let never_joined = replayed
        .cluster
        .member(identity.own_id)
        .is_some_and(|own| own.client_urls.is_empty());
    let history = chain.history();
    match history.restored_from {
        Some(parent)
            if options.reject_unfinished_restore
                && never_joined
                && archived == identity.member_ids() =>
        {
            Err(ReplayError::AlreadyRestored {
                history: history.name,
                parent: parent.timeline,
                index: parent.index,
            })
        }
        _ => Ok(()),
    }
}
