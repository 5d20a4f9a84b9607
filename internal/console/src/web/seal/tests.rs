use super::Sealer;

#[test]
fn a_seal_is_of_one_session_and_one_process() {
    let sealers = [Sealer::new(), Sealer::new()].map(|sealer| sealer.expect("random numbers"));
    let seal = sealers[0].seal("alice");
    assert!(sealers[0].is_genuine("alice", &seal));
    assert!(!sealers[0].is_genuine("bob", &seal));
    assert!(!sealers[1].is_genuine("alice", &seal));
    for forged in ["", "AAAA", &seal[1..], "\u{fc}"] {
        assert!(!sealers[0].is_genuine("alice", forged), "{forged}");
    }
}
