use std::time::Duration;

use super::*;
use crate::record;

/// A model with one history of three members, and three acknowledged writes at revisions 2 to 4.
fn model() -> (Model, Source) {
    let mut model = Model::default();
    let history = model.found("token", &[0, 1, 2]);
    let source = Source {
        name: 'a',
        history,
        restored: false,
    };
    for revision in 2..5 {
        let write = model.begin_write(history);
        model.acknowledge(source, write, revision);
    }
    (model, source)
}

fn pair(write: Write) -> KeyValue {
    KeyValue {
        key: record::key(write),
        value: record::value(write),
        revision: u64::from(write) + 2,
    }
}

fn read(model: &mut Model, source: Source, pairs: &[KeyValue]) {
    let later = Instant::now() + Duration::from_secs(1);
    model.check_read(source, later..later, pairs);
}

fn symptoms(model: &Model) -> Vec<(u8, Symptom)> {
    model
        .findings
        .iter()
        .map(|finding| (finding.check, finding.symptom))
        .collect()
}

fn after(action: impl FnOnce(&mut Model, Source)) -> Vec<(u8, Symptom)> {
    let (mut model, source) = model();
    action(&mut model, source);
    symptoms(&model)
}

const CONTRADICTION: [(u8, Symptom); 1] = [(1, Symptom::Contradiction)];

#[test]
fn a_read_must_have_exactly_the_acknowledged_writes() {
    let reading = |writes: &[Write]| {
        let pairs: Vec<_> = writes.iter().copied().map(pair).collect();
        after(|model, source| read(model, source, &pairs))
    };
    assert_eq!(reading(&[0, 1, 2]), []);
    assert_eq!(reading(&[0, 2]), CONTRADICTION);
    assert_eq!(reading(&[0, 1, 2, 3]), CONTRADICTION);
}

#[test]
fn a_write_with_an_unknown_outcome_is_optional_until_it_is_read() {
    let (mut model, source) = model();
    model.begin_write(source.history);
    read(&mut model, source, &[0, 1, 2].map(pair));
    read(&mut model, source, &[0, 1, 2, 3].map(pair));
    assert_eq!(symptoms(&model), []);
    read(&mut model, source, &[0, 1, 2].map(pair));
    assert_eq!(symptoms(&model), CONTRADICTION);
}

#[test]
fn discarded_writes_are_optional_and_then_errors() {
    let (mut model, source) = model();
    assert_eq!(model.discard_all_but(source.history, 1), 2);
    read(&mut model, source, &[0, 1, 2].map(pair));
    read(&mut model, source, &[pair(2)]);
    assert_eq!(symptoms(&model), []);
    model.discard_all_but(source.history, 1);
    let history = &model.histories[source.history];
    assert_eq!((history.committed.len(), history.possible.len()), (1, 1));
    read(&mut model, source, &[1, 2].map(pair));
    assert_eq!(symptoms(&model), CONTRADICTION);
}

#[test]
fn two_writes_cannot_share_a_revision() {
    assert_eq!(
        after(|model, source| model.acknowledge(source, 3, 4)),
        [(1, Symptom::WrongRevision)]
    );
}

#[test]
fn wrong_values_are_told_apart() {
    let serving = |value: String, name| {
        after(|model, source| {
            model.histories[0]
                .forgeries
                .insert((0, record::forged_value(0, 'b')));
            model.histories[0].harmed.insert('b');
            read(
                model,
                Source { name, ..source },
                &[KeyValue { value, ..pair(0) }, pair(1), pair(2)],
            );
        })
    };
    assert_eq!(serving("junk".into(), 'b'), [(1, Symptom::CorruptValue)]);
    assert_eq!(
        serving(record::forged_value(0, 'b'), 'b'),
        [(1, Symptom::ForgedValue)]
    );
    assert_eq!(
        serving(record::forged_value(0, 'b'), 'a'),
        [(1, Symptom::ForgerySpread)]
    );
}

fn leased(write: Write, revision: u64) -> KeyValue {
    let (key, value) = (record::lease_key(write), record::lease_value(write));
    KeyValue {
        key,
        value,
        revision,
    }
}

#[test]
fn a_range_has_each_written_key_once_with_its_value() {
    let with = |extra: KeyValue| {
        after(|model, source| {
            model.begin_write(source.history);
            read(model, source, &[pair(0), pair(1), pair(2), extra]);
        })
    };
    let corrupt = [(1, Symptom::CorruptValue)];
    assert_eq!(with(leased(3, 5)), []);
    assert_eq!(with(leased(4, 5)), CONTRADICTION);
    assert_eq!(with(pair(2)), CONTRADICTION);
    assert_eq!(
        with(KeyValue {
            value: "junk".into(),
            ..leased(3, 5)
        }),
        corrupt
    );
    for key in ["never-written", "key/3"] {
        assert_eq!(
            with(KeyValue {
                key: key.into(),
                ..pair(3)
            }),
            corrupt
        );
    }
}

