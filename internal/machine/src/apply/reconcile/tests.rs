use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, EntryType};
use varve_raftnode::membership::{ConfChangeContext, to_json};

use super::*;

fn voters(ids: &[u64]) -> ConfState {
    ConfState {
        voters: ids.to_vec(),
        ..ConfState::default()
    }
}

/// IDs that differ by ten have the same URL.
fn member(id: u64) -> Member {
    Member {
        id,
        peer_urls: vec![format!("http://peer:{}", id % 10)],
        ..Member::default()
    }
}

/// A directory whose snapshot, rows and `meta/confState` have these voters.
fn records(is_authoritative: bool, snapshot: &[u64], listed: &[u64], meta: &[u64]) -> Records {
    let mut cluster = Cluster::new(0, 1);
    for id in listed {
        cluster.restore_member(member(*id));
    }
    let rows = Rows {
        cluster,
        conf_state: Some(voters(meta)),
        is_authoritative,
    };
    let snapshot = SnapshotMetadata {
        conf_state: voters(snapshot),
        index: 9,
        term: 2,
    };
    Records::new(rows, &snapshot, &V2Store::new(), &[]).unwrap()
}

/// The log of a cluster that begins with member 1, and adds and promotes `learners`.
fn grown(learners: &[u64]) -> Vec<Entry> {
    let (add, learn) = (
        ConfChangeType::ConfChangeAddNode,
        ConfChangeType::ConfChangeAddLearnerNode,
    );
    let steps = learners
        .iter()
        .flat_map(|id| [(learn, *id, false), (add, *id, true)]);
    let entry = |(index, (kind, node_id, is_promote)): (u64, (ConfChangeType, u64, bool))| {
        let context = Some(
            to_json(&ConfChangeContext {
                member: member(node_id),
                is_promote,
            })
            .into(),
        );
        let change = ConfChange {
            id: 0,
            r#type: kind.into(),
            node_id,
            context,
        };
        let data = Some(change.encode_to_vec().into());
        Entry {
            r#type: EntryType::EntryConfChange.into(),
            term: index.min(2),
            index,
            data,
        }
    };
    (1..)
        .zip([(add, 1, false)].into_iter().chain(steps))
        .map(entry)
        .collect()
}

#[test]
fn a_preview_adds_a_learner_without_a_limit_only_if_it_is_known() {
    let log = grown(&[2, 3]);
    let after = |known: u64| {
        let cluster = conf_change::preview(Cluster::new(0, 1), &log[..4], Some(&|id| id == known));
        let state = conf_state(&cluster);
        (state.voters, state.learners)
    };
    assert_eq!(after(2), (vec![1, 2], vec![]));
    assert_eq!(after(3), (vec![1], vec![3]));
}

#[test]
fn authoritative_rows_need_conf_state() {
    assert_eq!(
        records(true, &[1], &[1, 2, 3], &[1, 2, 3]).resolve(),
        Some(voters(&[1, 2, 3]))
    );
    assert_eq!(records(true, &[1], &[1, 2, 3], &[1]).resolve(), None);
    assert_eq!(records(true, &[1, 2], &[1], &[1, 2]).resolve(), None);
}

#[test]
fn old_rows_never_override_raft() {
    assert_eq!(
        records(false, &[1], &[1, 2, 3], &[]).resolve(),
        Some(voters(&[1]))
    );
    assert_eq!(records(false, &[1], &[1, 2, 3], &[1, 2, 3]).resolve(), None);
}

#[test]
fn a_shared_url_proves_a_former_member() {
    assert_eq!(
        records(true, &[1, 2], &[1, 2, 11, 12], &[]).resolve(),
        Some(voters(&[1, 2]))
    );
}

#[test]
fn the_whole_log_decides() {
    for is_authoritative in [false, true] {
        for (listed, added, expected) in [
            // Former members, lost voters, and voters that this member never listed.
            (&[1, 2, 3][..], &[][..], &[1][..]),
            (&[1, 2, 3], &[2, 3], &[1, 2, 3]),
            (&[1], &[2, 3], &[1, 2, 3]),
        ] {
            let mut records = records(is_authoritative, &[1], listed, &[1]);
            records.add_whole_log(&grown(added), 9);
            let resolved = records.resolve().unwrap();
            let cluster = records.into_membership(&resolved).cluster;
            assert!(
                cluster
                    .members()
                    .cloned()
                    .eq(expected.iter().copied().map(member)),
                "{cluster:?}"
            );
        }
    }
}

#[test]
fn another_clusters_database_is_not_adopted() {
    let mut records = records(true, &[1], &[7, 8], &[7, 8]);
    records.add_whole_log(&grown(&[]), 9);
    assert_eq!(records.resolve(), None);
    assert_eq!(records.resolve_for_new_cluster(), voters(&[1, 7, 8]));
}

