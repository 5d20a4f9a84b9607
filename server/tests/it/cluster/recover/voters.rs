//! The voters after the membership has changed, while the members keep the settings of their first start.
use super::*;

/// The flags of the member in `seat`, which lists the `members`.
fn lists(group: &Group, members: &[usize]) -> String {
    format!("--initial-cluster={}", group.initial_cluster(members))
}

#[test]
fn every_source_has_the_latest_voters_and_the_others_follow_with_stale_settings() {
    let mut group = cluster(3, true, &[]);
    let (backup, first_day) = (save(&group), lists(&group, &[0, 1, 2]));
    let rewind = format!("--to-revision={}", header(&group, 0, "revision"));
    wait_archived(&group, 0);

    // The member 3 replaces the member 1, and has only --join.
    let removed = group.id(0, 1);
    group.seats[1].stop();
    group.ctl_at_last(&[0], &["member", "remove", &removed]);
    let added = group.add_seat(binary());
    group.seats[added].flags = vec![format!("--join={}", group.seats[0].client_url())];
    group.start(added, &[added], "existing");
    wait_logged(&group, added, "the cluster has added this member");
    wait_for("the promotion", || {
        let list = group.ctl_at_last(&[0], &["member", "list"]);
        (list.matches(", started, ").count() == 3 && !list.contains("true")).then_some(())
    });
    // The member 2 moves, and still advertises its old URL.
    let (id, old_url) = (group.id(0, 2), group.seats[2].peer_url());
    group.seats[2].stop();
    group.seats[2].address = crate::harness::own_address();
    group.seats[2].flags = vec![
        format!("--initial-advertise-peer-urls={old_url}"),
        first_day.clone(),
    ];
    let urls = format!("--peer-urls={}", group.seats[2].peer_url());
    group.ctl_at_last(&[0], &["member", "update", &id, &urls]);
    group.restart(2);
    let current = group.initial_cluster(&[0, 2, 3]);
    let findings = [
        "m0, m2: --initial-cluster is stale",
        &format!("set --initial-cluster to {current}"),
        "m2: --initial-advertise-peer-urls is stale",
        "engine is used by",
    ];
    wait_for("doctor's notes", || {
        let report = doctor(&group, 0).replace("m2, m0", "m0, m2");
        findings.iter().all(|it| report.contains(it)).then_some(())
    });
    group.ctl_at_last(&[0], &["put", "later", "x"]);
    wait_archived(&group, 0);
    for seat in [0, 2, 3] {
        group.seats[seat].kill();
    }

    let own = group.dir.path().join("own");
    std::fs::rename(&group.seats[0].data_dir, &own).unwrap();
    let wal = own.join("member/wal");
    let has_current_voters = |group: &Group, args: &[&str]| {
        let planned = plan(group, 0, &[&[&*first_day], args].concat(), 0);
        let listed = first_day.replace("--initial-cluster=", "--initial-cluster lists ");
        for part in [&format!("the voters {current},"), &listed, "add --alone"] {
            assert!(planned.contains(part), "{args:?}: {planned}");
        }
        assert!(!planned.contains("other voters"), "{planned}");
        planned
    };
    let archive = std::mem::take(&mut group.flags);
    has_current_voters(&group, &["--use", text(&own)]);
    has_current_voters(&group, &["--use", text(&wal)]);
    has_current_voters(&group, &["--use", text(&backup), "--use", text(&wal)]);
    has_current_voters(
        &group,
        &["--use", text(&backup), "--use", text(&wal), &rewind],
    );
    group.flags = archive;
    let stale = "the old voters may be out of date";
    assert!(!has_current_voters(&group, &["--use", text(&backup)]).contains(stale));
    let missing = format!("--archive={}-missing", archive_url(&group));
    let planned = plan(
        &group,
        0,
        &[&first_day, &missing, "--use", text(&backup)],
        0,
    );
    assert!(planned.contains(stale), "{planned}");
    has_current_voters(&group, &[&rewind]);
    let url = archive_url(&group);
    refuses(
        &group,
        1,
        &[&first_day, "--use", &url],
        "does not list this member",
    );

    apply(&has_current_voters(&group, &[]), 0);
    group.seats[0].flags = vec![first_day.clone()];
    start_recovered(&mut group, 0);
    let follow = format!("--follow={}", group.seats[0].peer_url());
    // Without the first of these, the cluster has no quorum for --join.
    for seat in [added, 2] {
        let settings = if seat == added {
            lists(&group, &[added])
        } else {
            first_day.clone()
        };
        apply(&plan(&group, seat, &[&settings, &follow], 0), 0);
        group.start(seat, &[seat], "existing");
        assert_eq!(value(&group, seat, "later"), "x");
    }
    assert_eq!(group.ctl(&[0], &["member", "list"]).lines().count(), 3);
}
