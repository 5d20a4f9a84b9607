//! The flags that a stop offers lead to a plan that says what it gives up.
use super::*;

#[test]
fn a_fork_or_an_unreadable_source_is_left_to_the_operator() {
    let mut group = cluster(1, false, &[]);
    let (own, fork) = (
        group.seats[0].data_dir.clone(),
        group.dir.path().join("fork"),
    );
    group.seats[0].stop();
    copy_dir(&own, &fork);
    // An older copy is no fork.
    group.restart(0);
    group.ctl(&[0], &["put", "side", "own"]);
    group.seats[0].stop();
    assert!(plan(&group, 0, &["fork"], 0).contains(&format!("Use {}", own.display())));

    group.seats[0].data_dir.clone_from(&fork);
    group.restart(0);
    group.ctl(&[0], &["put", "side", "fork"]);
    group.seats[0].stop();
    group.seats[0].data_dir = own;
    refuses(&group, 0, &["fork"], "belong to different histories");
    let stopped = refuses(&group, 0, &["missing.db"], "failed to read");
    let (_, flags) = stopped
        .split_once("To go without that data, pass --use")
        .unwrap();
    assert!(
        flags.contains("$(m0)") && !flags.contains("missing.db"),
        "{flags}"
    );
    refuses(&group, 0, &["--use=missing.db"], "for another source");
    refuses(
        &group,
        0,
        &[&format!("--archive={}", archive_url(&group))],
        "failed to read file://",
    );
    recover(&mut group, &["--use", "fork"]);
    assert_eq!(value(&group, 0, "side"), "fork");
}

#[test]
fn committed_entries_that_continue_no_source_are_left_to_the_operator() {
    let mut group = cluster(1, false, &[]);
    let (backup, own) = (save(&group), group.seats[0].data_dir.clone());
    group.seats[0].stop();
    crate::cluster::operator::restore(&mut group, 0, &backup);
    copy_dir(&own, &group.dir.path().join("again"));
    group.restart(0);
    group.ctl(&[0], &["put", "later", "x"]);
    group.seats[0].stop();
    std::fs::remove_file(snap(&group).join("db")).unwrap();

    let cause = "To go without that WAL";
    refuses(&group, 0, &["again"], cause);
    refuses(&group, 0, &["--use=again", "--use", text(&own)], cause);
    let planned = plan(&group, 0, &["--use=again"], 0);
    assert!(planned.contains("may have writes"), "{planned}");
}

#[test]
fn a_flag_that_the_configuration_file_overrides_with_another_value_is_rejected() {
    require_varve();
    let dir = crate::harness::scratch();
    let url = format!("http://{}:2380", crate::harness::own_address());
    let file = format!(
        "name: a\nlisten-peer-urls: {url}\ninitial-advertise-peer-urls: {url}\ninitial-cluster: a={url}\n"
    );
    std::fs::write(dir.path().join("a.yml"), file).unwrap();
    let run = |flags: &[String]| {
        let mut command = Command::new(binary().path);
        let command = command.args(["recover", "--config-file=a.yml"]).args(flags);
        finish(command.current_dir(dir.path()), 1)
    };
    let (own, other) = (format!("a={url}"), format!("a={url}1"));
    let mut equal = vec!["--log-level=debug".to_owned()];
    for (flag, same, different) in [
        ("--data-dir", "a.etcd", "new"),
        ("--wal-dir", "a.etcd/member/wal", "new"),
        ("--name", "a", "b"),
        ("--initial-cluster", &own, &other),
        ("--initial-cluster-token", "etcd-cluster", "new"),
        ("--initial-advertise-peer-urls", &url, &other[2..]),
        ("--quota-backend-bytes", "0", "1000000"),
        ("--advertise-client-urls", "", &url),
    ] {
        let refusal = run(&[format!("{flag}={different}")]);
        assert!(refusal.contains(&format!("overrides {flag} ")), "{refusal}");
        equal.push(format!("{flag}={same}"));
    }
    let stopped = run(&equal);
    assert!(stopped.contains("no source has usable data"), "{stopped}");
}

