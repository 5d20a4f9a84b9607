//! The keys and values of a run.

use fastrand::Rng;

use crate::contender::{Key, Value};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Order {
    Sequential,
    Random,
    Zipfian,
}

#[derive(Clone, Copy)]
pub struct Data {
    /// The keys with the numbers below this are loaded.
    pub keys: u64,
    pub order: Order,
}

impl Data {
    pub fn key(self, number: u64) -> Key {
        let mut key = [0; 24];
        Rng::with_seed(number).fill(&mut key);
        if self.order == Order::Sequential {
            key[..8].copy_from_slice(&number.to_be_bytes());
        }
        key
    }

    /// An endless series of the numbers of loaded keys.
    pub fn numbers(self, seed: u64) -> impl Iterator<Item = u64> {
        let mut rng = Rng::with_seed(!seed);
        let first = rng.u64(..self.keys);
        (first..).map(move |next| match self.order {
            Order::Sequential => next % self.keys,
            Order::Random => rng.u64(..self.keys),
            // A log-uniform rank approximates Zipf's law with the exponent 1.
            Order::Zipfian => (self.keys as f64).powf(rng.f64()) as u64 - 1,
        })
    }

    pub fn loaded(self, seed: u64, count: u64) -> impl Iterator<Item = Key> {
        let numbers = self.numbers(seed).take(count as usize);
        numbers.map(move |number| self.key(number))
    }
}

/// Incompressible.
pub fn value(seed: u64) -> Value {
    let mut value = [0; 150];
    Rng::with_seed(!seed).fill(&mut value);
    value
}
