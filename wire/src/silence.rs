//! Whether a peer that says nothing is still there.
//!
//! Traffic costs nothing: only when the timer goes off is it asked how long the silence has lasted.
use std::time::Duration;

/// When a silent connection is probed.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// Silence before that.
    pub interval: Duration,
    /// How long the answer may take.
    pub timeout: Duration,
    /// Also without an open stream.
    pub while_idle: bool,
}

/// The silence of one peer. Times count from whenever its owner likes.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use varve_wire::{Due, Keepalive, Silence};
///
/// let second = Duration::from_secs(1);
/// let times = Keepalive { interval: 10 * second, timeout: 3 * second, while_idle: true };
/// let mut silence = Silence::new(times);
/// // The peer was heard of at 5 s, and never again.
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

/// What is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Waiting.
    Nothing,
    /// It is time to ping.
    Ping,
    /// The peer has not answered in time.
    End,
}

impl Silence {
    /// A peer that was heard of just now.
    pub const fn new(times: Keepalive) -> Self {
        Self {
            times,
            pinged: None,
        }
    }

    /// What is due at `now`, and when to ask again. `heard` is when the peer was heard of last, and `is_idle` whether no
    /// stream is open.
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
