//! Counts HTTP requests against the [`Budget`](super::Budget) while a handler buffers them.
use std::sync::{Arc, Weak};

use bytes::BytesMut;
use tokio::sync::Mutex;

use super::{Account, Charge};

/// The memory for one buffered request or message.
///
/// The maximum size is reserved at once, because requests that each hold a part could wait for each other forever.
/// Clones share the reservation, which ends when none of them needs it.
#[derive(Clone, Debug)]
pub struct ReadBudget {
    account: Arc<Account>,
    max_bytes: usize,
    shared: Arc<Mutex<Weak<Charge>>>,
    held: Option<Arc<Charge>>,
}

impl ReadBudget {
    /// A buffer of up to this size needs no reservation.
    pub const FREE_BYTES: usize = 16 << 10;

    /// Creates the budget for a buffer that can grow to `max_bytes`. Nothing is reserved yet.
    pub fn new(account: Arc<Account>, max_bytes: usize) -> Self {
        Self {
            account,
            max_bytes,
            shared: Arc::default(),
            held: None,
        }
    }

    /// Waits until the maximum size is reserved.
    pub async fn reserve(&mut self) {
        let mut shared = self.shared.lock().await;
        let charge = match shared.upgrade() {
            Some(charge) => charge,
            None => Arc::new(self.account.reserve_bound(self.max_bytes).await),
        };
        *shared = Arc::downgrade(&charge);
        self.held = Some(charge);
    }

    /// Waits until `buffer` may grow. If it has become small again, frees its spare capacity and the reservation.
    pub async fn before_read(&mut self, buffer: &mut BytesMut) {
        if buffer.len() > Self::FREE_BYTES {
            self.reserve().await;
        } else if self.held.take().is_some() {
            *buffer = BytesMut::from(&buffer[..]);
        }
    }

    /// Resolves when the client has stalled while others wait for memory. The owner of an upgraded connection must
    /// then close it.
    pub async fn revoked(&self) {
        self.account.is_cut().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::Budget;

    #[tokio::test]
    async fn reservations_leave_room_for_grpc_requests() {
        let budget = Arc::new(Budget::new(8 << 20));
        let mut bodies = [(); 8].map(|()| ReadBudget::new(budget.account(), 1 << 20));
        let admitted = bodies
            .iter_mut()
            .filter_map(|body| body.reserve().now_or_never());
        assert_eq!(admitted.count(), 4);
        assert!(budget.account().reserve(1 << 20).now_or_never().is_some());
    }

    #[tokio::test]
    async fn clones_share_a_reservation_and_other_requests_wait_for_it() {
        let budget = Arc::new(Budget::new(1 << 20));
        let [mut first, mut other] = [(); 2].map(|()| ReadBudget::new(budget.account(), 1 << 20));
        let mut clone = first.clone();
        let may_grow = |budget: &mut ReadBudget, len| {
            let mut buffer = BytesMut::zeroed(len);
            budget.before_read(&mut buffer).now_or_never().is_some()
        };
        assert!(may_grow(&mut first, 100_000) && may_grow(&mut clone, 100_000));
        drop(first);
        assert!(may_grow(&mut other, 100) && !may_grow(&mut other, 100_000));
        assert!(may_grow(&mut clone, 0) && may_grow(&mut other, 100_000));
    }
}
