//! The queue before a name: whoever has the oldest key under it is first.
//!
//! # Invariants
//! 1. A key that was put is deleted again, whatever becomes of the future that wanted it: it belongs to a [`Ticket`] from
//!    before it is put. The put runs in its own task, which deletes the key again if the ticket is gone by then.
//! 2. Within a client a key has one ticket at a time (`KeyLock`): the end of one does not delete the key of the next.
//! 3. A request that hangs at one member blocks neither the release of a key nor the next ticket.
//! 4. A delayed delete cannot remove a later ticket's key: it is conditional on a create revision that no later ticket
//!    adopts, or the key is retired.
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, oneshot};
use varve_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
    range_request::{SortOrder, SortTarget},
    response_op::Response,
};
use varve_proto::mvccpb::{KeyValue, event::EventType};

use super::session::Session;
use crate::client::Client;
use crate::error::Error;
use crate::lock_keys::{KeyLock, KeyState};
use crate::requests::range::{delete, get, range_prefix};
use crate::requests::txn::{Operation as _, created_at};
use crate::rpc::calls::Method;
use crate::rpc::status::{Code, Status};

/// These transactions compare before they write: a repetition changes nothing.
const REPEATABLE_TXN: Method = Method::repeatable("/etcdserverpb.KV/Txn");
/// Pause before the next attempt to delete a key that nobody wants any more.
const PAUSE: Duration = Duration::from_millis(500);
/// The timeout of the first such attempt. It doubles with each attempt, up to [`LONGEST_TIMEOUT`].
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);
const LONGEST_TIMEOUT: Duration = Duration::from_mins(1);
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

type KeyGuard = OwnedMutexGuard<KeyState>;

/// A name that several want.
#[derive(Clone, Debug)]
pub(super) struct Queue {
    pub(super) session: Session,
    /// The name and a slash.
    pub(super) prefix: Bytes,
    /// The session's own key.
    key: Bytes,
    lock: KeyLock,
}

/// A key in the queue. Dropping it deletes the key.
#[derive(Debug)]
pub(super) struct Ticket {
    place: Option<Place>,
    session: Session,
    pub(super) key: Bytes,
    /// When the key was created. No later holder has a lower one.
    pub(super) revision: i64,
    pub(super) header: ResponseHeader,
}

/// The key stands in the store, or may do so.
#[derive(Debug)]
struct Place {
    sole: KeyGuard,
    /// Deletes the key if the ticket is dropped outside a runtime.
    runtime: Handle,
}

/// What the store had when a key was put.
pub(super) struct Entered {
    pub(super) ticket: Ticket,
    /// The session had this key already.
    pub(super) before: Option<KeyValue>,
    pub(super) is_first: bool,
}

impl Queue {
    pub(super) fn new(session: &Session, name: impl AsRef<[u8]>) -> Self {
        let prefix = [name.as_ref(), b"/"].concat();
        // Go prints a negative number with a sign, not in two's complement.
        let sign = if session.lease() < 0 { "-" } else { "" };
        let lease = format!("{sign}{:x}", session.lease().unsigned_abs());
        let key = [&prefix, lease.as_bytes()].concat();
        Self {
            session: session.clone(),
            lock: session.client().key_lock(&key),
            key: key.into(),
            prefix: prefix.into(),
        }
    }

    /// Waits until no other ticket has the key, then puts it.
    pub(super) async fn enter(&self, value: Bytes) -> Result<Entered, Error> {
        let sole = tokio::select! {
            biased;
            sole = Arc::clone(&self.lock).lock_owned() => sole,
            () = self.session.ended() => return Err(Error::LeaseGone),
        };
        self.enter_as(sole, value).await
    }

    /// Puts the key; `None` if another ticket has it.
    pub(super) async fn try_enter(&self, value: Bytes) -> Result<Option<Entered>, Error> {
        match Arc::clone(&self.lock).try_lock_owned() {
            Ok(sole) => self.enter_as(sole, value).await.map(Some),
            Err(_) => Ok(None),
        }
    }

