//! The archive simulation detects each seeded bug.
use varve_sim::Property;
use varve_sim::archive::{SeededBug, run_seed};

fn assert_detected(bug: SeededBug, property: Property) {
    let is_detected = |seed: &u64| {
        bug.enabled_during(|| run_seed(*seed))
            .is_err_and(|violation| violation.property == property)
    };
    let seed = (0..1000)
        .find(is_detected)
        .expect("a seed that detects the bug");
    assert_eq!(run_seed(seed).err(), None, "seed {seed} without the bug");
}

#[test]
fn members_restored_to_different_points_diverge() {
    assert_detected(
        SeededBug::ClusterIdIgnoresPoint,
        Property::StateMachineSafety,
    );
}

/// Its stale claim makes the real history look like another branch, so an unambiguous archive cannot be restored.
#[test]
fn a_partitioned_member_claims_a_stale_state() {
    assert_detected(SeededBug::UnconfirmedHeartbeat, Property::Recovery);
}

#[test]
fn a_rolled_back_directory_is_spliced() {
    assert_detected(SeededBug::IndexIdentifiesEntry, Property::ExactRestore);
}
