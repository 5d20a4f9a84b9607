//! Elections.
use std::collections::VecDeque;

use bytes::Bytes;
use varve_proto::etcdserverpb::{
    Compare, PutRequest, RangeResponse, ResponseHeader, TxnRequest, WatchCreateRequest,
    WatchResponse,
};
use varve_proto::mvccpb::{KeyValue, event::EventType};

use super::queue::{Queue, Ticket};
use super::session::Session;
use crate::error::Error;
use crate::requests::range::{put, watch_prefix};
use crate::requests::txn::Operation as _;
use crate::watch::Watcher;

/// A leader election, compatible with `etcdctl elect` and Go's `concurrency.Election`.
#[derive(Clone, Debug)]
pub struct Election(Queue);

/// The leadership of an election. Dropping it resigns in the background; [`Self::resign`] waits for completion.
///
/// Stop leading when the leadership is [lost](Self::lost).
#[derive(Debug)]
#[must_use = "dropping this resigns"]
pub struct Leadership(Ticket);

impl Election {
    /// Creates a handle for `name`, without sending a request.
    pub fn new(session: &Session, name: impl AsRef<[u8]>) -> Self {
        Self(Queue::new(session, name))
    }

    /// Campaigns with `value`, which observers can read, and waits until elected. Dropping the future withdraws the
    /// candidate.
    ///
    /// # Errors
    /// [`Error::LeaseGone`] if the session ends, or [`Error::KeyLost`] if the candidate's key is deleted.
    /// Like [`Mutex::lock`](crate::Mutex::lock), it can require a new lease after the server was over its quota.
    pub async fn campaign(&self, value: impl Into<Bytes>) -> Result<Leadership, Error> {
        let value = value.into();
        let entered = self.0.enter(value.clone()).await?;
        let mut candidate = Leadership(entered.ticket);
        // An earlier campaign may have left another value. Replace it before observers see it as the leader's.
        if entered.before.is_some_and(|before| before.value != value) {
            candidate.proclaim(value).await?;
        }
        if !entered.is_first {
            self.0.wait(&mut candidate.0).await?;
        }
        Ok(candidate)
    }

    /// Returns the leader's key and value. The response is empty if there is no leader.
    pub async fn leader(&self) -> Result<RangeResponse, Error> {
        self.0.session.client().range(self.0.first()).await
    }

    /// Observes leader changes, starting with the current leader.
    pub fn observe(&self) -> Leaders {
        Leaders {
            election: self.clone(),
            phase: Phase::Look,
            found: VecDeque::new(),
        }
    }
}

impl Leadership {
    /// The leader's key.
    pub fn key(&self) -> &Bytes {
        &self.0.key
    }

    /// The key's create revision. It increases with each leader, so it can serve as a fencing token.
    pub fn revision(&self) -> i64 {
        self.0.revision
    }

    /// The header of the last response.
    pub fn header(&self) -> &ResponseHeader {
        &self.0.header
    }

    /// A transaction comparison that succeeds only while this candidate is the leader.
    pub fn is_leader(&self) -> Compare {
        self.0.is_owner()
    }

    /// The session that leads.
    pub fn session(&self) -> &Session {
        self.0.session()
    }

    /// Waits until the leadership is lost, because its key was deleted or its [session ended](Session::ended). It watches
    /// the key, so it notices a revoked lease before the session does.
    pub async fn lost(&self) {
        self.0.gone().await;
    }

    /// Updates the leader's value without a new election.
    ///
    /// # Errors
    /// [`Error::KeyLost`] if leadership was lost.
    pub async fn proclaim(&mut self, value: impl Into<Bytes>) -> Result<(), Error> {
        let put = PutRequest {
            lease: self.session().lease(),
            ..put(self.0.key.clone(), value)
        };
        let request = TxnRequest {
            compare: vec![self.is_leader()],
            success: vec![put.operation()],
            failure: Vec::new(),
        };
        let answer = self.session().client().txn(request).await?;
        if !answer.succeeded {
            return Err(self.0.lost());
        }
        self.0.header = answer.header.unwrap_or_default();
        Ok(())
    }

