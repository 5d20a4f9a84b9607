//! The transaction that [`Client::transaction`] passes to its closure.
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use varve_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use varve_proto::rpc::RpcError;

use super::stm::{Isolation, Stm};
use crate::client::Client;
use crate::error::Error;
use crate::requests::range::put;
use crate::rpc::status::{Code, Status};

/// One attempt at a serializable transaction; see [`Client::transaction`].
///
/// It reads one revision and its own writes, which are buffered until the commit. It has no range reads, because a
/// comparison on a range cannot detect a deleted key.
#[derive(Debug)]
pub struct Transaction {
    client: Client,
    stm: Stm,
    /// The buffered puts that need a lease, with its TTL in seconds.
    expiring: BTreeMap<Bytes, (Bytes, i64)>,
    lost_snapshot: bool,
}

impl Transaction {
    pub(crate) fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            stm: Stm::new(client, Isolation::Serializable),
            expiring: BTreeMap::new(),
            lost_snapshot: false,
        }
    }

    /// Returns the value of a key, including this transaction's writes.
    pub async fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        let value = self.stm.get(Bytes::copy_from_slice(key.as_ref())).await;
        let status = value.as_ref().err().and_then(Error::status);
        self.lost_snapshot |= status.is_some_and(|it| it.message == RpcError::Compacted.text());
        value
    }

    /// Returns whether a key exists, including this transaction's writes.
    pub async fn contains_key(&mut self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        Ok(self.get(key).await?.is_some())
    }

    /// Sets the value of a key and removes any TTL. An empty key is an error, which leaves the transaction unchanged.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.buffer(key.as_ref(), value.as_ref(), None)
    }

    /// Sets the value of a key that expires after `ttl`; see [`Client::put_with_ttl`].
    pub fn put_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<(), Error> {
        if ttl.is_zero() {
            return Err(Status::new(Code::InvalidArgument, "the TTL must not be zero").into());
        }
        // The server rejects a TTL that is too large.
        let seconds = i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).unwrap_or(i64::MAX);
        self.buffer(key.as_ref(), value.as_ref(), Some(seconds))
    }

    /// Deletes a key. Returns whether it existed, which makes this a read too.
    pub async fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        let existed = self.contains_key(&key).await?;
        if existed {
            self.expiring.remove(&key);
            self.stm.delete(key);
        }
        Ok(existed)
    }

    fn buffer(&mut self, key: &[u8], value: &[u8], ttl: Option<i64>) -> Result<(), Error> {
        if key.is_empty() {
            return Err(Status::new(Code::InvalidArgument, RpcError::EmptyKey.text()).into());
        }
        let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        match ttl {
            Some(ttl) => self.expiring.insert(key.clone(), (value.clone(), ttl)),
            None => self.expiring.remove(&key),
        };
        self.stm.put(key, value);
        Ok(())
    }

    /// Whether a compaction has removed the revision that this attempt reads.
    pub(crate) fn lost_snapshot(&self) -> bool {
        self.lost_snapshot
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.stm.has_writes()
    }

    /// Returns the new revision, or `None` after a conflict, which resets the transaction for another attempt.
    pub(crate) async fn commit(&mut self) -> Result<Option<i64>, Error> {
        let mut leases = BTreeMap::new();
        let outcome = self.commit_with(&mut leases).await;
        let is_rejected = match &outcome {
            Ok(revision) => revision.is_none(),
            Err(error) => error.status().is_some_and(Status::is_rejection),
        };
        if is_rejected {
            for id in leases.into_values() {
                // The lease has no keys, and expires by itself if this fails.
                drop(self.client.lease_revoke(LeaseRevokeRequest { id }).await);
            }
        }
        outcome
    }

    /// Grants one lease for each distinct TTL, and records it in `leases`.
    async fn commit_with(&mut self, leases: &mut BTreeMap<i64, i64>) -> Result<Option<i64>, Error> {
        for (key, (value, ttl)) in std::mem::take(&mut self.expiring) {
            let lease = match leases.get(&ttl).copied() {
                Some(lease) => lease,
                None => {
                    let request = LeaseGrantRequest { ttl, id: 0 };
                    let lease = self.client.lease_grant(request).await?.id;
                    leases.insert(ttl, lease);
                    lease
                }
            };
            self.stm.put_with(PutRequest {
                lease,
                ..put(key, value)
            });
        }
        let response = self.stm.commit_tracked().await?;
        Ok(response.map(|response| response.header.map_or(0, |header| header.revision)))
    }
}
