//! `--prefix-quota`: a limit on the live bytes under a prefix.
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use arc_swap::ArcSwap;
use bytes::Bytes;
use varve_machine::apply::txn::{FlatTxn, Op};
use varve_mvcc::store::{RangeOptions, Store};
use varve_proto::etcdserverpb::PutRequest;
use varve_proto::rpc::{Code, Status};

use crate::observe::metrics::LimitUsage;

/// About what a stored key adds to its name and value: revisions, version and field tags.
const KEY_OVERHEAD: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct PrefixQuotas(ArcSwap<Vec<Quota>>);

#[derive(Debug)]
struct Quota {
    prefix: String,
    start: Bytes,
    end: Bytes,
    limit: u64,
    /// Bytes that this member has admitted but not yet applied.
    in_flight: Arc<AtomicU64>,
}

impl Quota {
    fn used(&self, store: &Store) -> u64 {
        store.read().range_size(&self.start, &self.end).bytes
    }
}

/// Counts a write against a quota until it has been applied.
#[derive(Debug)]
pub(crate) struct Reservation {
    in_flight: Arc<AtomicU64>,
    bytes: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.in_flight.fetch_sub(self.bytes, SeqCst);
    }
}

impl PrefixQuotas {
    pub(crate) fn new(limits: &[(String, u64)]) -> Self {
        let quotas = Self::default();
        quotas.set(limits);
        quotas
    }

    /// Replaces the quotas. A prefix that still has one keeps its reservations.
    pub(crate) fn set(&self, limits: &[(String, u64)]) {
        let old = self.0.load();
        let quotas = limits.iter().map(|(prefix, limit)| {
            let range = RangeOptions::prefix(prefix.clone());
            let old = old.iter().find(|quota| quota.prefix == *prefix);
            Quota {
                prefix: prefix.clone(),
                start: range.key,
                end: range.end,
                limit: *limit,
                in_flight: old.map_or_else(Arc::default, |old| Arc::clone(&old.in_flight)),
            }
        });
        self.0.store(Arc::new(quotas.collect()));
    }

    /// Each quota with the live bytes under its prefix.
    pub(crate) fn usage(&self, store: &Store) -> Vec<LimitUsage> {
        let usage = |quota: &Quota| LimitUsage {
            name: quota.prefix.clone(),
            limit: quota.limit,
            used: quota.used(store),
        };
        self.0.load().iter().map(usage).collect()
    }

    /// The puts that a quota covers.
    pub(crate) fn covered<'a>(
        &self,
        puts: impl Iterator<Item = &'a PutRequest>,
    ) -> Vec<PutRequest> {
        let quotas = self.0.load();
        let is_covered = |put: &&PutRequest| {
            quotas
                .iter()
                .any(|quota| put.key.starts_with(quota.prefix.as_bytes()))
        };
        puts.filter(is_covered).cloned().collect()
    }

    /// Reserves the [`growth`] of keys under each prefix. A put that does not grow its key is always allowed.
    pub(crate) fn reserve(
        &self,
        store: &Store,
        growth: &[(Bytes, u64)],
    ) -> Result<Vec<Reservation>, Status> {
        let mut reservations = Vec::new();
        for quota in self.0.load().iter() {
            let own = growth
                .iter()
                .filter(|(key, _)| key.starts_with(quota.prefix.as_bytes()));
            let bytes: u64 = own.map(|(_, bytes)| bytes).sum();
            if bytes == 0 {
                continue;
            }
            // Reserve before reading the store, so that a write that is applied in between is not missed.
            let in_flight = quota.in_flight.fetch_add(bytes, SeqCst) + bytes;
            reservations.push(Reservation {
                in_flight: Arc::clone(&quota.in_flight),
                bytes,
            });
            if quota.used(store) + in_flight > quota.limit {
                let Quota { prefix, limit, .. } = quota;
                return Err(Status::new(
                    Code::ResourceExhausted,
                    format!(
                        "varve: prefix {prefix:?} would exceed its quota of {limit} bytes (--prefix-quota)"
                    ),
                ));
            }
        }
        Ok(reservations)
    }
}

/// The key of a put, and the bytes that it adds. This reads the current value.
pub(crate) fn growth(store: &Store, put: &PutRequest) -> Result<(Bytes, u64), Status> {
    let bytes = match store.read().get(&put.key)? {
        Some(old) => put.value.len().saturating_sub(old.value.len()),
        None => put.key.len() + put.value.len() + KEY_OVERHEAD,
    };
    Ok((put.key.clone(), bytes as u64))
}

/// The puts in all branches of a transaction.
pub(crate) fn puts(txn: &FlatTxn) -> impl Iterator<Item = &PutRequest> + Clone {
    let operations = txn
        .levels()
        .iter()
        .flat_map(|level| level.success.iter().chain(&level.failure));
    operations.filter_map(|op| match op {
        Op::Put(put) => Some(put),
        _ => None,
    })
}