#[test]
fn only_disjoint_quorums_make_a_member_suspect() {
    for (logged, listed, is_suspect) in [
        (&[1][..], &[1, 2, 3][..], true),
        (&[1], &[1, 2], false),
        (&[1, 2, 4], &[1, 2, 3, 4], false),
    ] {
        let membership = records(true, logged, listed, listed).into_membership(&voters(listed));
        assert_eq!(membership.may_have_forked, is_suspect, "{listed:?}");
    }
}

/// The log of [`grown`] with the learner 2, which gets the URL of `url_of` before its promotion.
fn updated_before_promotion(url_of: u64) -> Vec<Entry> {
    let mut log = grown(&[2]);
    let update = ConfChange {
        id: 0,
        r#type: ConfChangeType::ConfChangeUpdateNode.into(),
        node_id: 2,
        context: Some(
            to_json(&Member {
                id: 2,
                ..member(url_of)
            })
            .into(),
        ),
    };
    log.insert(
        2,
        Entry {
            data: Some(update.encode_to_vec().into()),
            ..log[2].clone()
        },
    );
    log[3].index = 4;
    log
}

#[test]
fn without_a_recorded_role_only_an_accepted_update_casts_doubt() {
    for (url_of, is_listed_as_learner, expected) in [
        (1, false, Some(voters(&[1, 2]))),
        (2, true, Some(voters(&[1, 2]))),
        (2, false, None),
    ] {
        let (log, mut rows) = (
            updated_before_promotion(url_of),
            records(false, &[1], &[1], &[]).rows,
        );
        rows.conf_state = None;
        rows.cluster.restore_member(Member {
            is_learner: is_listed_as_learner,
            ..member(2)
        });
        let mut records =
            Records::new(rows, &SnapshotMetadata::default(), &V2Store::new(), &log).unwrap();
        records.add_whole_log(&log, 4);
        assert_eq!(records.resolve(), expected, "{url_of}");
    }
}

#[test]
fn a_proof_against_former_members_is_stored_below_3_6() {
    let mut records = records(false, &[1], &[1, 2, 3], &[1, 2, 3]);
    records.add_whole_log(&grown(&[]), 9);
    let corrections = records.into_membership(&voters(&[1])).corrections;
    assert!(corrections.contains(&(varve_mvcc::schema::MEMBERS, "2".into(), None)));
}

#[test]
fn a_voter_that_the_log_adds_later_is_not_a_former_member() {
    let mut records = records(false, &[1], &[1, 2], &[]);
    records.add_later_changes(&grown(&[2])[1..]);
    assert_eq!(records.unlisted_voters(), []);
    records.add_whole_log(&grown(&[]), 9);
    assert_eq!(records.into_membership(&voters(&[1])).corrections, []);
}

#[test]
fn the_recorded_role_decides_a_promotion_after_an_update() {
    let log = updated_before_promotion(2);
    for recorded in [
        voters(&[1, 2]),
        ConfState {
            learners: vec![2],
            ..voters(&[1])
        },
    ] {
        let mut rows = records(false, &[1], &[1, 2], &[]).rows;
        rows.conf_state = Some(recorded.clone());
        let mut records =
            Records::new(rows, &SnapshotMetadata::default(), &V2Store::new(), &log).unwrap();
        records.add_whole_log(&log, 4);
        assert_eq!(records.resolve().as_ref(), Some(&recorded));
        // A new member would accept the rejected promotion, so it must not get that entry.
        let disputed = records.into_membership(&recorded).disputed;
        assert_eq!(disputed, recorded.learners.first().map(|_| 4));
    }
}

#[test]
fn a_rejected_learner_can_share_its_id_with_a_voter() {
    let mut log = grown(&[2]);
    let mut voter = conf_change::decode(&log[1]).unwrap();
    voter.r#type = ConfChangeType::ConfChangeAddNode.into();
    log[2].data = Some(voter.encode_to_vec().into());
    for is_authoritative in [false, true] {
        let rows = records(is_authoritative, &[1], &[1, 2], &[1, 2]).rows;
        let records = Records::new(rows, &SnapshotMetadata::default(), &V2Store::new(), &log);
        assert!(records.unwrap().agree());
    }
}

#[test]
fn a_restore_does_not_list_its_other_members_as_having_run() {
    for (is_restore, started) in [(true, vec![1]), (false, vec![1, 2])] {
        let mut records = records(true, &[1, 2], &[1, 2], &[1, 2]);
        records.is_restore_snapshot = is_restore;
        for id in [1, 2] {
            records.rows.cluster.restore_member(Member {
                client_urls: vec!["http://client".to_owned()],
                ..member(id)
            });
        }
        records.forget_runs_before_restore();
        let membership = records.into_membership(&voters(&[1, 2]));
        let listed = membership.cluster.members();
        let listed = listed.filter(|member| !member.client_urls.is_empty());
        assert_eq!(listed.map(|member| member.id).collect::<Vec<_>>(), started);
        assert_eq!(membership.corrections.is_empty(), !is_restore);
    }
}
