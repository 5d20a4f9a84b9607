//! Throttles background rewrites, but less so the more dead data there is.
use std::time::Duration;

use crate::options::LsmOptions;
use crate::store::Store;

/// Shorter pauses are accumulated.
const MIN_PAUSE: Duration = Duration::from_millis(5);

/// Sleeps as the rate limit requires. It never sleeps in a store without a background thread, or while a caller waits
/// for that thread.
#[derive(Debug)]
pub(crate) struct Pace<'a> {
    store: &'a Store,
    bytes: u64,
}

impl<'a> Pace<'a> {
    pub(crate) const fn new(store: &'a Store) -> Self {
        Self { store, bytes: 0 }
    }

    pub(crate) fn spend(&mut self, bytes: u64) {
        let store = self.store;
        let options = &store.options;
        let Some(limit) = options
            .rewrite_bytes_per_second
            .filter(|_| options.background)
        else {
            return;
        };
        self.bytes += bytes;
        let pause = Duration::from_micros(self.bytes.saturating_mul(1_000_000) / limit);
        if pause >= MIN_PAUSE {
            self.bytes = 0;
            if !store.is_keeper_awaited() {
                std::thread::sleep(shorten(pause, store.dead_percent(), options));
            }
        }
    }
}

/// The full pause applies up to the dead data threshold, and none from the ceiling on.
fn shorten(pause: Duration, dead_percent: u8, options: &LsmOptions) -> Duration {
    let (low, high) = (options.dead_percent, options.dead_ceiling());
    pause * u32::from(high - dead_percent.clamp(low, high)) / u32::from(high - low)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_rises_with_the_dead_share() {
        let pause = |dead| shorten(Duration::from_millis(42), dead, &LsmOptions::default());
        let pauses = [0, 15, 36, 57, 100].map(|dead| pause(dead).as_millis());
        assert_eq!(pauses, [42, 42, 21, 0, 0]);
    }
}
