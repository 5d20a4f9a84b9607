//! Locates etcd's buckets in a corrupt database of either engine.
use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use varve_backend::Bucket;
use varve_backend_btree::BtreeSalvage;
use varve_backend_lsm::LsmSalvage;
use varve_mvcc::schema;

use super::loss::{Loss, LossKind};
use super::records::is_valid;
use crate::dump_db::file::DbFile;

/// Records sampled to identify a bucket whose name is lost.
const SAMPLED_RECORDS: usize = 64;

/// Receives a pair, or the cause of a gap.
type Visitor<'a> = &'a mut dyn FnMut(Result<(Bytes, Bytes), String>) -> Result<()>;

#[derive(Debug)]
enum Engine {
    Btree(Box<BtreeSalvage>),
    Lsm(Box<LsmSalvage>),
}

/// A bucket as the engine knows it.
#[derive(Debug)]
struct Stored {
    /// The root page of a commit, or an LSM bucket number.
    id: u64,
    name: Option<Bytes>,
    /// Why the bucket may not be the current one.
    doubt: Option<String>,
}

#[derive(Debug)]
pub(super) struct Source {
    engine: Engine,
    buckets: BTreeMap<Bucket, Stored>,
    pub(super) is_checksummed: bool,
}

impl Source {
    pub(super) fn open(db: &DbFile, losses: &mut Vec<Loss>) -> Result<Self> {
        let fs = db.fs();
        let failed = |error| anyhow!("failed to read the database: {error}");
        let file_loss = |error: &varve_backend::Error| Loss::new(LossKind::File, error);
        let (engine, stored, is_checksummed) = if db.store.is_some() {
            let lsm = LsmSalvage::open(&fs, &db.path).map_err(failed)?;
            losses.extend(lsm.errors().iter().map(file_loss));
            // If a deletion record is lost, a recreated bucket's newer number comes first.
            let stored = lsm.buckets().into_iter().rev().map(|(id, name)| Stored {
                id: id.into(),
                name,
                doubt: None,
            });
            let stored = stored.collect();
            (Engine::Lsm(Box::new(lsm)), stored, true)
        } else {
            let mut btree = BtreeSalvage::open_with_checksums(&fs, &db.path).map_err(failed)?;
            losses.extend(btree.errors().iter().map(file_loss));
            let stored = btree_buckets(&mut btree, losses);
            let digest = db.digest().map_or(Some(false), |digest| digest.matches());
            if digest == Some(false) {
                let path = db.path.display();
                let message = format!("{path}: SHA-256 mismatch; any key or value may be corrupt");
                losses.push(Loss::new(LossKind::Checksum, message));
            }
            (Engine::Btree(Box::new(btree)), stored, digest == Some(true))
        };
        let mut source = Self {
            engine,
            buckets: BTreeMap::new(),
            is_checksummed,
        };
        losses.extend(source.assign(stored));
        Ok(source)
    }

    /// Matches stored buckets to the schema by name, and otherwise by content. Earlier ones win.
    /// Returns a loss for each bucket that is left over.
    fn assign(&mut self, stored: Vec<Stored>) -> Vec<Loss> {
        let mut unknown = Vec::new();
        for stored in stored {
            let name = stored.name.as_deref();
            match schema::ALL_BUCKETS
                .into_iter()
                .find(|b| Some(b.as_bytes()) == name)
            {
                Some(bucket) => drop(self.buckets.entry(bucket).or_insert(stored)),
                None => unknown.push(stored),
            }
        }
        let mut losses = Vec::new();
        for mut stored in unknown {
            let label = match &stored.name {
                Some(name) => format!("\"{}\"", name.escape_ascii()),
                None => format!("number {}", stored.id),
            };
            match self.identify(&stored) {
                Some(bucket) => {
                    stored.doubt = Some(format!("identified by its contents as bucket {label}"));
                    self.buckets.insert(bucket, stored);
                }
                None => {
                    let message = format!("skipped the unknown bucket {label}");
                    losses.push(Loss::new(LossKind::UnknownBucket, message));
                }
            }
        }
        losses.dedup();
        losses
    }

