use super::*;

const WORDS: &[u8] = b"the quick brown fox jumps over the lazy dog";

fn decode(stored: &[u8]) -> Option<Vec<u8>> {
    let mut value = vec![9];
    Dictionary::new(WORDS)?.decode(Stored::parse(stored)?, &mut value)?;
    Some(value)
}

#[test]
fn values_of_any_size_come_back() {
    let mut packer = ValuePacker::new(WORDS, 1).unwrap();
    let counted = |len: u32| (0..len).flat_map(|n| (n / 3).to_le_bytes()).collect();
    let too_large = vec![0; MAX_BYTES as usize + 1];
    for (value, shrinks) in [
        (Vec::new(), false),
        (b"short".to_vec(), false),
        ((0..=255).collect(), false),
        (WORDS.to_vec(), true),
        (counted(50_000), true),
        (too_large, false),
    ] {
        let stored = packer.pack(&value);
        assert_eq!(stored.len() < value.len(), shrinks, "{}", value.len());
        assert_eq!(Stored::parse(stored).unwrap().len(), value.len());
        assert!(decode(stored).unwrap() == value);
    }
}

#[test]
fn a_truncated_frame_or_a_wrong_length_is_rejected() {
    let mut stored = ValuePacker::new(WORDS, 1).unwrap().pack(WORDS).to_vec();
    for len in 0..stored.len() {
        assert_eq!(decode(&stored[..len]), None);
    }
    for len in [WORDS.len() - 1, WORDS.len() + 1] {
        stored[0] = u8::try_from(len).unwrap();
        assert_eq!(decode(&stored), None);
    }
    assert!(Stored::parse(&[0xff, 0xff, 0xff, 0x7f]).is_none());
}
