//! Which member gets the next connection.
//!
//! As RFC 2782 wants it of SRV records: the least priority first; within it by weight, those without weight seldom. Members
//! that are all without weight take turns.
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use varve_rpc::dns::Target;

/// One connection in so many goes to a member without weight beside others that have some.
const SELDOM: usize = 100;

/// The members and whether they can be reached.
#[derive(Debug)]
pub(super) struct Remotes {
    remotes: Vec<Remote>,
    turn: AtomicUsize,
}

#[derive(Debug)]
struct Remote {
    target: Target,
    address: String,
    is_active: AtomicBool,
    /// It failed since everybody was taken for unreachable.
    is_hopeless: AtomicBool,
}

impl Remotes {
    pub(super) fn new(targets: Vec<Target>) -> Self {
        let remote = |target: Target| Remote {
            address: target.address(),
            target,
            is_active: AtomicBool::new(true),
            is_hopeless: AtomicBool::new(false),
        };
        Self {
            remotes: targets.into_iter().map(remote).collect(),
            turn: AtomicUsize::new(0),
        }
    }

    pub(super) fn address(&self, at: usize) -> &str {
        &self.remotes[at].address
    }

    /// The member for the next connection; `None`: nobody can be reached. etcd closes every connection then, until
    /// somebody answers a look after `--retry-delay`; here each member gets one more chance per failure of all.
    pub(super) fn pick(&self) -> Option<usize> {
        let random = |below: usize| fastrand::usize(..below);
        let is = |flag: fn(&Remote) -> &AtomicBool, at: usize| {
            flag(&self.remotes[at]).load(Ordering::Relaxed)
        };
        let all = 0..self.remotes.len();
        let active: Vec<usize> = all.clone().filter(|at| is(|r| &r.is_active, *at)).collect();
        if !active.is_empty() {
            return self.choose(&active, random);
        }
        let left: Vec<usize> = all.filter(|at| !is(|r| &r.is_hopeless, *at)).collect();
        let chosen = self.choose(&left, random);
        if chosen.is_none() {
            for remote in &self.remotes {
                remote.is_hopeless.store(false, Ordering::Relaxed);
            }
        }
        chosen
    }

    /// Chooses among members. `random` gives a number below its argument.
    fn choose(&self, among: &[usize], random: impl Fn(usize) -> usize) -> Option<usize> {
        let target = |at: usize| &self.remotes[at].target;
        let best = among.iter().map(|at| target(*at).priority).min()?;
        let class = among
            .iter()
            .copied()
            .filter(|at| target(*at).priority == best);
        let (weighted, others): (Vec<usize>, Vec<usize>) =
            class.partition(|at| target(*at).weight > 0);
        let total: usize = weighted
            .iter()
            .map(|at| usize::from(target(*at).weight))
            .sum();
        if total > 0 && (others.is_empty() || random(SELDOM) != 0) {
            let mut left = random(total);
            for at in weighted {
                let weight = usize::from(target(at).weight);
                if left < weight {
                    return Some(at);
                }
                left -= weight;
            }
        }
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        others.get(turn.checked_rem(others.len())?).copied()
    }

    pub(super) fn failed(&self, at: usize) {
        let remote = &self.remotes[at];
        if !remote.is_active.swap(false, Ordering::Relaxed) {
            remote.is_hopeless.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn reached(&self, at: usize) {
        self.remotes[at].is_active.store(true, Ordering::Relaxed);
        self.remotes[at].is_hopeless.store(false, Ordering::Relaxed);
    }

    pub(super) fn inactive(&self) -> Vec<usize> {
        let all = 0..self.remotes.len();
        all.filter(|at| !self.remotes[*at].is_active.load(Ordering::Relaxed))
            .collect()
    }
}

#[cfg(test)]
mod tests;
