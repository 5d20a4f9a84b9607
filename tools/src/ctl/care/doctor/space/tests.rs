use super::*;

#[test]
fn the_rest_is_estimated_from_the_samples() {
    let group = Group {
        keys: 100,
        key_bytes: 1000,
        samples: vec![(0, Vec::new()); 4],
        sampled_bytes: 80,
        ..Group::default()
    };
    assert_eq!(group.bytes(), 1000 + 100 * 20);
}