#[test]
fn a_watch_must_not_skip_repeat_or_invent_events() {
    let watching = |start, events: &[(KeyValue, bool)]| {
        after(|model, source| {
            model.begin_write(source.history);
            model.begin_write(source.history);
            let mut cursor = Cursor::after(start);
            for (pair, is_delete) in events {
                model.check_event(source, &mut cursor, pair, *is_delete);
            }
        })
    };
    assert_eq!(watching(2, &[(pair(1), false)]), []);
    assert_eq!(watching(0, &[(pair(0), false)]), []);
    assert_eq!(watching(2, &[(pair(2), false)]), CONTRADICTION);
    assert_eq!(watching(3, &[(pair(1), false)]), CONTRADICTION);
    assert_eq!(watching(2, &[(pair(1), true)]), CONTRADICTION);
    assert_eq!(watching(4, &[(leased(9, 5), true)]), CONTRADICTION);
    let events = [
        (pair(2), false),
        (leased(3, 5), false),
        (leased(3, 6), true),
        (leased(4, 7), false),
    ];
    assert_eq!(watching(3, &events), []);
    for index in [1, 2] {
        let (mut fewer, mut more) = (events.to_vec(), events.to_vec());
        more.insert(index, fewer.remove(index));
        assert_eq!(watching(3, &fewer), CONTRADICTION);
        assert_eq!(watching(3, &more), CONTRADICTION);
    }
    assert_eq!(
        watching(4, &[(leased(3, 5), true), (leased(4, 5), true)]),
        []
    );
}

#[test]
fn a_restored_member_serves_its_snapshot() {
    let serving = |pairs: &[KeyValue]| {
        after(|model, source| {
            let snapshot = Extent {
                history: source.history,
                at_least: [0].into(),
                horizon: 2,
            };
            let history = model.restore(&snapshot, "token", &[0]);
            read(
                model,
                Source {
                    history,
                    restored: true,
                    ..source
                },
                pairs,
            );
        })
    };
    assert_eq!(serving(&[pair(0)]), []);
    assert_eq!(serving(&[0, 1].map(pair)), []);
    assert_eq!(serving(&[]), [(2, Symptom::RestoreLost)]);
    assert_eq!(serving(&[0, 1, 2].map(pair)), [(2, Symptom::Contradiction)]);
}

#[test]
fn only_the_last_copy_of_an_acknowledged_write_counts() {
    let (mut model, source) = model();
    let unacknowledged = model.begin_write(source.history);
    let before = [(source.history, [0, 1, unacknowledged].into())].into();
    assert_eq!(model.deleted_copies(&before, &[0, 1].into()), None);
    let remaining = record::writes_in(record::value(0).as_bytes());
    assert_eq!(
        model.deleted_copies(&before, &remaining),
        Some((source.history, [1].into()))
    );
}

#[test]
fn a_lease_may_end_only_after_its_ttl() {
    let with_ttl = |seconds| {
        after(|model, source| {
            model.hold_lease(
                source.history,
                3,
                Instant::now() + Duration::from_secs(seconds),
            );
            read(model, source, &[0, 1, 2].map(pair));
        })
    };
    assert_eq!(with_ttl(0), []);
    assert_eq!(with_ttl(3600), [(4, Symptom::LeaseEndedEarly)]);
}

#[test]
fn a_new_history_inherits_the_leases_that_precede_its_last_write() {
    let restoring = |writes: &[Write]| {
        after(|model, source| {
            let leased = model.begin_write(source.history);
            model.hold_lease(source.history, leased, Instant::now() + LEASE_MEMORY);
            let later = model.begin_write(source.history);
            model.acknowledge(source, later, 6);
            let snapshot = Extent {
                history: source.history,
                at_least: writes.iter().copied().collect(),
                horizon: model.horizon(),
            };
            let history = model.restore(&snapshot, "token", &[0]);
            let pairs: Vec<_> = writes.iter().copied().map(pair).collect();
            read(model, Source { history, ..source }, &pairs);
        })
    };
    assert_eq!(restoring(&[0, 1, 2]), []);
    assert_eq!(restoring(&[0, 1, 2, 4]), [(4, Symptom::LeaseEndedEarly)]);
}

#[test]
fn an_early_lease_end_after_a_lost_log_is_left_to_the_comparison() {
    let (mut model, source) = model();
    model.histories[0].cases.insert(Case::LostLog);
    model.hold_lease(source.history, 3, Instant::now() + LEASE_MEMORY);
    read(&mut model, source, &[0, 1, 2].map(pair));
    assert_eq!(symptoms(&model), [(4, Symptom::LeaseEndedEarly)]);
    assert!(!model.has_failed());
}

#[test]
fn the_member_list_has_the_voters_or_their_replacements() {
    let listing = |others: &[(Option<Address>, Role)]| {
        let listed = [&[(Some(0), Role::Voter), (Some(1), Role::Voter)], others].concat();
        after(|model, source| model.check_members(source, &listed))
    };
    assert_eq!(listing(&[(Some(2), Role::Voter)]), []);
    assert_eq!(listing(&[(None, Role::Learner)]), []);
    assert_eq!(listing(&[]), [(1, Symptom::WrongMembership)]);
    for extra in [
        (Some(3), Role::Voter),
        (Some(2), Role::Voter),
        (Some(3), Role::Learner),
    ] {
        assert_eq!(
            listing(&[(Some(2), Role::Voter), extra]),
            [(1, Symptom::WrongMembership)]
        );
    }
}

#[test]
fn a_case_explains_only_its_symptoms() {
    let (mut model, source) = model();
    model.histories[0].cases.insert(Case::LostDatabase);
    model.report(5, Symptom::Unavailable, source.history, String::new());
    assert!(!model.has_failed());
    read(&mut model, source, &[]);
    assert!(model.has_failed());
}