#[test]
fn each_offer_is_complete_and_the_plan_warns_of_what_it_skips() {
    let dir = crate::harness::scratch();
    let wal = dir.path().join("wal");
    let mut group = cluster(1, false, &[&format!("--wal-dir={}", wal.display())]);
    let own = group.seats[0].data_dir.clone();
    let [data_copy, wal_copy] = ["fork", "fork-wal"].map(|name| group.dir.path().join(name));
    group.seats[0].stop();
    copy_dir(&own, &data_copy);
    copy_dir(&wal, &wal_copy);
    group.restart(0);
    for _ in 0..10 {
        group.ctl(&[0], &["put", "side", "own"]);
    }
    group.seats[0].stop();
    let flags = std::mem::replace(
        &mut group.flags,
        vec![format!("--wal-dir={}", wal_copy.display())],
    );
    group.seats[0].data_dir.clone_from(&data_copy);
    // Elections raise its term above the other side's, which has the higher revision.
    for _ in 0..2 {
        group.restart(0);
        group.ctl(&[0], &["put", "side", "fork"]);
        group.seats[0].stop();
    }
    (group.seats[0].data_dir, group.flags) = (own.clone(), flags);

    let stopped = refuses(&group, 0, &["one.db", "two.db"], "one.db and ");
    assert!(stopped.contains("two.db, which may have"), "{stopped}");
    let planned = plan(&group, 0, &["one.db", "--use", text(&own)], 0);
    assert!(
        planned.contains("one.db is unreadable, and may have writes"),
        "{planned}"
    );

    let fork = format!("--use {} --use {}", data_copy.display(), wal_copy.display());
    refuses(&group, 0, &["fork", "fork-wal"], &fork);
    let both = ["--use", text(&own), "--use", "fork", "--use", "fork-wal"];
    refuses(&group, 0, &both, "remove your --use flags and pass");
}

#[test]
fn a_source_that_was_not_read_to_its_end_gets_a_warning() {
    require_varve();
    let mut group = Group::new(vec![binary(); 3]).unwrap();
    let root = group.dir.path().to_owned();
    std::fs::create_dir(archive(&group)).unwrap();
    group.seats[0].flags = vec!["--wal-dir".to_owned(), text(&root.join("wal0")).to_owned()];
    group.seats[1].flags = vec![
        format!("--archive={}", archive_url(&group)),
        "--archive-lag=200ms".to_owned(),
    ];
    group.start_all();
    group.ctl(&[0], &["put", "account", VALUE]);
    group.equal_hashes();
    wait_archived(&group, 1);
    stop_all(&mut group);
    let [first, second, third] = [0, 1, 2].map(|seat| group.seats[seat].data_dir.clone());
    // Leadership transfers during the stop decide which member is ahead, so the choice is fixed.
    let planned = |seat: usize, sources: &[&str]| {
        let own = ["--use", text(&group.seats[seat].data_dir)];
        plan(&group, seat, &[sources, &own].concat(), 0)
    };
    assert!(!planned(2, &[text(&second)]).contains("Warning"));
    assert!(planned(2, &[text(&first)]).contains("has no WAL. The result may"));
    let segment = root.join("wal0/0000000000000000-0000000000000000.wal");
    let log = std::fs::read(&segment).unwrap();
    std::fs::write(&segment, "").unwrap();
    refuses(&group, 0, &[], "has a database, but no WAL");
    std::fs::write(&segment, log).unwrap();

    for timeline in std::fs::read_dir(archive(&group)).unwrap() {
        for file in std::fs::read_dir(timeline.unwrap().path())
            .into_iter()
            .flatten()
        {
            let file = file.unwrap();
            if file.file_name().to_string_lossy().starts_with("base-") {
                std::fs::remove_file(file.path()).unwrap();
            }
        }
    }
    assert!(planned(1, &[]).contains("has no base to restore, and may"));
    std::fs::remove_dir_all(second.join("member/wal")).unwrap();
    assert!(flip(&second.join("member/snap")) > 0);
    assert!(planned(2, &[text(&second)]).contains("has a corrupt database, and may"));
    assert!(flip(&third.join("member/wal")) > 0);
    assert!(planned(0, &[text(&third)]).contains("has a corrupt WAL, and may"));
    std::fs::remove_dir_all(first.join("member/snap")).unwrap();
    assert!(planned(2, &[text(&first)]).contains("has lost its database and its separate WAL"));

    apply(&planned(2, &[]), 0);
    start_recovered(&mut group, 2);
    assert!(plan(&group, 1, &["--follow"], 0).contains("has a corrupt database, and may"));
}