    /// Resigns, and waits until another candidate can be elected.
    ///
    /// # Errors
    /// No server is reachable. The request is then retried in the background.
    pub async fn resign(self) -> Result<(), Error> {
        self.0.leave().await
    }
}

/// A stream of leader changes. It reports every value of an observed leader, but can miss a short-lived leader.
#[derive(Debug)]
pub struct Leaders {
    election: Election,
    phase: Phase,
    found: VecDeque<RangeResponse>,
}

#[derive(Debug)]
enum Phase {
    /// Ask who leads.
    Look,
    /// Nobody leads, and whoever comes first will; or somebody leads until his key is deleted.
    Wait {
        is_vacant: bool,
        request: WatchCreateRequest,
        watcher: Option<Watcher>,
    },
}

impl Phase {
    fn vacant(prefix: Bytes, revision: i64) -> Self {
        Self::wait(true, watch_prefix(prefix), revision)
    }

    fn led(key: Bytes, revision: i64) -> Self {
        let request = WatchCreateRequest {
            key,
            ..WatchCreateRequest::default()
        };
        Self::wait(false, request, revision)
    }

    fn wait(is_vacant: bool, request: WatchCreateRequest, revision: i64) -> Self {
        Self::Wait {
            is_vacant,
            request: WatchCreateRequest {
                // Older etcd versions accept a watch from the compaction revision, but omit a deletion at that revision.
                start_revision: revision,
                ..request
            },
            watcher: None,
        }
    }
}

impl Leaders {
    /// Returns the next leader or proclaimed value, in `kvs[0]`. This method is cancel safe.
    pub async fn next(&mut self) -> Result<RangeResponse, Error> {
        loop {
            if let Some(found) = self.found.pop_front() {
                return Ok(found);
            }
            let client = self.election.0.session.client().seeking_leader();
            let answer = match &mut self.phase {
                Phase::Look => {
                    let answer = client.range(self.election.0.first()).await?;
                    self.look(answer);
                    continue;
                }
                Phase::Wait {
                    watcher: Some(watcher),
                    ..
                } => watcher.next().await,
                Phase::Wait {
                    request, watcher, ..
                } => match client.watch(request.clone()).await {
                    Ok(made) => {
                        *watcher = Some(made);
                        continue;
                    }
                    Err(error) => Some(Err(error)),
                },
            };
            match answer {
                Some(Ok(answer)) => self.hear(answer),
                Some(Err(Error::Compacted { .. })) | None => self.phase = Phase::Look,
                Some(Err(error)) => {
                    self.phase = Phase::Look;
                    return Err(error);
                }
            }
        }
    }

    fn look(&mut self, answer: RangeResponse) {
        let revision = answer.header.map_or(0, |header| header.revision);
        self.phase = match answer.kvs.first() {
            Some(leader) => Phase::led(leader.key.clone(), revision),
            None => Phase::vacant(self.election.0.prefix.clone(), revision),
        };
        if !answer.kvs.is_empty() {
            self.found.push_back(answer);
        }
    }

    fn hear(&mut self, answer: WatchResponse) {
        let header = answer.header.unwrap_or_default();
        for event in answer.events {
            let is_put = event.r#type() == EventType::Put;
            let Some(kv) = event.kv else {
                continue;
            };
            let is_vacant = match &self.phase {
                // The state at the start revision is already known.
                Phase::Wait {
                    is_vacant, request, ..
                } if kv.mod_revision > request.start_revision => *is_vacant,
                _ => continue,
            };
            match (is_put, is_vacant) {
                (true, true) => {
                    // Later events of this answer may be of other candidates: his own are watched from here on.
                    self.phase = Phase::led(kv.key.clone(), kv.mod_revision);
                    self.found.push_back(shown(header, kv));
                    return;
                }
                (true, false) => self.found.push_back(shown(header, kv)),
                (false, true) => {}
                (false, false) => {
                    self.phase = Phase::Look;
                    return;
                }
            }
        }
    }
}

/// A leader as [`Election::leader`] would have shown him.
fn shown(header: ResponseHeader, kv: KeyValue) -> RangeResponse {
    RangeResponse {
        header: Some(ResponseHeader {
            revision: kv.mod_revision,
            ..header
        }),
        kvs: vec![kv],
        ..RangeResponse::default()
    }
}
