//! The messages that wait to be posted to one peer.
//!
//! Raft retransmits its own messages, so few of them are kept. Forwarded client requests have a queue as large as a
//! stream's: after a partition, the responses to a backlog of heartbeats would otherwise displace them.
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Message, MessageType};

use super::stream::{QUEUE_BYTES, QUEUE_MESSAGES};

/// etcd's bound, which is enough for an outage of under a second.
const RAFT_MESSAGES: usize = 64;

#[derive(Debug)]
struct Forwarded {
    message: Message,
    queued_at: Instant,
    _bytes: OwnedSemaphorePermit,
}

#[derive(Debug)]
pub(super) struct Sender {
    raft: mpsc::Sender<Message>,
    forwarded: mpsc::Sender<Forwarded>,
    bytes: Arc<Semaphore>,
}

#[derive(Debug)]
pub(super) struct Receiver {
    raft: mpsc::Receiver<Message>,
    forwarded: mpsc::Receiver<Forwarded>,
    max_age: Duration,
}

/// Forwarded requests are dropped after `max_age`, so that they are not applied long after their clients gave up.
pub(super) fn channel(max_age: Duration) -> (Sender, Receiver) {
    let (raft, forwarded) = (mpsc::channel(RAFT_MESSAGES), mpsc::channel(QUEUE_MESSAGES));
    let sender = Sender {
        raft: raft.0,
        forwarded: forwarded.0,
        bytes: Arc::new(Semaphore::new(QUEUE_BYTES)),
    };
    (
        sender,
        Receiver {
            raft: raft.1,
            forwarded: forwarded.1,
            max_age,
        },
    )
}

impl Sender {
    /// Returns false if the message was dropped because its queue is full.
    pub(super) fn send(&self, message: Message) -> bool {
        if !matches!(
            message.r#type(),
            MessageType::MsgProp | MessageType::MsgReadIndex | MessageType::MsgReadIndexResp
        ) {
            return self.raft.try_send(message).is_ok();
        }
        let size = u32::try_from(message.encoded_len().min(QUEUE_BYTES)).unwrap_or(u32::MAX);
        let Ok(bytes) = Arc::clone(&self.bytes).try_acquire_many_owned(size) else {
            return false;
        };
        let request = Forwarded {
            message,
            queued_at: Instant::now(),
            _bytes: bytes,
        };
        self.forwarded.try_send(request).is_ok()
    }
}

impl Receiver {
    /// Serves both queues equally. Returns `None` once the sender is dropped.
    pub(super) async fn recv(&mut self) -> Option<Message> {
        loop {
            let request = tokio::select! {
                message = self.raft.recv() => return message,
                request = self.forwarded.recv() => request?,
            };
            if request.queued_at.elapsed() < self.max_age {
                return Some(request.message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use varve_proto::raftpb::Entry;

    use super::*;

    #[tokio::test]
    async fn proposals_are_bounded_by_size_and_age() {
        let (sender, mut receiver) = channel(Duration::ZERO);
        let entry = Entry {
            data: Some(vec![0; QUEUE_BYTES / 2].into()),
            ..Entry::default()
        };
        let proposal = Message {
            r#type: MessageType::MsgProp.into(),
            entries: vec![entry],
            ..Message::default()
        };
        assert!(sender.send(proposal.clone()));
        assert!(!sender.send(proposal.clone()));
        assert!(
            tokio::time::timeout(Duration::ZERO, receiver.recv())
                .await
                .is_err()
        );
        assert!(sender.send(proposal));
    }
}
