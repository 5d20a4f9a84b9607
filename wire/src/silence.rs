//! Keepalive timing, which detects an unresponsive peer.
//!
//! Traffic does not reset a timer. The time of the last input is checked only when the timer fires.
use std::time::Duration;

/// Keepalive settings for [`Silence`].
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// The time without input after which the peer is pinged.
    pub interval: Duration,
    /// The time to wait for input after a ping.
    pub timeout: Duration,
    /// Whether to ping even if no stream is open.
    pub while_idle: bool,
}

/// The keepalive state of one connection. All times are durations since an instant that the caller chooses.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use varve_wire::{Due, Keepalive, Silence};
///
/// let second = Duration::from_secs(1);
/// let times = Keepalive { interval: 10 * second, timeout: 3 * second, while_idle: true };
/// let mut silence = Silence::new(times);
/// // The last input arrived at 5 s.
/// assert_eq!(silence.check(10 * second, 5 * second, false), (Due::Nothing, 15 * second));
/// assert_eq!(silence.check(15 * second, 5 * second, false), (Due::Ping, 18 * second));
/// assert_eq!(silence.check(18 * second, 5 * second, false).0, Due::End);
/// ```
#[derive(Debug)]
pub struct Silence {
    times: Keepalive,
    /// When the peer was pinged, if it has not been heard of since.
    pinged: Option<Duration>,
}

/// The action that [`Silence::check`] requires of the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// No action is needed yet.
    Nothing,
    /// Send a ping.
    Ping,
    /// Close the connection, because the peer did not respond in time.
    End,
}

impl Silence {
    /// Creates the state for a connection with no outstanding ping.
    pub const fn new(times: Keepalive) -> Self {
        Self {
            times,
            pinged: None,
        }
    }

    /// Returns the action that is due at `now`, and the time at which to call again. `heard` is the time of the last
    /// input, and `is_idle` is true if no stream is open.
    pub fn check(&mut self, now: Duration, heard: Duration, is_idle: bool) -> (Due, Duration) {
        self.pinged = self.pinged.filter(|pinged| heard < *pinged);
        let at = match self.pinged {
            Some(pinged) => pinged.saturating_add(self.times.timeout),
            None if is_idle && !self.times.while_idle => now.saturating_add(self.times.interval),
            None => heard.saturating_add(self.times.interval),
        };
        if now < at {
            return (Due::Nothing, at);
        }
        let due = match self.pinged.replace(now) {
            Some(_) => Due::End,
            None => Due::Ping,
        };
        (due, now.saturating_add(self.times.timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn silence(while_idle: bool) -> Silence {
        Silence::new(Keepalive {
            interval: 10 * SECOND,
            timeout: 3 * SECOND,
            while_idle,
        })
    }

    #[test]
    fn whoever_answers_a_ping_is_pinged_again_and_not_given_up() {
        let mut silence = silence(true);
        let found = [(10, 0), (13, 11), (21, 11), (24, 11)]
            .map(|(now, heard)| silence.check(now * SECOND, heard * SECOND, false));
        let expected = [
            (Due::Ping, 13 * SECOND),
            (Due::Nothing, 21 * SECOND),
            (Due::Ping, 24 * SECOND),
            (Due::End, 27 * SECOND),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn without_streams_only_those_are_pinged_who_asked_for_it() {
        let idle = |while_idle| silence(while_idle).check(10 * SECOND, Duration::ZERO, true);
        assert_eq!(idle(true), (Due::Ping, 13 * SECOND));
        assert_eq!(idle(false), (Due::Nothing, 20 * SECOND));
    }
}
