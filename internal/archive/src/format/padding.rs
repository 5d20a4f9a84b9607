//! Pads a rewritten request so that it has the hash of the original.
//!
//! Names in the archive, WALs and database stamps identify a log by the XXH3-64 of its entries. An entry whose credentials
//! were removed must keep that identity for every reader, including older releases. Like a CRC, XXH3 is not
//! cryptographic, so padding can bring it to any value.
//!
//! For more than 240 bytes, XXH3 sums 64-byte stripes into eight accumulators. Each word is added to the neighboring
//! accumulator, and the product of the halves of `word ^ key` to its own. A word that shares one half with its key has
//! no product, so two stripes can add any number to each accumulator.
use bytes::BytesMut;
use varve_proto::wire;

/// The protobuf field of the padding. `InternalRaftRequest` has no such field, so a replay skips it.
const FIELD: u32 = 999;
/// The field's tag and length, for a length from 128 to 16,383.
const FIELD_HEAD_BYTES: usize = 4;
const STRIPE_BYTES: usize = 64;
const BLOCK_STRIPES: usize = 16;
const MIN_BYTES: usize = 256;
const LOW: u64 = 0xffff_ffff;

// The constants of the XXH3 specification.
const PRIME32_1: u64 = 0x9e37_79b1;
const PRIME64_1: u64 = 0x9e37_79b1_85eb_ca87;
const INITIAL: [u64; 8] = [
    0xc2b2_ae3d,
    PRIME64_1,
    0xc2b2_ae3d_27d4_eb4f,
    0x1656_67b1_9e37_79f9,
    0x85eb_ca77_c2b2_ae63,
    0x85eb_ca77,
    0x27d4_eb2f_1656_67c5,
    PRIME32_1,
];
const SECRET: [u64; 24] = [
    0xbe4b_a423_396c_feb8,
    0x1cad_21f7_2c81_017c,
    0xdb97_9083_e96d_d4de,
    0x1f67_b3b7_a4a4_4072,
    0x78e5_c0cc_4ee6_79cb,
    0x2172_ffcc_7dd0_5a82,
    0x8e24_43f7_7446_08b8,
    0x4c26_3a81_e690_35e0,
    0xcb00_c391_bb52_283c,
    0xa32e_531b_8b65_d088,
    0x4ef9_0da2_9748_6471,
    0xd8ac_dea9_46ef_1938,
    0x3f34_9ce3_3f76_faa8,
    0x1d4f_0bc7_c7bb_dcf9,
    0x3159_b4cd_4be0_518a,
    0x6473_78d9_c97e_9fc8,
    0xc3eb_d334_83ac_c5ea,
    0xeb63_13fa_ffa0_81c5,
    0x49da_f0b7_51dd_0d17,
    0x9e68_d429_2655_16d3,
    0xfca1_477d_58be_162b,
    0xce31_d07a_d1b8_f88f,
    0x2804_1695_8f3a_cb45,
    0x7e40_4bbb_cafb_d7af,
];
const SCRAMBLE_OFFSET: usize = 128;
const LAST_STRIPE_OFFSET: usize = 121;
const MERGE_OFFSET: usize = 11;
/// The inverse, modulo 2^64, of the multiplier in XXH3's final mix.
const AVALANCHE_INVERSE: u64 = 0x08da_8ee4_1d6d_f849;

