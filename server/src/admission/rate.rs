//! `--user-rate-limit`: requests per second for each user.
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use varve_proto::rpc::{Code, Status};

use crate::observe::load::Principal;
use crate::observe::metrics::LimitUsage;

/// A user may send this much of its rate at once.
const BURST: Duration = Duration::from_secs(1);
/// A request that would have to wait longer is rejected.
const MAX_DELAY: Duration = Duration::from_secs(1);
/// One request more at the lowest rate, so that a flood of other requests cannot starve a watch.
const MAX_WATCH_DELAY: Duration = Duration::from_secs(2);
/// The time constant of the reported average rate.
const AVERAGE_SECONDS: f64 = 10.0;
/// The name whose limit applies to each principal that is not listed.
const OTHERS: &[u8] = b"*";

#[derive(Debug, Default)]
pub(crate) struct RateLimits {
    /// Spares requests the lock while there are no limits.
    has_limits: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    rates: HashMap<Vec<u8>, u32>,
    buckets: HashMap<Principal, Bucket>,
}

#[derive(Debug)]
struct Bucket {
    /// The time until which the principal has used up its rate.
    used_until: Instant,
    /// The moving average of admitted requests per second, and when it was updated.
    average: (f64, Instant),
    /// The queue of watches. Only its head is counted, so a long queue does not lock out other requests.
    watches: Arc<tokio::sync::Mutex<()>>,
}

impl Bucket {
    fn average(&self, now: Instant) -> f64 {
        let (rate, updated) = self.average;
        rate * (-now.duration_since(updated).as_secs_f64() / AVERAGE_SECONDS).exp()
    }

    fn is_active(&self, now: Instant) -> bool {
        self.used_until > now || self.average(now) > 0.05 || Arc::strong_count(&self.watches) > 1
    }

    /// Counts a request and returns its delay, unless that would exceed `max_delay`.
    fn reserve(&mut self, rate: u32, max_delay: Duration, now: Instant) -> Option<Duration> {
        let next = now.max(self.used_until) + Duration::from_secs(1) / rate.max(1);
        let delay = next.duration_since(now + BURST);
        if delay > max_delay {
            return None;
        }
        self.used_until = next;
        self.average = (
            self.average(now) + 1.0 / AVERAGE_SECONDS,
            now.max(self.average.1),
        );
        Some(delay)
    }
}

impl State {
    /// The name and the rate of the limit that applies to a principal.
    fn limit(&self, principal: &Principal) -> Option<(&Vec<u8>, &u32)> {
        let named = match principal {
            Principal::User(user) => self.rates.get_key_value(&user[..]),
            Principal::Host(_) => None,
            Principal::InProcess => return None,
        };
        named.or_else(|| self.rates.get_key_value(OTHERS))
    }

    /// The bucket and the rate of a principal that has a limit.
    fn bucket(&mut self, principal: &Principal, now: Instant) -> Option<(&mut Bucket, u32)> {
        let rate = *self.limit(principal)?.1;
        if self.buckets.len() == self.buckets.capacity() {
            self.buckets.retain(|_, bucket| bucket.is_active(now));
            // Otherwise every request would scan a table that is full of active buckets.
            self.buckets.reserve(self.buckets.len());
        }
        let bucket = self
            .buckets
            .entry(principal.clone())
            .or_insert_with(|| Bucket {
                used_until: now,
                average: (0.0, now),
                watches: Arc::default(),
            });
        Some((bucket, rate))
    }
}

impl RateLimits {
    pub(crate) fn new(limits: &[(String, u32)]) -> Self {
        let rates = Self::default();
        rates.set(limits);
        rates
    }

    /// Replaces the limits. This grants no new burst.
    pub(crate) fn set(&self, limits: &[(String, u32)]) {
        let mut state = self.state.lock();
        state.rates = limits
            .iter()
            .map(|(user, rate)| (user.clone().into_bytes(), *rate))
            .collect();
        self.has_limits.store(!limits.is_empty(), Ordering::Relaxed);
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_limits.load(Ordering::Relaxed)
    }

    /// Counts a request, and returns how long it must wait.
    pub(crate) fn delay(&self, principal: &Principal, now: Instant) -> Result<Duration, Status> {
        let mut state = self.state.lock();
        let Some((bucket, rate)) = state.bucket(principal, now) else {
            return Ok(Duration::ZERO);
        };
        bucket.reserve(rate, MAX_DELAY, now).ok_or_else(|| {
            Status::new(
                Code::ResourceExhausted,
                format!(
                    "varve: {principal} exceeded the limit of {rate} requests per second (--user-rate-limit)"
                ),
            )
        })
    }

