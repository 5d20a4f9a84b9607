//! `varve recover`, with the members' own flags and the commands that it prints.
mod follow;
mod lua;
mod stops;
mod unserved;
mod voters;
mod wording;

use std::path::{Path, PathBuf};
use std::process::Command;

use varve_testkit::{member_args, program};

use super::group::{Group, etcd_36, field, wait_for};
use super::operator::{copy_dir, save, value, wait_logged, wipe};
use super::repair::{VALUE, failed_start, flip};
use crate::harness::{binary, require_varve};

fn archive(group: &Group) -> PathBuf {
    group.dir.path().join("archive")
}

fn archive_url(group: &Group) -> String {
    format!("file://{}", archive(group).display())
}

fn cluster(members: usize, has_archive: bool, flags: &[&str]) -> Group {
    require_varve();
    let mut group = Group::new(vec![binary(); members]).unwrap();
    group.flags = flags.iter().map(ToString::to_string).collect();
    if has_archive {
        std::fs::create_dir(archive(&group)).unwrap();
        let flags = [
            format!("--archive={}", archive_url(&group)),
            "--archive-lag=200ms".to_owned(),
        ];
        group.flags.extend(flags);
    }
    for seat in 0..members {
        group.seats[seat].data_dir = group.dir.path().join(format!("it's $(m{seat})"));
    }
    group.start_all();
    group.ctl(&[0], &["put", "account", VALUE]);
    group.equal_hashes();
    group
}

fn all(group: &Group) -> Vec<usize> {
    (0..group.seats.len()).collect()
}

/// Returns both outputs.
#[track_caller]
fn finish(command: &mut Command, code: i32) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

fn recover_command(group: &Group, seat: usize, args: &[&str]) -> Command {
    let member = &group.seats[seat];
    let mut command = Command::new(&member.program.path);
    command
        .current_dir(group.dir.path())
        .arg("recover")
        .args(member_args(
            &member.name,
            &member.data_dir,
            &member.client_url(),
            &member.peer_url(),
        ))
        .args(["--initial-cluster", &group.initial_cluster(&all(group))])
        .arg("--initial-cluster-token=tkn")
        .args(group.flags.iter().chain(&member.flags))
        .args(args);
    command
}

#[track_caller]
fn plan(group: &Group, seat: usize, args: &[&str], code: i32) -> String {
    finish(&mut recover_command(group, seat, args), code)
}

#[track_caller]
pub(super) fn refuses(group: &Group, seat: usize, args: &[&str], cause: &str) -> String {
    let text = plan(group, seat, args, 1);
    assert!(
        text.contains(cause) && !text.contains("Next command"),
        "{text}"
    );
    text
}