    async fn enter_as(&self, mut sole: KeyGuard, value: Bytes) -> Result<Entered, Error> {
        // A holder must know when its lease can expire.
        self.session.renewed_beyond(Instant::now()).await?;
        if let Some(revision) = sole.deleting {
            remove(self.session.client(), &mut sole, &self.key, revision).await?;
        }
        if sole.is_retired {
            let key = String::from_utf8_lossy(&self.key);
            let text = format!(
                "failed to reuse key {key}: an earlier delete of it may still be applied; use a new lease"
            );
            return Err(Status::new(Code::FailedPrecondition, text).into());
        }
        let ticket = Ticket {
            place: Some(Place {
                sole,
                runtime: Handle::current(),
            }),
            session: self.session.clone(),
            key: self.key.clone(),
            revision: 0,
            header: ResponseHeader::default(),
        };
        let stopped = |_| Status::new(Code::Canceled, "the runtime is shutting down");
        // On cancellation the receiver is dropped before the ticket, so one of them deletes the key after the put.
        let answer = self.put(value).await.map_err(stopped)??;
        Ok(ticket.entered(answer))
    }

    /// Puts the key in a separate task, which deletes it again if the caller was canceled.
    fn put(&self, value: Bytes) -> oneshot::Receiver<Result<TxnResponse, Error>> {
        let put = PutRequest {
            lease: self.session.lease(),
            ..crate::requests::range::put(self.key.clone(), value)
        };
        let request = TxnRequest {
            compare: vec![created_at(self.key.clone(), 0)],
            success: vec![put.operation(), self.first().operation()],
            failure: vec![get(self.key.clone()).operation(), self.first().operation()],
        };
        let (client, key) = (self.session.client().clone(), self.key.clone());
        let (lock, is_ended) = (Arc::clone(&self.lock), self.session.end_check());
        let (sender, response) = oneshot::channel();
        drop(tokio::spawn(async move {
            let response = client.scoped(REPEATABLE_TXN, request).await;
            if sender.send(response).is_err() {
                // While this is held, the key belongs to no ticket.
                let mut sole = lock.lock().await;
                clean_up(&client, &mut sole, &key, 0, is_ended).await;
            }
        }));
        response
    }

    /// Asks for the oldest key.
    pub(super) fn first(&self) -> RangeRequest {
        oldest(range_prefix(self.prefix.clone()))
    }

    /// Waits until every older key is gone.
    pub(super) async fn wait(&self, ticket: &mut Ticket) -> Result<(), Error> {
        tokio::select! {
            () = self.session.ended() => Err(Error::LeaseGone),
            turn = self.turn(ticket) => turn,
        }
    }

    async fn turn(&self, ticket: &mut Ticket) -> Result<(), Error> {
        let client = &self.session.client().seeking_leader();
        loop {
            let before = RangeRequest {
                max_create_revision: ticket.revision - 1,
                sort_order: SortOrder::Descend.into(),
                ..self.first()
            };
            let answer = client.range(before).await?;
            let revision = answer.header.map_or(0, |header| header.revision);
            let Some(before) = answer.kvs.into_iter().next() else {
                break;
            };
            deletion(client, before.key, revision).await?;
        }
        // The own key may have gone meanwhile.
        let answer = client.get(ticket.key.clone()).await?;
        match answer.kvs.first() {
            Some(own) if own.create_revision == ticket.revision => {
                ticket.header = answer.header.unwrap_or_default();
                Ok(())
            }
            _ => Err(ticket.lost()),
        }
    }
}

impl Ticket {
    /// Reads the response to the put.
    fn entered(mut self, answer: TxnResponse) -> Entered {
        let mut ranges = answer.responses.into_iter().map(|op| match op.response {
            Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
            _ => None,
        });
        let before = ranges.next().flatten();
        let oldest = ranges.next().flatten();
        self.header = answer.header.unwrap_or_default();
        self.revision = match &before {
            Some(own) => own.create_revision,
            None => self.header.revision,
        };
        Entered {
            is_first: oldest.is_none_or(|oldest| oldest.key == self.key),
            ticket: self,
            before,
        }
    }

    /// True in a transaction as long as the key stands.
    pub(super) fn is_owner(&self) -> Compare {
        created_at(self.key.clone(), self.revision)
    }