    /// Waits until a watch may be created, however long that takes: etcd's clients never resume a rejected watch.
    pub(crate) async fn admit_watch(&self, principal: &Principal) {
        let queue = match self.state.lock().bucket(principal, Instant::now()) {
            Some((bucket, _)) => Arc::clone(&bucket.watches),
            None => return,
        };
        let _head = queue.lock().await;
        loop {
            let now = Instant::now();
            let delay = match self.state.lock().bucket(principal, now) {
                Some((bucket, rate)) => bucket.reserve(rate, MAX_WATCH_DELAY, now),
                None => return,
            };
            match delay {
                Some(Duration::ZERO) => return,
                Some(delay) => return tokio::time::sleep(delay).await,
                None => tokio::time::sleep(MAX_DELAY).await,
            }
        }
    }

    /// Each limit, by name, with the recent request rate of its busiest principal.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a rate is small and not negative"
    )]
    pub(crate) fn usage(&self, now: Instant) -> Vec<LimitUsage> {
        let state = self.state.lock();
        let mut busiest: HashMap<_, u64> = HashMap::new();
        for (principal, bucket) in &state.buckets {
            if let Some((name, _)) = state.limit(principal) {
                let used = busiest.entry(name).or_default();
                *used = (*used).max(bucket.average(now).round() as u64);
            }
        }
        let usage = state.rates.iter().map(|(name, rate)| LimitUsage {
            name: String::from_utf8_lossy(name).into_owned(),
            limit: u64::from(*rate),
            used: busiest.get(name).copied().unwrap_or(0),
        });
        let mut usage: Vec<_> = usage.collect();
        usage.sort_by(|a, b| a.name.cmp(&b.name));
        usage
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn usage_is_the_recent_rate_of_the_busiest_principal() {
        let limits = RateLimits::new(&[("ada".to_owned(), 5), ("*".to_owned(), 100)]);
        let start = Instant::now();
        for tick in 0..600 {
            for user in ["bob", "bob", "eve"] {
                let now = start + Duration::from_millis(100 * tick);
                limits.delay(&Principal::User(user.into()), now).unwrap();
            }
        }
        for (minutes, expected) in [(1, [(100, 20), (5, 0)]), (2, [(100, 0), (5, 0)])] {
            let usage = limits.usage(start + Duration::from_mins(minutes));
            let usage: Vec<_> = usage.iter().map(|row| (row.limit, row.used)).collect();
            assert_eq!(usage, expected);
        }
    }

    #[tokio::test]
    async fn queued_watches_leave_room_for_requests_and_follow_a_new_limit() {
        let limits = RateLimits::new(&[("*".to_owned(), 5)]);
        let ada = Principal::User("ada".into());
        let mut watches: Vec<_> = (0..1000)
            .map(|_| Box::pin(limits.admit_watch(&ada)))
            .collect();
        watches.retain_mut(|watch| watch.now_or_never().is_none());
        assert!(watches.len() > 500);
        limits.delay(&ada, Instant::now()).unwrap();
        limits.set(&[]);
        let all = futures_util::future::join_all(watches);
        tokio::time::timeout(varve_testkit::TIMEOUT, all)
            .await
            .unwrap();
    }

    #[test]
    fn a_user_gets_a_burst_then_waits_then_is_rejected() {
        let limits = RateLimits::new(&[("ada".to_owned(), 2), ("*".to_owned(), 1000)]);
        let (ada, now) = (Principal::User("ada".into()), Instant::now());
        let delays = [(); 4].map(|()| limits.delay(&ada, now).unwrap().as_millis());
        assert_eq!(delays, [0, 0, 500, 1000]);
        let error = limits.delay(&ada, now).unwrap_err();
        assert!(
            error
                .message()
                .contains("user \"ada\" exceeded the limit of 2 "),
            "{error}"
        );
        assert!(
            limits
                .delay(&Principal::User("bob".into()), now)
                .unwrap()
                .is_zero()
        );
        assert!(
            limits
                .delay(&ada, now + Duration::from_secs(2))
                .unwrap()
                .is_zero()
        );
    }
}
