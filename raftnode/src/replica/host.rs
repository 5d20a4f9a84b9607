//! Passes messages and reports from the transport to the node.
use std::sync::Arc;

use varve_proto::raftpb::Message;

use super::shared::Shared;
use super::state::ReplicatedState;
use crate::error::RequestError;
use crate::node::Node;
use crate::peer::{PeerHost, ReceiveError};
use crate::state_machine::Observer as _;

pub(super) struct Host<S: ReplicatedState> {
    pub(super) id: u64,
    pub(super) initial_members: Vec<u64>,
    pub(super) node: Node,
    pub(super) shared: Arc<Shared<S>>,
}

impl<S: ReplicatedState> PeerHost for Host<S> {
    fn receive(&self, message: Message) -> Result<(), ReceiveError> {
        if self.is_removed(message.from) {
            return Err(ReceiveError::Removed);
        }
        if message.to != self.id {
            return Err(ReceiveError::NotForUs);
        }
        self.node.receive(message).map_err(|error| match error {
            RequestError::TooMany => ReceiveError::Busy,
            other => ReceiveError::Other(other.to_string()),
        })
    }

    fn is_removed(&self, id: u64) -> bool {
        self.shared.cluster.read().is_removed(id)
    }

    fn report_reached(&self, id: u64) {
        self.node.report_reached(id);
    }

    fn report_unknown(&self, id: u64) {
        if !self.initial_members.contains(&id) {
            self.node.report_grown();
        }
    }

    fn report_down(&self, id: u64) {
        self.node.report_down(id);
    }

    fn report_unreachable(&self, id: u64) {
        self.node.report_unreachable(id);
    }

    fn applied(&self) -> u64 {
        self.node.published().applied().get()
    }

    fn appended_bytes(&self) -> u64 {
        self.node.published().appended_bytes()
    }

    fn report_snapshot(&self, id: u64, sent: bool) {
        self.node.report_snapshot(id, sent);
    }

    fn removed_by(&self, _id: u64) {
        self.shared.removed();
    }
}