    /// Waits until the key is deleted or the session ends.
    pub(super) async fn gone(&self) {
        let client = &self.session.client().seeking_leader();
        let deleted = async {
            // The key existed at this revision.
            let mut revision = self.header.revision;
            while !matches!(deletion(client, self.key.clone(), revision).await, Ok(true)) {
                if let Ok(answer) = client.get(self.key.clone()).await {
                    if !answer
                        .kvs
                        .iter()
                        .any(|kv| kv.create_revision == self.revision)
                    {
                        return;
                    }
                    revision = answer.header.map_or(revision, |header| header.revision);
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = self.session.ended() => {}
            () = Box::pin(deleted) => {}
        }
    }

    /// Deletes the key.
    pub(super) async fn leave(mut self) -> Result<(), Error> {
        if let Some(Place { sole, .. }) = &mut self.place {
            remove(self.session.client(), sole, &self.key, self.revision).await?;
        }
        self.place = None;
        Ok(())
    }

    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    pub(super) fn lost(&self) -> Error {
        let key = self.key.clone();
        Error::KeyLost { key }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let Some(mut place) = self.place.take() else {
            return;
        };
        let runtime = Handle::try_current().unwrap_or_else(|_| place.runtime.clone());
        let (session, key, revision) = (self.session.clone(), self.key.clone(), self.revision);
        drop(runtime.spawn(async move {
            let (client, state) = (session.client(), &mut *place.sole);
            clean_up(client, state, &key, revision, || session.is_ended()).await;
            // Only now may the next ticket have the key.
            drop(place);
        }));
    }
}

/// Deletes a key if it was created at `revision`. The condition makes a delayed request harmless.
async fn remove(
    client: &Client,
    state: &mut KeyState,
    key: &Bytes,
    revision: i64,
) -> Result<(), Error> {
    let request = TxnRequest {
        compare: vec![created_at(key.clone(), revision)],
        success: vec![delete(key.clone()).operation()],
        failure: Vec::new(),
    };
    state.deleting = Some(revision);
    match client.scoped::<TxnResponse>(REPEATABLE_TXN, request).await {
        Ok(_) => {}
        // Over its quota, etcd 3.5.1 rejects every transaction, but accepts a plain delete.
        Err(Error::Status(status)) if status.message == NO_SPACE => {
            let found = client.get(key.clone()).await?.kvs;
            if found.iter().any(|kv| kv.create_revision == revision) {
                // The key stays retired if this or an earlier delete failed or was canceled.
                let was_retired = std::mem::replace(&mut state.is_retired, true);
                client.delete(key.clone()).await?;
                state.is_retired = was_retired;
            }
        }
        Err(error) => return Err(error),
    }
    state.deleting = None;
    Ok(())
}

/// Deletes an abandoned key, retrying until its session ends. `revision` is its create revision, or 0 if unknown.
async fn clean_up(
    client: &Client,
    state: &mut KeyState,
    key: &Bytes,
    mut revision: i64,
    is_ended: impl Fn() -> bool,
) {
    let mut timeout = FIRST_TIMEOUT;
    loop {
        let client = client.clone().with_timeout(timeout);
        let attempt = async {
            if revision == 0 {
                match client.get(key.clone()).await?.kvs.first() {
                    Some(found) => revision = found.create_revision,
                    None => return Ok(()),
                }
            }
            remove(&client, state, key, revision).await
        };
        let Err(error) = attempt.await else {
            return;
        };
        // Retrying a rejected request forever would keep the session alive and block its next attempt.
        let is_rejected = matches!(
            error.code(),
            Some(Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument)
        );
        if is_rejected || is_ended() {
            return;
        }
        tracing::warn!(%error, "failed to delete lock or election key; retrying");
        tokio::time::sleep(PAUSE).await;
        timeout = LONGEST_TIMEOUT.min(timeout * 2);
    }
}

/// The oldest key of a range alone.
fn oldest(range: RangeRequest) -> RangeRequest {
    RangeRequest {
        limit: 1,
        sort_target: SortTarget::Create.into(),
        sort_order: SortOrder::Ascend.into(),
        ..range
    }
}

/// Waits until a key is deleted that existed at this revision. Returns false if the watch ended without showing that.
async fn deletion(client: &Client, key: Bytes, revision: i64) -> Result<bool, Error> {
    let request = WatchCreateRequest {
        key,
        // Older etcd versions accept a watch from the compaction revision, but omit a deletion at that revision.
        start_revision: revision,
        ..WatchCreateRequest::default()
    };
    let mut watcher = match client.watch(request).await {
        Ok(watcher) => watcher,
        // The caller looks again.
        Err(Error::Compacted { .. }) => return Ok(false),
        Err(error) => return Err(error),
    };
    while let Some(answer) = watcher.next().await {
        match answer {
            Ok(answer) => {
                let mut events = answer.events.iter();
                if events.any(|event| event.r#type() == EventType::Delete) {
                    return Ok(true);
                }
            }
            Err(Error::Compacted { .. }) => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}
