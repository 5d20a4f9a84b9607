//! The members that address this one before it runs.
//!
//! A cluster keeps dialing a member that is down. For a member whose flags and files name no peer, those requests are
//! the only sign that it has a cluster.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::HeaderMap;
use parking_lot::Mutex;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Message, MessageType};
use varve_raftnode::membership::cluster_id;
use varve_state::layout::DataDir;
use varve_state::recover::Provenance;
use varve_vfs::DynFs;

use super::routes::{CLUSTER_ID, PEER_URLS, RAFT_TO};
use super::tickets::Tickets;
use crate::config::Url;

/// A request can name any URLs and any sender.
const MAX_CALLERS: usize = 32;

/// Whether only a leader sends this kind of message.
pub(crate) fn is_from_leader(message: &Message) -> bool {
    use MessageType::{MsgApp, MsgHeartbeat, MsgSnap};
    matches!(message.r#type(), MsgApp | MsgHeartbeat | MsgSnap)
}

/// An empty or restored member, whose real cluster can have another cluster ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Founder {
    /// Derived from its peer URLs and its token.
    pub(crate) id: u64,
    /// The IDs in the restore's source. Its own among them differs from `id` if it was added at run time, or has moved.
    pub(crate) former_ids: Vec<u64>,
}

impl Founder {
    /// Returns `None` unless a restore created the cluster `cluster_id` in the directory of the member `id`.
    pub(crate) fn restored(fs: &DynFs, dir: &DataDir, cluster_id: u64, id: u64) -> Option<Self> {
        Provenance::is_restore(fs, dir, cluster_id).then(|| Self {
            id,
            former_ids: Provenance::former_ids(fs, dir),
        })
    }

    pub(crate) fn has_id(&self, id: u64) -> bool {
        id == self.id || self.former_ids.contains(&id)
    }

    /// Whether a request from the cluster `from` to the member `to` shows that this member belongs to that cluster.
    ///
    /// A restore changes the cluster ID, and a rejoin changes the member ID.
    pub(crate) fn is_claimed(&self, from: u64, to: Option<u64>) -> bool {
        to.is_some_and(|to| self.has_id(to)) || from == cluster_id([self.id])
    }
}

/// The member that listens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Callee {
    pub(crate) cluster_id: u64,
    pub(crate) founder: Option<Founder>,
}

/// The callers from a member's cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Heard {
    callee: Callee,
    pub(crate) peer_urls: BTreeSet<String>,
    /// Their IDs and peer URLs.
    pub(crate) leaders: BTreeMap<u64, Vec<String>>,
    /// The peer URLs of callers from other clusters, and their IDs if they lead. A cluster that was restored and has then
    /// replaced its founder is among these.
    pub(crate) strangers: BTreeMap<Vec<String>, Option<u64>>,
}

impl Heard {
    /// Adds a caller from the member's cluster. `leader` is its ID, if it leads.
    pub(crate) fn add(&mut self, urls: Vec<String>, leader: Option<u64>) {
        let room = MAX_CALLERS - self.peer_urls.len();
        self.peer_urls.extend(urls.iter().take(room).cloned());
        if let Some(id) = leader.filter(|_| self.leaders.len() < MAX_CALLERS) {
            self.leaders.insert(id, urls);
        }
    }
}

/// Shared by the peer listeners and the startup. It records nothing until [`listen`](Self::listen) names a member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Callers {
    heard: Arc<Mutex<Option<Heard>>>,
    /// Those of the startup's requests, whose recipients call back.
    pub(crate) tickets: Tickets,
}

impl Callers {
    /// Returns the callers since the first call with this `callee`.
    pub(crate) fn listen(&self, callee: Callee) -> Heard {
        let mut heard = self.heard.lock();
        heard.take_if(|heard| heard.callee != callee);
        let none = Heard {
            callee,
            ..Heard::default()
        };
        heard.get_or_insert(none).clone()
    }

    /// Records a request of the Raft transport. A request for a stream has no body.
    pub(crate) fn record(&self, headers: &HeaderMap, body: &[u8]) {
        let header = |name| headers.get(name)?.to_str().ok();
        let id = |name| u64::from_str_radix(header(name)?, 16).ok();
        let mut heard = self.heard.lock();
        let (Some(heard), Some(from)) = (&mut *heard, id(CLUSTER_ID)) else {
            return;
        };
        let message = Message::decode(body).ok();
        let to = id(RAFT_TO).or(message.as_ref().map(|it| it.to));
        let is_own = from == heard.callee.cluster_id
            || (heard.callee.founder.as_ref()).is_some_and(|founder| founder.is_claimed(from, to));
        let urls = Url::parse_list(header(PEER_URLS).unwrap_or_default());
        let urls: Vec<_> = urls
            .iter()
            .flatten()
            .take(MAX_CALLERS)
            .map(Url::to_string)
            .collect();
        let leader = message.filter(is_from_leader).map(|it| it.from);
        if is_own {
            heard.add(urls, leader);
        } else if heard.strangers.len() < MAX_CALLERS {
            let known = heard.strangers.entry(urls).or_default();
            *known = leader.or(*known);
        }
    }
}
