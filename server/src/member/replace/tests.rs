use varve_proto::raftpb::ConfChange;

use super::*;

fn url(id: u64) -> String {
    format!("http://10.0.0.{id}:2380")
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(9, 1);
    for id in 1..=3 {
        cluster.restore_member(Member {
            id,
            peer_urls: vec![url(id)],
            client_urls: vec![url(id)],
            ..Member::default()
        });
    }
    cluster
}

fn request(id: u64) -> RejoinRequest {
    RejoinRequest {
        peer_urls: vec![url(id)],
        had_log: false,
        lost_id: None,
        log_may_return: false,
        aliases: Vec::new(),
        max_learners: 1,
        early: Early::NoData,
    }
}

/// Applies steps until none is left, and returns them.
fn replace(cluster: &mut Cluster, request: &RejoinRequest) -> Vec<Step> {
    let mut steps = Vec::new();
    loop {
        let step = next_step(cluster, request);
        let change = step.change(request, |old| replacement_id(cluster, old));
        steps.push(step);
        let Some((kind, node_id, context)) = change else {
            return steps;
        };
        cluster
            .apply(&ConfChange {
                id: 0,
                r#type: kind.into(),
                node_id,
                context: Some(context.into()),
            })
            .unwrap();
    }
}

#[test]
fn a_started_member_is_replaced_by_a_learner_once() {
    let mut cluster = cluster();
    let steps = replace(&mut cluster, &request(3));
    let [
        Step::AddLearner { old: 3, .. },
        Step::Remove(3),
        Step::SetUrls(id),
        Step::Unstarted(_),
    ] = steps[..]
    else {
        panic!("{steps:?}");
    };
    let learner = cluster.member(id).unwrap();
    assert!(learner.is_learner && is_replacement(id) && learner.peer_urls == [url(3)]);
    let retry = RejoinRequest {
        had_log: true,
        lost_id: Some(3),
        ..request(3)
    };
    assert_eq!(replace(&mut cluster, &retry), [Step::Unstarted(id)]);

    // The replacement loses its WAL too, before it has published its URLs.
    cluster.max_learners = 2;
    let again = RejoinRequest {
        lost_id: Some(id),
        ..retry
    };
    assert_eq!(replace(&mut cluster, &again)[1], Step::Remove(id));
}

#[test]
fn a_removed_member_stays_out() {
    let mut cluster = cluster();
    cluster.restore_removed(3);
    assert_eq!(replace(&mut cluster, &request(3)), [Step::NotListed]);
}

#[test]
fn an_unstarted_member_is_replaced_only_if_it_had_a_wal() {
    let mut cluster = cluster();
    cluster.restore_member(Member {
        id: 4,
        peer_urls: vec![url(4)],
        ..Member::default()
    });
    assert_eq!(replace(&mut cluster, &request(4)), [Step::Unstarted(4)]);
    assert_eq!(
        replace(
            &mut cluster,
            &RejoinRequest {
                had_log: true,
                ..request(4)
            }
        )[1],
        Step::Remove(4)
    );
}

#[test]
fn ordinary_ids_are_not_taken_for_replacements() {
    assert!(!(0..10_000).any(|n| is_replacement(member_id(&[url(1)], "", Some(n)))));
}
