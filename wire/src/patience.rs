//! How many frames a client may send that cost work and lead nowhere.

use std::time::Duration;

/// A supply that such frames use up. Responses and time refill it.
#[derive(Debug)]
pub(crate) struct Patience {
    most: u32,
    left: u32,
    refilled: Duration,
}

impl Patience {
    pub(crate) const fn new(most: u32) -> Self {
        Self {
            most,
            left: most,
            refilled: Duration::ZERO,
        }
    }

    /// Credits a finished response or a DATA frame. gRPC clients follow each DATA frame with a ping, to estimate
    /// the bandwidth.
    pub(crate) fn earn(&mut self) {
        self.left = self.most.min(self.left.saturating_add(1));
    }

    /// Uses up some of it; false once there is none.
    #[must_use]
    pub(crate) fn spend(&mut self, cost: u32, now: Duration) -> bool {
        // A hundredth of all each second, in whole seconds, so that nothing is lost between two frames.
        let seconds = now.saturating_sub(self.refilled).as_secs();
        if seconds > 0 {
            self.refilled += Duration::from_secs(seconds);
            let more = u64::from(self.most).div_ceil(100).saturating_mul(seconds);
            let more = u32::try_from(more).unwrap_or(u32::MAX);
            self.left = self.most.min(self.left.saturating_add(more));
        }
        let left = self.left.checked_sub(cost);
        self.left = left.unwrap_or_default();
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_ends_and_comes_back() {
        let at = Duration::from_secs;
        let mut patience = Patience::new(1000);
        assert!((0..1000).all(|_| patience.spend(1, at(0))));
        assert!(!patience.spend(1, at(0)));
        patience.earn();
        assert!(patience.spend(1, at(0)) && !patience.spend(1, at(0)));
        assert!(patience.spend(20, at(2)) && !patience.spend(1, at(2)));
        // It never grows beyond its beginning.
        assert!(patience.spend(1000, at(1_000_000)) && !patience.spend(1, at(1_000_000)));
    }
}
