//! `--user-rate-limit`: requests per second for each user.
use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use varve_rpc::{Code, Status};

use crate::observe::load::Principal;

/// A user may send this much of its rate at once.
const BURST: Duration = Duration::from_secs(1);
/// A request that would have to wait longer is rejected.
const MAX_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct RateLimits {
    named: HashMap<Vec<u8>, u32>,
    default: Option<u32>,
    /// The time until which each principal has used up its rate.
    used_until: Mutex<HashMap<Principal, Instant>>,
}

impl RateLimits {
    pub(crate) fn new(limits: &[(String, u32)]) -> Self {
        let mut named: HashMap<_, _> = limits
            .iter()
            .map(|(user, rate)| (user.clone().into_bytes(), *rate))
            .collect();
        Self {
            default: named.remove(&b"*"[..]),
            named,
            used_until: Mutex::default(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.default.is_none() && self.named.is_empty()
    }

    /// Counts a request, and returns how long it must wait.
    pub(crate) fn delay(&self, principal: &Principal, now: Instant) -> Result<Duration, Status> {
        let rate = match principal {
            Principal::User(user) => self.named.get(&user[..]).copied().or(self.default),
            Principal::Host(_) => self.default,
            Principal::InProcess => None,
        };
        let Some(rate) = rate else {
            return Ok(Duration::ZERO);
        };
        let mut used_until = self.used_until.lock();
        if used_until.len() == used_until.capacity() {
            used_until.retain(|_, until| *until > now);
        }
        let until = used_until.entry(principal.clone()).or_insert(now);
        let next = now.max(*until) + Duration::from_secs(1) / rate.max(1);
        let delay = next.duration_since(now + BURST);
        if delay > MAX_DELAY {
            return Err(Status::new(
                Code::ResourceExhausted,
                format!(
                    "varve: {principal} exceeded the limit of {rate} requests per second (--user-rate-limit)"
                ),
            ));
        }
        *until = next;
        Ok(delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
