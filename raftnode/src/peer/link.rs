//! One other member, as everything that deals with it shares it.
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::RwLock;
use varve_proto::raftpb::Message;

use super::Hex;
use super::config::PeerTimings;
use super::host::{PeerHost, ReceiveError};
use super::metrics::{MemberCounters, count};
use super::status::PeerStatus;
use super::url::UrlPicker;

/// The member behind the transport, once there is one and until it stops.
#[derive(Default)]
pub(crate) struct HostSlot {
    pub(super) host: RwLock<Option<Arc<dyn PeerHost>>>,
}

impl HostSlot {
    /// Not called with the lock held: the host may call the transport.
    pub(super) fn get(&self) -> Option<Arc<dyn PeerHost>> {
        self.host.read().clone()
    }
}

/// What everything that deals with one other member shares.
pub(crate) struct Link {
    pub(crate) local_id: u64,
    pub(crate) id: u64,
    pub(crate) timings: PeerTimings,
    pub(crate) picker: UrlPicker,
    pub(crate) counters: Arc<MemberCounters>,
    pub(crate) status: PeerStatus,
    /// Open streams that the member has dialed.
    pub(crate) inbound_streams: AtomicUsize,
    pub(super) host: Arc<HostSlot>,
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl Link {
    pub(crate) fn receive(&self, message: Message) -> Result<(), ReceiveError> {
        let host = self.host.get().ok_or(ReceiveError::Busy)?;
        host.receive(message)
    }

    /// Something has reached the member, or come from it.
    pub(crate) fn activate(&self) {
        if self.status.activate()
            && let Some(host) = self.host.get()
        {
            host.report_reached(self.id);
        }
    }

    /// Counts and logs a message that was dropped because its send queue is full or too slow.
    pub(crate) fn record_drop(&self) {
        count(&self.counters.sent_failures, 1);
        let active = self.status.active_since().is_some();
        // Drops are expected while the member is down.
        if active {
            tracing::warn!(
                local_member_id = %Hex(self.local_id),
                remote_peer_id = %Hex(self.id),
                remote_peer_active = active,
                "dropped internal Raft message since sending buffer is full (overloaded network)"
            );
        } else {
            tracing::debug!(
                local_member_id = %Hex(self.local_id),
                remote_peer_id = %Hex(self.id),
                remote_peer_active = active,
                "dropped Raft message since sending buffer is full (overloaded network)"
            );
        }
    }

    pub(crate) fn report_down(&self) {
        if let Some(host) = self.host.get() {
            host.report_down(self.id);
        }
    }

    pub(crate) fn report_unreachable(&self) {
        if let Some(host) = self.host.get() {
            host.report_unreachable(self.id);
        }
    }

    pub(crate) fn report_snapshot(&self, sent: bool) {
        if let Some(host) = self.host.get() {
            host.report_snapshot(self.id, sent);
        }
    }

    /// The last entry that this member applied.
    pub(crate) fn applied(&self) -> u64 {
        self.host.get().map_or(0, |host| host.applied())
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.host.get().map_or(0, |host| host.appended_bytes())
    }

    pub(crate) fn removed_from_cluster(&self) {
        if let Some(host) = self.host.get() {
            host.removed_by(self.id);
        }
    }
}
