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

use super::routes::{CLUSTER_ID, PEER_URLS};
use super::tickets::Tickets;
use crate::config::Url;

/// A request can name any URLs and any sender.
const MAX_CALLERS: usize = 32;

/// Whether only a leader sends this kind of message.
pub(crate) fn is_from_leader(message: &Message) -> bool {
    use MessageType::{MsgApp, MsgHeartbeat, MsgSnap};
    matches!(message.r#type(), MsgApp | MsgHeartbeat | MsgSnap)
}

/// The callers from one cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Heard {
    cluster_id: u64,
    pub(crate) peer_urls: BTreeSet<String>,
    /// Their IDs and peer URLs.
    pub(crate) leaders: BTreeMap<u64, Vec<String>>,
}

/// Shared by the peer listeners and the startup. It records nothing until [`listen`](Self::listen) names a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Callers {
    heard: Arc<Mutex<Option<Heard>>>,
    /// Those of the startup's requests, whose recipients call back.
    pub(crate) tickets: Tickets,
}

impl Callers {
    /// Returns the callers from this cluster since the first call with its ID.
    pub(crate) fn listen(&self, cluster_id: u64) -> Heard {
        let mut heard = self.heard.lock();
        heard.take_if(|heard| heard.cluster_id != cluster_id);
        let none = Heard {
            cluster_id,
            ..Heard::default()
        };
        heard.get_or_insert(none).clone()
    }

    /// Records a request of the Raft transport. A request for a stream has no body.
    pub(crate) fn record(&self, headers: &HeaderMap, body: &[u8]) {
        let header = |name| headers.get(name)?.to_str().ok();
        let cluster_id = header(CLUSTER_ID).and_then(|hex| u64::from_str_radix(hex, 16).ok());
        if let Some(heard) = &mut *self.heard.lock()
            && cluster_id == Some(heard.cluster_id)
        {
            let urls = Url::parse_list(header(PEER_URLS).unwrap_or_default());
            let urls: Vec<_> = urls
                .iter()
                .flatten()
                .take(MAX_CALLERS)
                .map(Url::to_string)
                .collect();
            let room = MAX_CALLERS - heard.peer_urls.len();
            heard.peer_urls.extend(urls.iter().take(room).cloned());
            if let Ok(message) = Message::decode(body)
                && is_from_leader(&message)
                && heard.leaders.len() < MAX_CALLERS
            {
                heard.leaders.insert(message.from, urls);
            }
        }
    }
}
