use std::collections::HashSet;

use super::*;

#[test]
fn a_plan_depends_only_on_its_seed_and_survives_saving() {
    for seed in 0..200 {
        let saved = serde_json::to_string(&generate(seed)).unwrap();
        assert_eq!(generate(seed), Plan::parse(saved.as_bytes()).unwrap());
        assert_ne!(generate(seed), generate(seed + 1));
    }
}

#[test]
fn a_maintenance_plan_loses_no_data() {
    let is_harmful = |seed: &u64| {
        let mut steps = generate(*seed).steps.into_iter();
        steps.any(|step| matches!(step, Step::Wipe { .. } | Step::Damage { .. }))
    };
    assert!((0..200).filter(is_harmful).all(has_faults));
}

#[test]
fn a_few_hundred_seeds_draw_every_step() {
    let steps = (0..300).flat_map(|seed| generate(seed).steps);
    let kinds: HashSet<_> = steps.map(|step| std::mem::discriminant(&step)).collect();
    assert_eq!(kinds.len(), 35);
}

#[test]
fn a_few_hundred_seeds_draw_every_scenario() {
    let steps = (0..300).flat_map(|seed| generate(seed).steps);
    let kinds = steps.filter_map(|step| match step {
        Step::Scenario { scenario, .. } => Some(std::mem::discriminant(&scenario)),
        _ => None,
    });
    assert_eq!(kinds.collect::<HashSet<_>>().len(), 5);
}
