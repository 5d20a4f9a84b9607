//! Transactions that read first and decide what to write.
//!
//! Source of the isolation levels: etcd `client/v3/concurrency/stm.go`.
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use varve_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, TxnRequest, TxnResponse, compare::CompareResult,
    response_op::Response,
};
use varve_proto::mvccpb::KeyValue;

use crate::client::Client;
use crate::error::Error;
use crate::requests::range::{delete, get};
use crate::requests::txn::{Operation as _, modified_at};

/// The isolation level of a transaction. The names match etcd's Go client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Like [`Self::Serializable`], and keys that were written without being read have not changed since the first read.
    #[default]
    SerializableSnapshot,
    /// All reads are of one revision, and none of the keys read has changed since.
    Serializable,
    /// Rereading a key returns the same value, and the commit fails if any key read has changed.
    RepeatableReads,
    /// Reads are not validated at commit.
    ReadCommitted,
}

/// An optimistic transaction (software transactional memory). Writes are buffered until [`Self::commit`], which
/// applies them only if there is no conflict.
///
/// ```no_run
/// # async fn example(client: varve_client::Client) -> Result<(), varve_client::Error> {
/// use varve_client::{Isolation, Stm};
///
/// // Swaps two values.
/// let mut stm = Stm::new(&client, Isolation::default());
/// loop {
///     let (a, b) = (stm.get("a").await?, stm.get("b").await?);
///     stm.put("a", b.unwrap_or_default());
///     stm.put("b", a.unwrap_or_default());
///     if stm.commit().await?.is_some() {
///         break;
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Stm {
    client: Client,
    isolation: Isolation,
    reads: HashMap<Bytes, Read>,
    /// What the store had when the last attempt failed: it saves the next one its reads.
    ahead: HashMap<Bytes, Read>,
    /// `None`: the key is deleted.
    writes: BTreeMap<Bytes, Option<PutRequest>>,
}

#[derive(Clone, Debug)]
struct Read {
    found: Option<KeyValue>,
    /// The store's revision at that moment.
    revision: i64,
}

impl Stm {
    /// Begins a transaction.
    pub fn new(client: &Client, isolation: Isolation) -> Self {
        Self {
            client: client.clone(),
            isolation,
            reads: HashMap::new(),
            ahead: HashMap::new(),
            writes: BTreeMap::new(),
        }
    }

    /// The value of a key as this transaction sees it, with its own writes.
    pub async fn get(&mut self, key: impl Into<Bytes>) -> Result<Option<Bytes>, Error> {
        let key = key.into();
        if let Some(written) = self.writes.get(&key) {
            return Ok(written.as_ref().map(|put| put.value.clone()));
        }
        let read = self.read(key).await?;
        Ok(read.found.as_ref().map(|found| found.value.clone()))
    }

    /// Returns a key's mod revision, ignoring buffered writes, or 0 if it does not exist.
    pub async fn revision(&mut self, key: impl Into<Bytes>) -> Result<i64, Error> {
        let read = self.read(key.into()).await?;
        Ok(read.found.as_ref().map_or(0, |found| found.mod_revision))
    }

    /// Buffers a put.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.put_with(crate::requests::range::put(key, value));
    }

    /// Buffers a put with options, such as a lease.
    pub fn put_with(&mut self, request: PutRequest) {
        self.writes.insert(request.key.clone(), Some(request));
    }

    /// Buffers a delete.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.writes.insert(key.into(), None);
    }

    /// Commits the buffered writes. On a conflict, it writes nothing, resets the transaction and returns `None`.
    /// The caller must then repeat its reads and writes.
    ///
    /// # Errors
    /// The request failed, and may have been applied. The reads and writes stay buffered, so create a new [`Stm`]
    /// to start over.
    pub async fn commit(&mut self) -> Result<Option<TxnResponse>, Error> {
        let (request, read) = self.request();
        let answer = self.client.txn(request).await?;
        Ok(self.finish(read, answer))
    }

    /// Like [`Self::commit`], but distinguishes [`Error::OutcomeUnknown`].
    pub(super) async fn commit_tracked(&mut self) -> Result<Option<TxnResponse>, Error> {
        let (request, read) = self.request();
        let answer = self.client.txn_tracked(request).await?;
        Ok(self.finish(read, answer))
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    /// The commit request, and the keys that it reads after a conflict.
    fn request(&self) -> (TxnRequest, Vec<Bytes>) {
        // Only the serializable levels reuse these reads after a conflict.
        let read = self.reads.keys().filter(|_| self.reads_one_revision());
        let read: Vec<Bytes> = read.cloned().collect();
        let writes = self.writes.iter().map(|(key, write)| match write {
            Some(put) => put.clone().operation(),
            None => delete(key.clone()).operation(),
        });
        let request = TxnRequest {
            compare: self.conditions(),
            success: writes.collect(),
            failure: read
                .iter()
                .map(|key| get(key.clone()).operation())
                .collect(),
        };
        (request, read)
    }

    fn finish(&mut self, read: Vec<Bytes>, answer: TxnResponse) -> Option<TxnResponse> {
        self.writes.clear();
        self.reads.clear();
        self.ahead.clear();
        if answer.succeeded {
            return Some(answer);
        }
        let revision = answer.header.map_or(0, |header| header.revision);
        let found = answer.responses.into_iter().map(|op| match op.response {
            Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
            _ => None,
        });
        let found = found.map(|found| Read { found, revision });
        self.ahead = read.into_iter().zip(found).collect();
        None
    }

    fn reads_one_revision(&self) -> bool {
        use Isolation::{Serializable, SerializableSnapshot};
        matches!(self.isolation, Serializable | SerializableSnapshot)
    }

    /// The revision of the first read.
    fn base(&self) -> Option<i64> {
        self.reads.values().map(|read| read.revision).min()
    }

    async fn read(&mut self, key: Bytes) -> Result<&Read, Error> {
        if !self.reads.contains_key(&key) {
            let read = self.fetch(&key).await?;
            self.reads.insert(key.clone(), read);
        }
        Ok(&self.reads[&key])
    }

    async fn fetch(&mut self, key: &Bytes) -> Result<Read, Error> {
        let base = self.base();
        if let Some(read) = self.ahead.remove(key)
            && base.is_none_or(|base| base == read.revision)
        {
            return Ok(read);
        }
        let one_revision = self.reads_one_revision();
        let request = RangeRequest {
            revision: base.filter(|_| one_revision).unwrap_or_default(),
            // A member that is behind does not have the revision of the first read yet: those reads ask the leader.
            serializable: !one_revision,
            ..get(key.clone())
        };
        let answer = self.client.range(request).await?;
        let revision = answer.header.map_or(0, |header| header.revision);
        Ok(Read {
            found: answer.kvs.into_iter().next(),
            revision: base.filter(|_| one_revision).unwrap_or(revision),
        })
    }

    fn conditions(&self) -> Vec<Compare> {
        if self.isolation == Isolation::ReadCommitted {
            return Vec::new();
        }
        let reads = self.reads.iter().map(|(key, read)| {
            let revision = read.found.as_ref().map_or(0, |found| found.mod_revision);
            modified_at(key.clone(), revision)
        });
        let mut conditions: Vec<Compare> = reads.collect();
        if self.isolation == Isolation::SerializableSnapshot
            && let Some(base) = self.base()
        {
            let unread = self
                .writes
                .keys()
                .filter(|key| !self.reads.contains_key(*key));
            conditions.extend(unread.map(|key| Compare {
                result: CompareResult::Less.into(),
                ..modified_at(key.clone(), base + 1)
            }));
        }
        conditions
    }
}