#[track_caller]
fn apply(plan: &str, code: i32) -> String {
    let (_, line) = plan.rsplit_once("Next command: ").expect(plan);
    let mut shell = Command::new("bash");
    shell.args(["-c", &format!(r#"varve() {{ "$VARVE" "$@"; }}; {line}"#)]);
    finish(shell.env("VARVE", binary().path).current_dir("/"), code)
}

fn start_recovered(group: &mut Group, seat: usize) {
    group.start(seat, &all(group), "new");
    wait_for("the recovered member to listen", || {
        let address = (group.seats[seat].address, crate::harness::PEER_PORT);
        let response = varve_testkit::HttpRequest::get("/members")
            .send(address)
            .ok()?;
        // With --auto-rejoin, it first waits for its peers.
        let is_waiting = || group.seats[seat].output().contains("waiting for its peers");
        (response.status() == 200 || is_waiting()).then_some(())
    });
}

/// Starts the recovered member and then the others, with unchanged flags.
fn start_from(group: &mut Group, first: usize) {
    let members = all(group);
    start_recovered(group, first);
    for &seat in members.iter().filter(|seat| **seat != first) {
        group.start(seat, &members, "new");
    }
    for seat in members {
        group.wait_healthy(seat);
    }
}

/// Recovers from the first member, and returns the plan.
#[track_caller]
fn recover(group: &mut Group, args: &[&str]) -> String {
    let plan = plan(group, 0, args, 0);
    apply(&plan, 0);
    start_from(group, 0);
    plan
}

fn header(group: &Group, seat: usize, name: &str) -> u64 {
    field(&group.ctl(&[seat], &["get", "account", "-w=json"]), name).unwrap()
}

/// Waits until the archive restores the member's state without `--timeline`.
fn wait_archived(group: &Group, seat: usize) {
    let expected = format!("OK: restored revision {} ", header(group, seat, "revision"));
    let mut verify = Command::new(program("varveutl"));
    verify.args(["archive", "verify", "--from", &archive_url(group)]);
    wait_for(&expected, || {
        let output = verify.output().unwrap();
        String::from_utf8_lossy(&output.stdout)
            .contains(&expected)
            .then_some(())
    });
}

fn doctor(group: &Group, seat: usize) -> String {
    String::from_utf8(group.try_ctl(&[seat], &["doctor"]).stdout).unwrap()
}

fn snap(group: &Group) -> PathBuf {
    group.seats[0].data_dir.join("member/snap")
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn an_archive_that_is_ahead_of_the_survivor_wins_and_no_revision_repeats() {
    for flags in [
        ["--auto-rejoin=true", "--backend=btree"],
        ["--auto-rejoin=false", "--backend=lsm"],
    ] {
        let mut group = cluster(3, true, &flags);
        let old_id = header(&group, 0, "cluster_id");
        group.seats[0].stop();
        group.ctl_at_last(&[1], &["put", "later", "x"]);
        let seen = header(&group, 1, "revision");
        wait_archived(&group, 1);
        wipe(&mut group, 1);
        wipe(&mut group, 2);

        let plan = recover(&mut group, &[]);
        assert!(
            plan.contains(&format!("Use {}", archive_url(&group))),
            "{plan}"
        );
        assert_eq!(plan.matches("not examined").count(), 2, "{plan}");
        assert_eq!(value(&group, 2, "later"), "x");
        assert_ne!(header(&group, 2, "cluster_id"), old_id);
        let resumed = group.ctl_fails(&[1], &["watch", "later", &format!("--rev={}", seen + 1)]);
        assert!(resumed.contains("compacted"), "{resumed}");
        group.ctl(&[1], &["put", "new", "x"]);
        wait_archived(&group, 0);
    }
}

#[test]
fn the_peers_decide_whether_and_where_to_recover() {
    let mut group = cluster(3, false, &[]);
    refuses(&group, 0, &[], "a quorum serves");
    group.seats[0].stop();
    group.ctl_at_last(&[1], &["put", "later", "x"]);
    refuses(&group, 0, &[], "Replace a failed member");
    wipe(&mut group, 2);
    refuses(&group, 0, &[], "may have later writes");
    let stale = plan(&group, 0, &["--use", text(&group.seats[0].data_dir)], 0);
    assert!(apply(&stale, 1).contains("is running; stop it first"));

    group.seats[1].stop();
    apply(&plan(&group, 1, &[], 0), 0);
    refuses(&group, 0, &["--follow"], "no recovered member responds");
    start_recovered(&mut group, 1);
    assert!(apply(&stale, 1).contains("already been recovered"));
    refuses(&group, 0, &[], "run `varve recover --follow`");
    assert!(plan(&group, 2, &["--follow"], 0).contains("will now join"));
    let join = plan(&group, 0, &["--follow"], 0);
    assert!(!join.contains("Warning"), "{join}");
    apply(&join, 0);
    assert!(
        group.seats[0]
            .data_dir
            .join("before-recovery-1/snap")
            .is_dir()
    );
    for seat in [0, 2] {
        group.start(seat, &[0, 1, 2], "new");
        assert_eq!(value(&group, seat, "later"), "x");
    }
    group.seats[0].stop();
    refuses(&group, 0, &["--follow"], "already has the cluster ID");
}

fn stop_all(group: &mut Group) {
    for seat in &mut group.seats {
        seat.stop();
    }
}

#[test]
fn the_members_that_only_a_source_knows_are_not_overlooked() {
    let mut group = cluster(3, true, &[]);
    let backup = save(&group);
    wipe(&mut group, 0);
    group.ctl_at_last(&[1], &["put", "elected", "x"]);
    wait_archived(&group, 1);
    // Like the first member of a cluster that has grown.
    let alone = format!("--initial-cluster={}", group.initial_cluster(&[0]));
    let from_backup = [&alone, "--use", text(&backup)];
    refuses(&group, 0, &from_backup, "serves with a quorum");
    refuses(
        &group,
        0,
        &[&alone, "--to-revision=2"],
        "serves with a quorum",
    );

    group.seats[1].stop();
    group.seats[2].stop();
    let planned = plan(&group, 0, &[&alone, "--alone"], 0);
    let others = planned.lines().find(|it| it.contains("other voters"));
    let is_named = |seat: usize| {
        others
            .expect(&planned)
            .contains(&group.seats[seat].peer_url())
    };
    assert_eq!([0, 1, 2].map(is_named), [false, true, true], "{planned}");
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn an_etcd_peer_is_compared_by_the_operator() {
    let mut group = Group::new(vec![binary(), etcd_36().unwrap(), binary()]).unwrap();
    group.start_all();
    group.seats[0].stop();
    wipe(&mut group, 2);
    let plan = plan(&group, 0, &[], 0);
    let step = plan.lines().find(|line| line.contains("copy its data"));
    assert!(
        step.is_some_and(|it| it.contains(&group.seats[1].peer_url())),
        "{plan}"
    );
}

#[test]
fn a_member_that_the_recovered_cluster_does_not_list_never_starts_on_its_old_files() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    apply(&plan(&group, 0, &["--alone"], 0), 0);
    group.restart(0);
    group.ctl_at_last(&[0], &["put", "later", "x"]);
    for args in [&[][..], &["--follow"]] {
        let refusal = refuses(&group, 1, args, "Do not start this member yet");
        assert!(!refusal.contains("--auto-rejoin"), "{refusal}");
    }
    group.seats[1].flags = vec![format!("--join={}", group.seats[0].client_url())];
    refuses(&group, 1, &[], "run `varve recover --follow`");
    apply(&plan(&group, 1, &["--follow"], 0), 0);
    assert!(plan(&group, 1, &["--follow"], 0).contains("will now join"));
    group.start(1, &[0, 1, 2], "new");
    assert_eq!(value(&group, 1, "later"), "x");
}

#[test]
fn a_member_keeps_its_data_beside_a_cluster_that_started_empty() {
    let mut group = cluster(3, false, &[]);
    group.seats[0].stop();
    for seat in [1, 2] {
        wipe(&mut group, seat);
    }
    group.flags = vec!["--initial-cluster-token=empty".to_owned()];
    for seat in [1, 2] {
        group.start(seat, &[0, 1, 2], "new");
    }
    group.ctl_at_last(&[1], &["put", "other", "x"]);
    group.flags = vec![format!("--join={}", group.seats[1].client_url())];
    refuses(
        &group,
        0,
        &["--follow"],
        "If it lacks the data that you want",
    );

    // A rejected login also shows that a cluster is running.
    group.ctl(&[1], &["user", "add", "root:secret"]);
    group.ctl(&[1], &["user", "grant-role", "root", "root"]);
    group.ctl(&[1], &["auth", "enable"]);
    refuses(&group, 0, &[], "--join-password-file");
}

#[test]
fn no_member_chooses_between_two_recovered_clusters() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    for seat in [0, 1] {
        apply(&plan(&group, seat, &[], 0), 0);
    }
    for seat in [0, 1] {
        start_recovered(&mut group, seat);
    }
    refuses(&group, 2, &["--follow"], "different clusters are running");
}

#[test]
fn a_corrupt_database_is_rebuilt_from_the_wal_and_a_base() {
    // Without a base, then on a snapshot, then on the archive.
    let mut group = cluster(1, false, &["--backend=btree"]);
    let corrupt = |group: &mut Group, key| {
        group.ctl(&[0], &["put", key, "x"]);
        group.seats[0].stop();
        assert!(flip(&snap(group)) > 0);
    };
    corrupt(&mut group, "first");
    assert!(recover(&mut group, &[]).contains("Use the WAL of"));

    group.ctl(&[0], &["put", "saved", "x"]);
    let backup = save(&group);
    corrupt(&mut group, "second");
    refuses(&group, 0, &[], "no source has usable data");
    assert!(recover(&mut group, &[text(&backup)]).contains("backup with the WAL of"));

    group.seats[0].stop();
    std::fs::create_dir(archive(&group)).unwrap();
    group
        .flags
        .push(format!("--archive={}", archive_url(&group)));
    group.restart(0);
    group.ctl(&[0], &["put", "archived", "x"]);
    wait_archived(&group, 0);
    group.seats[0].stop();
    let flag = group.flags.pop().unwrap();
    group.restart(0);
    corrupt(&mut group, "third");
    group.flags.push(flag);
    assert!(recover(&mut group, &[]).contains("archive with the WAL of"));
    for key in ["first", "second", "third"] {
        assert_eq!(value(&group, 0, key), "x", "{key}");
    }
    assert_eq!(value(&group, 0, "account"), VALUE);
    wait_archived(&group, 0);
}

#[test]
fn a_database_outlives_its_separate_wal_and_a_missing_one_needs_consent() {
    let dir = crate::harness::scratch();
    let wal = dir.path().join("wal");
    let mut group = cluster(1, false, &[&format!("--wal-dir={}", wal.display())]);
    group.seats[0].stop();
    let hidden = dir.path().join("unmounted");
    std::fs::rename(snap(&group), &hidden).unwrap();
    refuses(&group, 0, &[], "may only be unmounted");
    // A stop for another reason can lead to this flag too.
    let own = ["--use", text(&group.seats[0].data_dir)];
    assert!(plan(&group, 0, &own, 0).contains("may only be unmounted"));
    std::fs::rename(&hidden, snap(&group)).unwrap();

    std::fs::rename(&wal, &hidden).unwrap();
    refuses(&group, 0, &[], "has a database, but no WAL");
    assert!(plan(&group, 0, &own, 0).contains("has no WAL. The result may"));
    std::fs::rename(&hidden, &wal).unwrap();
    let part = snap(&group);
    assert!(
        plan(&group, 0, &["--use", text(&part)], 0).contains(&format!("Use {}", part.display()))
    );
    assert!(flip(&wal) > 0);
    let planned = plan(&group, 0, &[text(&wal)], 0);
    assert!(planned.contains("has a corrupt WAL, and may"), "{planned}");
    apply(&planned, 0);
    // etcd would bootstrap over the database, and delete the old WAL.
    assert!(wal.join("0000000000000000-0000000000000000.wal").is_file());
    start_from(&mut group, 0);
    assert_eq!(value(&group, 0, "account"), VALUE);
    assert!(
        wal.join("before-recovery-1/0000000000000000-0000000000000000.wal")
            .is_file()
    );
}

#[test]
fn a_rewind_and_a_snapshot_each_supersede_the_archived_history() {
    let mut group = cluster(1, true, &[]);
    let (backup, good) = (save(&group), header(&group, 0, "revision"));
    wait_archived(&group, 0);
    group.ctl(&[0], &["del", "account"]);
    wait_archived(&group, 0);
    group.seats[0].stop();
    refuses(
        &group,
        0,
        &["--to-revision=99"],
        "cannot restore revision 99",
    );
    recover(&mut group, &[&format!("--to-revision={good}")]);
    assert_eq!(value(&group, 0, "account"), VALUE);
    group.ctl(&[0], &["put", "later", "x"]);
    wait_archived(&group, 0);
    let seen = header(&group, 0, "revision");

    // The files from before the rewind are no reason to stop, and are not chosen.
    group.seats[0].stop();
    let old = group.seats[0].data_dir.join("before-recovery-1");
    let listed = plan(&group, 0, &[text(&old)], 0);
    assert!(
        !listed.contains(&format!("Use {}", old.display())),
        "{listed}"
    );

    std::fs::remove_dir_all(&group.seats[0].data_dir).unwrap();
    finish(Command::new("gzip").arg(&backup), 0);
    // Nothing shows which cluster the snapshot replaces.
    let unmounted = group.dir.path().join("unmounted");
    std::fs::rename(archive(&group), &unmounted).unwrap();
    apply(&plan(&group, 0, &["--use", "backup.gz"], 0), 0);
    std::fs::rename(unmounted, archive(&group)).unwrap();
    start_from(&mut group, 0);
    assert_eq!(
        (&*value(&group, 0, "account"), &*value(&group, 0, "later")),
        (VALUE, "")
    );
    assert!(header(&group, 0, "revision") > seen);
    wait_archived(&group, 0);
}

#[test]
fn only_the_printed_plan_is_applied_and_only_once() {
    let mut group = cluster(1, false, &[]);
    let backup = save(&group);
    group.seats[0].stop();
    let outdated = plan(&group, 0, &[], 0);
    group.restart(0);
    group.ctl(&[0], &["put", "later", "x"]);
    group.seats[0].stop();
    assert!(apply(&outdated, 1).contains("does not match"));
    assert!(flip(&backup) > 0);
    refuses(&group, 0, &["--use=backup"], "SHA-256");
    refuses(&group, 0, &["--force-new-cluster"], "remove it");
    assert!(plan(&group, 0, &["--quota-backend-bytes=1000"], 0).contains("exceeds the quota"));

    // This is what a run leaves that is killed during the copy.
    let current = plan(&group, 0, &[], 0);
    std::fs::create_dir_all(group.seats[0].data_dir.join("tmp.recover/new/tmp.member")).unwrap();
    assert!(failed_start(&mut group, 0).contains("was interrupted"));
    apply(&current, 0);
    group.restart(0);
    group.ctl(&[0], &["put", "last", "x"]);
    group.seats[0].stop();
    assert!(apply(&current, 0).contains("was applied earlier"));
    group.restart(0);
    assert_eq!(
        (&*value(&group, 0, "later"), &*value(&group, 0, "last")),
        ("x", "x")
    );
}

#[test]
fn a_member_can_serve_alone_and_keeps_its_v2_keys() {
    let mut group = cluster(3, false, &["--compat-version=3.5", "--enable-v2"]);
    let address = (group.seats[0].address, crate::harness::CLIENT_PORT);
    let put = varve_testkit::HttpRequest::new("PUT", "/v2/keys/old?value=kept");
    assert!(put.send(address).unwrap().text().contains("kept"));
    group.seats[0].stop();
    wipe(&mut group, 1);
    wipe(&mut group, 2);
    let alone = plan(&group, 0, &["--alone"], 0);
    assert!(
        alone.contains("both clusters can serve") && alone.contains("--join"),
        "{alone}"
    );
    apply(&alone, 0);
    group.start(0, &[0, 1, 2], "new");
    assert_eq!(value(&group, 0, "account"), VALUE);
    let kept = crate::harness::get(address.0, "/v2/keys/old");
    assert!(kept.is_some_and(|body| body.contains("kept")));
}

#[test]
fn a_peer_that_is_starting_may_be_the_recovered_member() {
    use std::io::{BufRead as _, BufReader, Write as _};
    let group = Group::new(vec![binary(); 2]).unwrap();
    let peer =
        std::net::TcpListener::bind((group.seats[1].address, crate::harness::PEER_PORT)).unwrap();
    let responder = std::thread::spawn(move || {
        let (mut stream, _) = peer.accept().unwrap();
        let mut lines = BufReader::new(&stream).lines();
        while !lines.next().unwrap().unwrap().is_empty() {}
        let body = "the member is starting";
        write!(
            stream,
            "HTTP/1.1 503 Service Unavailable\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
    });
    refuses(&group, 0, &[], "is starting. Run this command again");
    responder.join().unwrap();
}

#[test]
fn members_with_join_form_the_recovered_cluster_without_its_learner() {
    let mut group = cluster(3, false, &[]);
    let learner = group.add_seat(binary());
    let urls = format!("--peer-urls={}", group.seats[learner].peer_url());
    group.ctl_at_last(&[0], &["member", "add", "m3", "--learner", &urls]);
    group.equal_hashes();
    group.seats[0].stop();
    for seat in [1, 2] {
        wipe(&mut group, seat);
    }
    let planned = plan(&group, 0, &[], 0);
    let voters = format!("voters {},", group.initial_cluster(&[0, 1, 2]));
    assert!(
        planned.contains(&format!("{voters} with")) && !planned.contains("Warning"),
        "{planned}"
    );
    apply(&planned, 0);
    start_recovered(&mut group, 0);
    let join = format!("--join={}", group.seats[0].client_url());
    group.seats[1].flags = vec![join];
    group.start(1, &[0, 1, 2], "existing");
    assert_eq!(value(&group, 1, "account"), VALUE);
}

#[test]
fn a_member_is_not_emptied_while_its_old_cluster_serves() {
    let mut group = cluster(5, false, &[]);
    for seat in all(&group) {
        group.seats[seat].stop();
    }
    apply(&plan(&group, 0, &[], 0), 0);
    start_recovered(&mut group, 0);
    let join = plan(&group, 1, &["--follow"], 0);
    for seat in [2, 3, 4] {
        group.start(seat, &[seat], "existing");
    }
    group.wait_healthy(2);
    assert!(apply(&join, 1).contains("different clusters are running"));
}
