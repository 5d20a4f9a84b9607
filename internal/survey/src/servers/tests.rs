use varve_diagnosis::Metrics;

use super::*;

fn process(start: u32) -> Option<Process> {
    let text = format!("etcd_server_id{{server_id=\"1\"}} 1\nprocess_start_time_seconds {start}\n");
    Process::of(&Metrics::parse(&text))
}

fn view(member_id: u64, leader: u64) -> View {
    View {
        claims: Claims {
            member_id,
            leader,
            process: process(1),
            ..Claims::default()
        },
        later_revision: Some(5),
        has_quorum: true,
        ..View::default()
    }
}

#[test]
fn elections_restarts_and_aliases_are_not_a_second_cluster() {
    let check = |mut other: View, change: fn(&mut View), expected| {
        change(&mut other);
        assert_eq!(Conflict::proven(&view(1, 1), &other), expected);
        assert_eq!(Conflict::proven(&other, &view(1, 1)), expected);
    };
    check(view(2, 1), |_| {}, None);
    check(view(2, 0), |_| {}, None);
    check(view(2, 2), |_| {}, Some(Conflict::TwoLeaders));
    check(view(2, 2), |it| it.has_quorum = false, None);
    check(view(2, 2), |it| it.later_revision = None, None);

    check(view(1, 1), |_| {}, None);
    check(view(1, 1), |it| it.claims.process = None, None);
    check(view(1, 1), |it| it.revision = 5, None);
    check(
        view(1, 1),
        |it| it.revision = 6,
        Some(Conflict::DuplicateMember),
    );
    let mut restarted = view(1, 1);
    restarted.claims.process = process(2);
    check(restarted.clone(), |_| {}, Some(Conflict::DuplicateMember));
    check(restarted, |it| it.later_revision = None, None);
}

#[test]
fn a_server_that_was_sent_no_credentials_is_compared_by_its_process() {
    let (mut full, mut partial) = (view(1, 1), view(1, 0));
    (full.claims.term, full.revision) = (2, 5);
    (partial.claims.is_partial, partial.later_revision) = (true, Some(0));
    assert_eq!(Conflict::proven(&full, &partial), None);
    partial.claims.process = process(2);
    assert_eq!(
        Conflict::proven(&full, &partial),
        Some(Conflict::DuplicateMember)
    );
}