/// Returns the protobuf `message` with one more field, which makes `hash` its XXH3-64 under `seed`.
pub(super) fn pad_to_hash(message: &[u8], seed: u64, hash: u64) -> BytesMut {
    let unpadded = message.len() + FIELD_HEAD_BYTES;
    let mut stripes = (unpadded + 2 * STRIPE_BYTES)
        .max(MIN_BYTES)
        .div_ceil(STRIPE_BYTES);
    // The accumulators are scrambled after each block, which must not happen between the last two stripes.
    stripes += usize::from(stripes % BLOCK_STRIPES == 1);
    let len = stripes * STRIPE_BYTES;
    let mut output = BytesMut::from(message);
    wire::put_len_delimited_head(&mut output, FIELD, len - unpadded);
    output.resize(len - 2 * STRIPE_BYTES, 0);

    let secret: Vec<u8> = SECRET
        .iter()
        .zip([seed, seed.wrapping_neg()].into_iter().cycle())
        .flat_map(|(word, seed)| word.wrapping_add(seed).to_le_bytes())
        .collect();
    let sums = accumulate(&output, &secret);
    // The result mixes the length with the products of pairs of `accumulator ^ key`. Make one pair count, and the others 0.
    let mut wanted = words(&secret[MERGE_OFFSET..]);
    wanted[0] ^= 1;
    wanted[1] ^= unmix(hash).wrapping_sub((len as u64).wrapping_mul(PRIME64_1));

    let mut first = words(&secret[(stripes - 2) % BLOCK_STRIPES * 8..]);
    let mut last = words(&secret[LAST_STRIPE_OFFSET..]);
    for (lane, (first, last)) in first.iter_mut().zip(&mut last).enumerate() {
        let fixed = (*first & !LOW) | (*last & LOW);
        let free = wanted[lane ^ 1]
            .wrapping_sub(sums[lane ^ 1])
            .wrapping_sub(fixed);
        *first = (fixed & !LOW) | (free & LOW);
        *last = (free & !LOW) | (fixed & LOW);
    }
    output.extend(first.into_iter().chain(last).flat_map(u64::to_le_bytes));
    output
}

/// The accumulators after `input`, which consists of whole stripes.
fn accumulate(input: &[u8], secret: &[u8]) -> [u64; 8] {
    let mut sums = INITIAL;
    for (stripe, bytes) in input.chunks(STRIPE_BYTES).enumerate() {
        let keys = words(&secret[stripe % BLOCK_STRIPES * 8..]);
        for (lane, (word, key)) in words(bytes).into_iter().zip(keys).enumerate() {
            let keyed = word ^ key;
            sums[lane ^ 1] = sums[lane ^ 1].wrapping_add(word);
            sums[lane] = sums[lane].wrapping_add((keyed & LOW) * (keyed >> 32));
        }
        if (stripe + 1).is_multiple_of(BLOCK_STRIPES) {
            for (sum, key) in sums.iter_mut().zip(words(&secret[SCRAMBLE_OFFSET..])) {
                *sum = (*sum ^ (*sum >> 47) ^ key).wrapping_mul(PRIME32_1);
            }
        }
    }
    sums
}

/// Inverts XXH3's final mix.
fn unmix(hash: u64) -> u64 {
    let value = (hash ^ (hash >> 32)).wrapping_mul(AVALANCHE_INVERSE);
    value ^ (value >> 37)
}

/// The first stripe of `bytes`.
fn words(bytes: &[u8]) -> [u64; 8] {
    let (words, _) = bytes.as_chunks();
    std::array::from_fn(|lane| u64::from_le_bytes(words[lane]))
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64_with_seed;

    use super::*;

    #[test]
    fn a_message_of_any_length_gets_any_hash_and_stays_valid() {
        let mut random = fastrand::Rng::with_seed(1);
        for len in 0..2200 {
            let content: Vec<u8> = std::iter::repeat_with(|| random.u8(..)).take(len).collect();
            let mut message = BytesMut::new();
            wire::put_len_delimited(&mut message, 1, &content);
            let (seed, hash) = (random.u64(..) * u64::from(len % 7 > 0), random.u64(..));
            let padded = pad_to_hash(&message, seed, hash);
            assert_eq!(xxh3_64_with_seed(&padded, seed), hash, "{len}");
            assert!(padded.starts_with(&message));
            let fields = wire::Fields::new(&padded).map(|field| field.unwrap().number);
            assert_eq!(fields.collect::<Vec<_>>(), [1, FIELD]);
        }
    }
}
