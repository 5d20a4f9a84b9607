//! The Raft messages that members hand to the network.

use std::sync::Arc;

use parking_lot::Mutex;
use varve_proto::raftpb::Message;
use varve_raftnode::{StateExport, Transport};

/// The messages that the world has not yet taken. A `MsgSnap` comes with its database.
pub(super) type Outbox = Arc<Mutex<Vec<(Message, Option<StateExport>)>>>;

/// A member's transport.
#[derive(Default)]
pub(super) struct Port(pub(super) Outbox);

impl Transport for Port {
    fn send(&self, messages: Vec<Message>) {
        self.0
            .lock()
            .extend(messages.into_iter().map(|message| (message, None)));
    }

    fn send_snapshot(&self, message: Message, state: StateExport) {
        self.0.lock().push((message, Some(state)));
    }
}

/// A message on its way between two slots.
#[derive(Clone, Debug)]
pub(super) struct Packet {
    pub(super) message: Message,
    pub(super) from: u64,
    pub(super) to: u64,
    /// The sender's cluster ID, history and start.
    pub(super) cluster: u64,
    pub(super) history: usize,
    pub(super) start: u64,
}
