//! Generates values and access patterns. All are functions of their seeds, so every contender gets the same.
use fastrand::Rng;

use crate::shared::figures::ratio;

const MAX_VALUE_BYTES: usize = 1 << 20;

/// One of the twelve elements of a JSON value. Each `#` becomes a digit.
const JSON_ITEM: &[u8] = br#"{"sku":"SKU-#####","quantity":#,"cents":1###},"#;

/// The order in which keys are inserted and accessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Sequential,
    Random,
    /// Inserts are random, and accesses favor a few keys.
    Zipfian,
    /// Inserts ascend, which makes a large load quick, and accesses are random.
    Presorted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Values {
    /// Incompressible, with this length.
    Random(usize),
    /// Incompressible, of 64, 128, 256, 512 or 1,024 KiB.
    Large,
    /// An array of 553 bytes.
    Json,
}

/// Produces values at nearly the speed of a copy, because that time is part of every result.
pub(crate) struct Generator {
    values: Values,
    /// Random bytes, or the JSON template.
    template: Vec<u8>,
    /// The positions of the template's digits.
    digits: Vec<usize>,
    buffer: Vec<u8>,
}

impl Generator {
    pub(crate) fn new(values: Values) -> Self {
        let random = |len: usize| {
            let mut bytes = vec![0; len.next_multiple_of(8)];
            Rng::with_seed(1).fill(&mut bytes);
            bytes
        };
        let (template, digits) = match values {
            Values::Random(len) => (random(len), Vec::new()),
            Values::Large => (random(MAX_VALUE_BYTES), Vec::new()),
            Values::Json => {
                let items = JSON_ITEM.repeat(12);
                let json = [b"[", &items[..items.len() - 1], b"]"].concat();
                let digits = (0..json.len()).filter(|at| json[*at] == b'#').collect();
                (json, digits)
            }
        };
        Self {
            values,
            buffer: template.clone(),
            template,
            digits,
        }
    }

    /// An incompressible value starts with its version, in little-endian order.
    pub(crate) fn value(&mut self, id: u64, version: u16) -> &[u8] {
        let seed = mix(mix(id) ^ u64::from(version));
        let len = match self.values {
            Values::Random(len) => len,
            Values::Large => MAX_VALUE_BYTES >> (id % 5),
            Values::Json => {
                for (round, digits) in (0..).zip(self.digits.chunks(8)) {
                    for (at, byte) in digits.iter().zip(mix(seed ^ round).to_le_bytes()) {
                        self.buffer[*at] = b'0' + byte % 10;
                    }
                }
                return &self.buffer;
            }
        };
        let words = self.buffer[..len.next_multiple_of(8)].as_chunks_mut().0;
        for (word, random) in words.iter_mut().zip(self.template.as_chunks().0) {
            *word = (u64::from_le_bytes(*random) ^ seed).to_le_bytes();
        }
        self.buffer[..2].copy_from_slice(&version.to_le_bytes());
        &self.buffer[..len]
    }
}

/// SplitMix64's output function.
pub(crate) fn mix(n: u64) -> u64 {
    let n = n.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let n = (n ^ n >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let n = (n ^ n >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    n ^ n >> 31
}

/// Element `index` of a pseudorandom permutation of `0..len`.
pub(crate) fn permute(index: u64, len: u64, seed: u64) -> u64 {
    let mask = len.next_power_of_two() - 1;
    let shift = mask.count_ones() / 2 + 1;
    let (seed, mut n) = (mix(seed), index);
    // Each round is a bijection of `0..=mask`, so the walk returns into the range.
    loop {
        for round in 0..3 {
            n = (n ^ seed >> (16 * round)).wrapping_mul(0x9e37_79b9_7f4a_7c15) & mask;
            n ^= n >> shift;
        }
        if n < len {
            return n;
        }
    }
}

/// YCSB's distribution of ranks, by the method of Gray et al.
pub(crate) struct Zipf {
    len: u64,
    zeta: f64,
    eta: f64,
}

impl Zipf {
    const THETA: f64 = 0.99;

    pub(crate) fn new(len: u64) -> Self {
        let zeta = |n| -> f64 { (1..=n).map(|i| ratio(1, i).powf(Self::THETA)).sum() };
        let all = zeta(len);
        let eta = (1.0 - ratio(2, len).powf(1.0 - Self::THETA)) / (1.0 - zeta(2) / all);
        Self {
            len,
            zeta: all,
            eta,
        }
    }

    /// Rank 0 is the most frequent.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the rank is between 0 and `len`"
    )]
    pub(crate) fn rank(&self, rng: &mut Rng) -> u64 {
        let uniform = rng.f64();
        let weight = uniform * self.zeta;
        if weight < 1.0 + 0.5_f64.powf(Self::THETA) {
            return u64::from(weight >= 1.0);
        }
        let share = (self.eta * uniform - self.eta + 1.0).powf(1.0 / (1.0 - Self::THETA));
        ((ratio(self.len, 1) * share) as u64).min(self.len - 1)
    }
}
