use super::*;

fn pack(body: &[u8], level: i32) -> Option<Vec<u8>> {
    Packer::new(level)?.pack(body)
}

fn place(offset: u64) -> Place {
    Place { file: 1, offset }
}

#[test]
fn a_body_comes_back_and_nonsense_does_not() {
    let body: Vec<u8> = (0..5000u32).flat_map(|n| (n / 100).to_le_bytes()).collect();
    let packed = pack(&body, 1).unwrap();
    assert!(packed.len() < body.len() / 4);
    assert_eq!(unpack(&packed).unwrap(), body);
    for len in 0..packed.len() {
        assert_eq!(unpack(&packed[..len]), None);
    }
    let mut longer = packed.clone();
    longer[0] += 1;
    assert_eq!(unpack(&longer), None);
    longer[3] = 0xff;
    assert_eq!(unpack(&longer), None, "no memory is taken for a claim");
}

#[test]
fn what_does_not_shrink_is_not_packed() {
    let mut state = 1u64;
    let noise: Vec<u8> = (0..4000)
        .map(|_| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            state.to_be_bytes()[0]
        })
        .collect();
    assert_eq!(pack(&noise, 1), None);
}

#[test]
fn level_1_codes_literals_only_if_repetitions_save_little() {
    // The type of the first literals section (RFC 8878), after the length and a frame header of 7 bytes.
    let is_coded = |body: String| pack(body.as_bytes(), 1).unwrap()[4 + 7 + 3] & 3 == 2;
    let number = |n: u64| n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let item = |n| format!(r#"{{"name":"item","quantity":{}}}"#, number(n) % 99_991);
    assert!(!is_coded((0..60).map(item).collect()));
    let hex = |n| format!("{:x}", number(n));
    assert!(is_coded((1..120).map(hex).collect()));
}

#[test]
fn the_cache_stays_in_its_bounds_and_keeps_what_is_asked_for() {
    let packed = pack(&[7; 1000], 1).unwrap();
    let cache = Cache::new(3500);
    for offset in 0..3 {
        cache.insert(place(offset), &packed).unwrap();
    }
    cache.cached(place(0)).unwrap();
    cache.insert(place(3), &packed).unwrap();
    let there = |offset| cache.entries.lock().by_place.contains_key(&(1, offset));
    assert_eq!([0, 1, 2, 3].map(there), [true, false, true, true]);
    assert_eq!(cache.entries.lock().bytes, 3000);
    assert_eq!(
        Cache::new(10).insert(place(0), &packed).unwrap().len(),
        1000
    );
}
