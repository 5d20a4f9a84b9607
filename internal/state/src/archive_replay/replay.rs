//! Applies archived entries to a base snapshot with the server's state machine, without Raft or a network.
use std::path::Path;

use varve_archive::{ArchiveError, Base, Chain, Checkpoint, Target};
use varve_backend::{Backend, BackendOptions};
use varve_machine::StartError;
use varve_machine::apply::Applier;
use varve_machine::apply::conf_change::{Verdicts, learner_count};
use varve_machine::apply::v2_store::has_user_data;
use varve_mvcc::store::Store;
use varve_proto::raftpb::Entry;
use varve_raftnode::membership::Cluster;
use varve_v2store::Store as V2Store;
use varve_vfs::DynFs;

use super::outcome::{ReplayError, failed_entry};
use crate::database::{Database, EngineOptions, consistent_index};
use crate::layout::DB;
use crate::replay::Log;
use crate::replay::offline::{
    Recovered, applier_without_log, apply_entry, finish_compaction, invalid_base,
};

/// What a replay needs in addition to the database: the v2 store, and the archived member's limit for learners whose
/// entries carry none.
pub(crate) fn parse_extra(json: &str) -> Result<(V2Store, usize), StartError> {
    #[derive(serde::Deserialize)]
    struct Extra<'a> {
        max_learners: usize,
        #[serde(borrow)]
        v2: &'a serde_json::value::RawValue,
    }
    let extra: Extra<'_> = serde_json::from_str(json).map_err(invalid_base)?;
    let v2 = V2Store::from_json(extra.v2.get().as_bytes()).map_err(invalid_base)?;
    Ok((v2, extra.max_learners))
}

