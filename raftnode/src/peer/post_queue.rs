//! The messages that wait to be posted to one peer.
//!
//! Proposals, reads and other messages have separate queues. After a partition, the responses to a backlog of heartbeats
//! would otherwise displace client requests. Only proposals are never retransmitted, so their queue is as large as a
//! stream's. Each POST takes a round trip, so waiting proposals are merged into one message.
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{EntryType, Message, MessageType};

use super::stream::{QUEUE_BYTES, QUEUE_MESSAGES};

/// etcd's bound, which is enough for an outage of under a second.
const RAFT_MESSAGES: usize = 64;
/// The size up to which proposals are merged. etcd uses the same limit for appends.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Debug)]
struct Proposal {
    message: Message,
    queued_at: Instant,
    bytes: OwnedSemaphorePermit,
}

#[derive(Debug)]
pub(super) struct Sender {
    raft: mpsc::Sender<Message>,
    reads: mpsc::Sender<Message>,
    proposals: mpsc::Sender<Proposal>,
    bytes: Arc<Semaphore>,
}

#[derive(Debug)]
pub(super) struct Receiver {
    raft: mpsc::Receiver<Message>,
    reads: mpsc::Receiver<Message>,
    proposals: mpsc::Receiver<Proposal>,
    /// The head of `proposals`, if it did not fit into the last batch.
    held: Option<Proposal>,
    max_age: Duration,
}

/// Proposals are dropped after `max_age`, so that they are not applied long after their clients gave up.
pub(super) fn channel(max_age: Duration) -> (Sender, Receiver) {
    let (raft, reads) = (mpsc::channel(RAFT_MESSAGES), mpsc::channel(RAFT_MESSAGES));
    let proposals = mpsc::channel(QUEUE_MESSAGES);
    let sender = Sender {
        raft: raft.0,
        reads: reads.0,
        proposals: proposals.0,
        bytes: Arc::new(Semaphore::new(QUEUE_BYTES)),
    };
    (
        sender,
        Receiver {
            raft: raft.1,
            reads: reads.1,
            proposals: proposals.1,
            held: None,
            max_age,
        },
    )
}

impl Sender {
    /// Returns false if the message was dropped because its queue is full.
    pub(super) fn send(&self, message: Message) -> bool {
        match message.r#type() {
            MessageType::MsgProp => self.send_proposal(message),
            MessageType::MsgReadIndex | MessageType::MsgReadIndexResp => {
                self.reads.try_send(message).is_ok()
            }
            _ => self.raft.try_send(message).is_ok(),
        }
    }

    fn send_proposal(&self, message: Message) -> bool {
        let size = u32::try_from(message.encoded_len().min(QUEUE_BYTES)).unwrap_or(u32::MAX);
        let Ok(bytes) = Arc::clone(&self.bytes).try_acquire_many_owned(size) else {
            return false;
        };
        let request = Proposal {
            message,
            queued_at: Instant::now(),
            bytes,
        };
        self.proposals.try_send(request).is_ok()
    }
}

impl Receiver {
    /// Serves all queues equally. Calls `expired` for each dropped proposal. Returns `None` once the sender is dropped.
    pub(super) async fn recv(&mut self, mut expired: impl FnMut()) -> Option<Message> {
        loop {
            let has_held = self.held.is_some();
            let request = tokio::select! {
                message = self.raft.recv() => return message,
                message = self.reads.recv() => return message,
                request = async { self.held.take() }, if has_held => request?,
                request = self.proposals.recv(), if !has_held => request?,
            };
            if request.queued_at.elapsed() < self.max_age {
                return Some(self.batch(request));
            }
            expired();
        }
    }

    /// Appends the proposals that follow `first`. They are newer, so they have not expired.
    fn batch(&mut self, first: Proposal) -> Message {
        let (mut batch, mut size) = (first.message, first.bytes.num_permits());
        let Some(header) = batch_header(&mut batch) else {
            return batch;
        };
        while let Ok(mut next) = self.proposals.try_recv() {
            size += next.bytes.num_permits();
            if size > BATCH_BYTES || batch_header(&mut next.message).as_ref() != Some(&header) {
                self.held = Some(next);
                break;
            }
            batch.entries.append(&mut next.message.entries);
        }
        batch
    }
}

/// Everything but the entries. It must match within a batch, because a proposal can be bound to a term.
///
/// Returns `None` for a configuration change, since the leader may delay the whole message.
fn batch_header(message: &mut Message) -> Option<Message> {
    let entries = std::mem::take(&mut message.entries);
    let is_normal = entries
        .iter()
        .all(|entry| entry.r#type() == EntryType::EntryNormal);
    let header = (is_normal && !entries.is_empty()).then(|| message.clone());
    message.entries = entries;
    header
}

#[cfg(test)]
mod tests {
    use varve_proto::raftpb::Entry;

    use super::*;

    #[test]
    fn reads_do_not_share_a_queue() {
        let (sender, _receiver) = channel(Duration::MAX);
        let send = |kind: MessageType| {
            sender.send(Message {
                r#type: kind.into(),
                ..Message::default()
            })
        };
        while send(MessageType::MsgProp) || send(MessageType::MsgHeartbeatResp) {}
        assert!(send(MessageType::MsgReadIndex));
    }

    #[tokio::test]
    async fn proposals_are_merged_in_order_by_term_type_and_size() {
        use EntryType::{EntryConfChange, EntryNormal};
        let (sender, mut receiver) = channel(Duration::MAX);
        let large = BATCH_BYTES / 2;
        let proposals = [
            (1, EntryNormal, 1),
            (1, EntryNormal, 1),
            (2, EntryNormal, 1),
            (2, EntryConfChange, 1),
            (2, EntryNormal, large),
            (2, EntryNormal, large),
            (2, EntryNormal, 1),
        ];
        for (index, (term, kind, size)) in (0..).zip(proposals) {
            let entry = Entry {
                index,
                r#type: kind.into(),
                data: Some(vec![0; size].into()),
                ..Entry::default()
            };
            assert!(sender.send(Message {
                r#type: MessageType::MsgProp.into(),
                term,
                entries: vec![entry],
                ..Message::default()
            }));
        }
        for expected in [&[0, 1][..], &[2], &[3], &[4], &[5, 6]] {
            let batch = receiver.recv(|| panic!("expired")).await.unwrap();
            let indexes: Vec<_> = batch.entries.iter().map(|entry| entry.index).collect();
            assert_eq!(indexes, expected);
        }
        assert_eq!(sender.bytes.available_permits(), QUEUE_BYTES);
    }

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
        let mut expired = 0;
        assert!(
            tokio::time::timeout(Duration::ZERO, receiver.recv(|| expired += 1))
                .await
                .is_err()
        );
        assert_eq!(expired, 1);
        assert!(sender.send(proposal));
    }
}