    /// The only missing bucket in which the first records would be valid.
    fn identify(&mut self, stored: &Stored) -> Option<Bucket> {
        let mut candidates = schema::ALL_BUCKETS.to_vec();
        candidates.retain(|bucket| !self.buckets.contains_key(bucket));
        let mut sampled = 0;
        // The error only ends the read early.
        let (Ok(()) | Err(())) = self.engine.read(stored, &mut |pair| {
            if let Ok((key, value)) = pair {
                candidates.retain(|bucket| is_valid(*bucket, &key, &value));
                sampled += 1;
            }
            (sampled < SAMPLED_RECORDS).then_some(()).ok_or(())
        });
        match candidates[..] {
            [bucket] if sampled > 0 => Some(bucket),
            _ => None,
        }
    }

    pub(super) fn read_bucket(&mut self, bucket: Bucket, visit: Visitor<'_>) -> Result<()> {
        let Some(stored) = self.buckets.get(&bucket) else {
            return visit(Err("the bucket is missing".to_owned()));
        };
        self.engine.read(stored, &mut |pair| {
            visit(pair.map_err(|gap| gap.to_string()))
        })?;
        stored
            .doubt
            .clone()
            .map_or(Ok(()), |doubt| visit(Err(doubt)))
    }

    pub(super) fn has_page_checksums(&self) -> bool {
        matches!(&self.engine, Engine::Btree(btree) if btree.has_checksums().unwrap_or(false))
    }

    /// The pages with a wrong checksum in the bucket that was just read. See [`BtreeSalvage::mismatches`].
    pub(super) fn mismatches(&self, bucket: Bucket) -> &[(varve_backend::Error, Vec<Bytes>)] {
        match &self.engine {
            Engine::Btree(btree) if self.buckets.contains_key(&bucket) => btree.mismatches(),
            _ => &[],
        }
    }

    pub(super) fn read_unreferenced(
        &self,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<()>,
    ) -> Result<()> {
        match &self.engine {
            Engine::Btree(btree) => btree.read_unreferenced(visit),
            Engine::Lsm(lsm) => lsm.read_unreferenced(visit),
        }
    }
}

impl Engine {
    fn read<E>(
        &mut self,
        stored: &Stored,
        visit: &mut impl FnMut(varve_backend::Result<(Bytes, Bytes)>) -> Result<(), E>,
    ) -> Result<(), E> {
        match self {
            Self::Btree(btree) => {
                btree.read_bucket(stored.id, stored.name.as_deref().unwrap_or_default(), visit)
            }
            Self::Lsm(lsm) => lsm.read_bucket(u32::try_from(stored.id).unwrap_or(0), visit),
        }
    }
}

/// The buckets of the newest commit. If its root is corrupt, those of older commits follow.
fn btree_buckets(btree: &mut BtreeSalvage, losses: &mut Vec<Loss>) -> Vec<Stored> {
    let mut stored = Vec::new();
    let mut is_intact = false;
    if let Some(newest) = btree.metas().first() {
        let doubt = "a meta page is invalid, so the newest commit may be missing";
        let doubt = (btree.metas().len() < 2).then(|| doubt.to_owned());
        is_intact = true;
        for name in btree.buckets(newest.root) {
            match name {
                Ok(name) => stored.push(Stored {
                    id: newest.root,
                    name: Some(name),
                    doubt: doubt.clone(),
                }),
                Err(error) => {
                    is_intact = false;
                    losses.push(Loss::new(LossKind::File, error));
                }
            }
        }
    }
    if is_intact {
        return stored;
    }
    // An old root's pages may have been reused, so its records are validated like any others.
    let mut roots = btree.scan_roots();
    let previous = btree.metas().get(1).map(|meta| meta.root);
    roots.sort_by_cached_key(|root| (Some(*root) == previous, consistent_index(btree, *root)));
    for root in roots.into_iter().rev() {
        for name in btree.buckets(root).into_iter().flatten() {
            if !stored
                .iter()
                .any(|known| known.name.as_ref() == Some(&name))
            {
                stored.push(Stored {
                    id: root,
                    name: Some(name),
                    doubt: Some(format!(
                        "read from page {root}, which may be an older commit"
                    )),
                });
            }
        }
    }
    stored
}

/// The big-endian consistent index under a root, which orders commits.
fn consistent_index(btree: &mut BtreeSalvage, root: u64) -> Option<Bytes> {
    let found = btree.read_bucket(root, schema::META.as_bytes(), &mut |pair| match pair {
        Ok((key, value)) if key == schema::META_CONSISTENT_INDEX => Err(value),
        _ => Ok(()),
    });
    found.err()
}