/// Replays the chain in the empty directory `scratch`, and compares the result with the hashes that the live member
/// recorded. The caller deletes the directory.
pub fn trial_restore(
    fs: &DynFs,
    chain: &mut Chain,
    scratch: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<Recovered, ReplayError> {
    replay(fs, scratch, Some(chain), None, true, progress)
}

/// Creates `dir/db` from the chain, or else from the empty state, and continues with `wal` up to its index. Fails if that
/// contradicts a hash that a member recorded. `progress` receives the size of each download.
pub(crate) fn replay(
    fs: &DynFs,
    dir: &Path,
    chain: Option<&mut Chain>,
    wal: Option<(&Log, u64)>,
    hashes_result: bool,
    progress: &mut dyn FnMut(u64),
) -> Result<Recovered, ReplayError> {
    let (mut applier, mut recovered, version_1) = start(fs, dir, chain, None, progress)?;
    let store = applier.parts.store.clone();
    if let Some((log, last)) = wal {
        for entry in log.between(applier.applied, last) {
            let entry = entry.map_err(|error| StartError::Other(error.to_string()))?;
            apply(&mut applier, &entry)?;
            recovered.position = recovered.position.after(&[entry], store.revision());
        }
    }
    if hashes_result {
        recovered.hash = Some(store.hash_kv(0).map_err(StartError::from)?.hash);
    }
    (finish_compaction(&store).and_then(|()| store.close())).map_err(StartError::from)?;

    recovered.members = Some(applier.parts.cluster.read().clone());
    recovered.v2 = std::mem::take(&mut *applier.parts.v2.write());
    if let Some(target) = version_1 {
        if has_user_data(&std::mem::take(&mut recovered.v2)) || !applier.rows_are_authoritative {
            recovered.warnings.push(
                "a version 1 archive cannot restore v2 API keys; any that existed are lost"
                    .to_owned(),
            );
        }
        if matches!(target, Target::Time(_)) {
            recovered.warnings.push("a version 1 archive has no record of partitions or clock steps; check the restored revision".to_owned());
        }
    }
    Ok(recovered)
}

/// Opens the state machine at the target of `chain`, or else on the database in `dir`, which may be missing. `verdicts`
/// replace those of the archived member. Also returns the target if the archive has version 1.
pub(super) fn start(
    fs: &DynFs,
    dir: &Path,
    chain: Option<&mut Chain>,
    verdicts: Option<Box<dyn Verdicts>>,
    progress: &mut dyn FnMut(u64),
) -> Result<(Applier, Recovered, Option<Target>), ReplayError> {
    let Some(chain) = chain else {
        return Ok((open(fs, dir, None, verdicts)?, Recovered::default(), None));
    };
    let mut base = chain.fetch_base(fs, &dir.join(DB), progress)?;
    let mut applier = open(fs, dir, Some(&base), verdicts)?;
    let mut recovered = apply_chain(&mut applier, chain, &mut base, progress)?;
    recovered.warnings.extend(chain.doubt());
    recovered.skipped = chain.skipped();
    let version_1 = base.extra.is_none().then(|| chain.target());
    Ok((applier, recovered, version_1))
}

pub(super) fn apply(applier: &mut Applier, entry: &Entry) -> Result<(), ReplayError> {
    apply_entry(applier, entry).map_err(|error| failed_entry(entry.index, error))?;
    Ok(finish_compaction(&applier.parts.store).map_err(StartError::from)?)
}

fn apply_chain(
    applier: &mut Applier,
    chain: &mut Chain,
    base: &mut Base,
    progress: &mut dyn FnMut(u64),
) -> Result<Recovered, ReplayError> {
    let store = applier.parts.store.clone();
    let mut recovered = Recovered {
        position: base.position,
        time_ms: chain.base_moment().1,
        ..Recovered::default()
    };
    compare_hashes(&store, &mut base.checkpoints, &mut recovered)?;
    let target = chain.target();
    let is_done = |recovered: &Recovered| target == Target::Revision(recovered.position.revision);
    while !is_done(&recovered) {
        let bytes = chain.replayed_bytes();
        let Some(frame) = chain
            .next_frame()
            .map_err(|error| stopped(error, &recovered))?
        else {
            if chain.idle_until_ms() > 0 {
                recovered.time_ms = chain.idle_until_ms();
            }
            chain.finish().map_err(|error| stopped(error, &recovered))?;
            break;
        };
        progress(chain.replayed_bytes() - bytes);
        recovered.time_ms = frame.time_ms;
        for entry in frame.entries.chunks(1) {
            apply(applier, &entry[0])?;
            recovered.position = recovered.position.after(entry, store.revision());
            recovered.entries += 1;
            compare_hashes(&store, &mut base.checkpoints, &mut recovered)?;
            if is_done(&recovered) {
                return Ok(recovered);
            }
        }
        let (live, replayed) = (chain.position().revision, recovered.position.revision);
        if live != 0 && live != replayed {
            return Err(failed_entry(
                recovered.position.index,
                format!("the replay reached revision {replayed}, but the member was at {live}"),
            ));
        }
    }
    Ok(recovered)
}

/// Suggests an earlier point only if a retry cannot help.
fn stopped(error: ArchiveError, recovered: &Recovered) -> ReplayError {
    if error.is_data_loss() || matches!(error, ArchiveError::UncertainTime { .. }) {
        ReplayError::NotReached {
            missing: error,
            index: recovered.position.index,
            revision: recovered.position.revision,
            time_ms: recovered.time_ms,
        }
    } else {
        error.into()
    }
}

/// Checks and removes the checkpoints that the store has reached.
fn compare_hashes(
    store: &Store,
    checkpoints: &mut Vec<Checkpoint>,
    recovered: &mut Recovered,
) -> Result<(), ReplayError> {
    let is_due = |live: &mut Checkpoint| {
        live.revision <= store.revision()
            && live.compact_revision.max(0) == store.compact_revision().max(0)
    };
    for live in checkpoints.extract_if(.., is_due) {
        let hash = store.read().stable_hash_kv_while(live.revision, &|| true);
        let hash = hash.map_err(StartError::from)?;
        let hash = hash.expect("the scan is never interrupted").hash;
        if hash != live.hash {
            return Err(failed_entry(
                recovered.position.index,
                format!(
                    "the hash at revision {} is {hash}, but the member's was {}. If the members had different data, move the \
                     wrong member's timelines out of the archive",
                    live.revision, live.hash
                ),
            ));
        }
        recovered.matched_revisions.push(live.revision);
    }
    Ok(())
}

/// Opens the state machine of the archived member, with its original membership: conf changes advance the v2 index.
/// Without a base, commits happen on the calling thread too.
fn open(
    fs: &DynFs,
    dir: &Path,
    base: Option<&Base>,
    verdicts: Option<Box<dyn Verdicts>>,
) -> Result<Applier, StartError> {
    let engine = Database::find(fs, dir, None, EngineOptions::for_quota(0))?.open()?;
    let durable_index = consistent_index(&*engine)?;
    let options = BackendOptions {
        manual: base.is_none(),
        ..BackendOptions::default()
    };
    let extra = base.and_then(|base| base.extra.as_deref());
    let (v2, limit) = extra.map(parse_extra).transpose()?.unzip();
    let mut applier = applier_without_log(Backend::open(engine, options)?, v2, durable_index)?;
    let found = (durable_index, applier.parts.store.revision());
    if base.is_some_and(|base| found != (base.position.index, base.position.revision)) {
        return Err(invalid_base(
            "its index or revision does not match its name",
        ));
    }
    let archived =
        move |_, _, cluster: &Cluster| limit.is_none_or(|it| learner_count(cluster) < it);
    applier.parts.verdicts = verdicts.unwrap_or_else(|| Box::new(archived));
    Ok(applier)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use varve_backend::MemoryEngine;

    use super::*;

    #[test]
    fn a_checkpoint_of_0_4_matches_at_a_revision_that_recreates_every_key() {
        let store = Store::open_engine(Arc::new(MemoryEngine::new())).unwrap();
        store
            .write_with(|txn| txn.put("a".into(), "v".into(), 0))
            .unwrap();
        store.write_with(|txn| txn.compact(2)).unwrap();
        let mut txn = store.write();
        txn.delete_range(&"a".into(), &"z".into()).unwrap();
        txn.put("a".into(), "v".into(), 0).unwrap();
        txn.end();
        let mut recovered = Recovered::default();
        let mut checkpoints = vec![Checkpoint::new(3, 2, 299_175_983)];
        compare_hashes(&store, &mut checkpoints, &mut recovered).unwrap();
        assert_eq!(recovered.matched_revisions, [3]);
    }
}
