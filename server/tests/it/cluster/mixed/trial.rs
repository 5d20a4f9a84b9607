//! A serving learner on trial: preflight, hash comparison, and what it must never do to the cluster.
use std::process::Command;

use varve_diagnosis::Metrics;

use crate::certificates::Authority;
use crate::cluster::changes::add;
use crate::cluster::group::{Group, etcd, etcd_36, etcd_37, varve, wait_for};
use crate::cluster::membership::put_row;
use crate::cluster::operator::{alter, wait_logged};
use crate::cluster::secure::secure;
use crate::harness::{COMMAND_TIMEOUT, DIAL_TIMEOUT, Program, binary, get};
use crate::preflight::{expect, preflight};

const LEARNER: usize = 1;

/// One voter with `flags` and a learner. Neither is started.
fn pair(voter: Program, flags: &[&str]) -> Group {
    let mut group = Group::new(vec![voter, binary()]).unwrap();
    group.seats[0].flags = flags.iter().map(ToString::to_string).collect();
    // The learner adopts the cluster's version.
    group.seats[LEARNER].program.flags.clear();
    group.seats[LEARNER].flags = vec!["--serve-as-learner".into(), "--backend=btree".into()];
    group
}

fn start_voter(group: &mut Group) {
    group.start(0, &[0], "new");
    group.wait_healthy(0);
}

/// Makes a member of a [`secure`] group serve and advertise plaintext. Its TLS flags need a listener too.
fn use_plaintext(group: &mut Group, seat: usize) {
    let seat = &mut group.seats[seat];
    seat.secures_clients = false;
    let urls = format!("{},https://{}:2378", seat.client_url(), seat.address);
    seat.flags.push(format!("--listen-client-urls={urls}"));
}

fn check_join(group: &Group) -> Command {
    let mut command = preflight(group, LEARNER);
    command
        .args([
            "--initial-advertise-peer-urls",
            &group.seats[LEARNER].peer_url(),
        ])
        .args(["--initial-cluster", &group.initial_cluster(&[0, LEARNER])])
        .arg("--initial-cluster-state=existing");
    command
}

fn doctor(group: &Group) -> String {
    let mut command = Command::new(varve_testkit::program("varvectl"));
    command.args([
        "doctor",
        DIAL_TIMEOUT,
        COMMAND_TIMEOUT,
        "--endpoints",
        &group.seats[LEARNER].client_url(),
    ]);
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

fn gauge(group: &Group, name: &str) -> Option<f64> {
    Metrics::parse(&group.seats[LEARNER].metrics()?).sum(name)
}

fn wait_gauge(group: &Group, name: &str, least: f64) {
    wait_for(name, || gauge(group, name).filter(|value| *value >= least));
}

/// The voter runs etcd's own corruption checks throughout.
fn reports_a_match_and_then_a_mismatch(voter: Program, checks: &[&str]) {
    let mut group = pair(voter, checks);
    start_voter(&mut group);
    expect(&mut check_join(&group), 0, "like the cluster");
    expect(
        check_join(&group).arg("--quota-backend-bytes=9000000"),
        1,
        "but 2147483648 on",
    );
    expect(
        check_join(&group).arg("--max-learners=2"),
        1,
        "is 2 here, but 1 on",
    );
    expect(
        check_join(&group).arg("--feature-gates=LeaseCheckpoint=true"),
        1,
        "is on here, but off",
    );
    // etcd's releases differ in whether they keep a tombstone at the compaction revision.
    for args in [
        &["put", "account", "balance=1000"][..],
        &["put", "k", "v"],
        &["del", "k"],
        &["put", "last", "v"],
        &["compact", "4"],
    ] {
        group.ctl(&[0], args);
    }
    add(&mut group, &[0], true, LEARNER);
    wait_logged(&group, LEARNER, "\"last-matching-revision\":5");
    let report = doctor(&group);
    assert!(
        report.contains("m1 last matched member m0 at revision 5"),
        "{report}"
    );
    assert!(report.contains("last leader contact"), "{report}");

    group.seats[LEARNER].stop();
    let snap = group.seats[LEARNER].data_dir.join("member/snap");
    alter(&snap.join("db"), "balance=1000", "balance=9000");
    std::fs::remove_file(snap.join("db.sums")).unwrap();
    group.restart(LEARNER);
    wait_gauge(&group, "varve_hash_mismatch", 1.0);
    assert_eq!(gauge(&group, "varve_hash_matched_revision"), Some(0.0));
    let report = doctor(&group);
    assert!(
        report.contains("BAD   Learner m1 differs from member m0 at revision 5"),
        "{report}"
    );

    group.seats[0].kill();
    std::fs::write(group.seats[0].log(), "").unwrap();
    group.restart(0);
    wait_logged(&group, 0, "finished peer corruption check");
    assert_eq!(group.ctl(&[0], &["alarm", "list"]), "");
    group.ctl(&[0], &["put", "k", "v"]);
}

const CHECKS: [&str; 2] = [
    "--corrupt-check-time=300ms",
    "--feature-gates=InitialCorruptCheck=true",
];

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_mismatch_with_etcd_35_is_only_reported() {
    let checks = [
        "--experimental-corrupt-check-time=300ms",
        "--experimental-initial-corrupt-check",
    ];
    reports_a_match_and_then_a_mismatch(etcd().unwrap(), &checks);
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn a_mismatch_with_etcd_36_is_only_reported() {
    reports_a_match_and_then_a_mismatch(etcd_36().unwrap(), &CHECKS);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn a_mismatch_with_etcd_37_is_only_reported() {
    reports_a_match_and_then_a_mismatch(etcd_37().unwrap(), &CHECKS);
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn only_hashes_from_the_same_compaction_are_compared() {
    let mut group = pair(etcd_36().unwrap(), &[]);
    start_voter(&mut group);
    let put_and_compact = |group: &Group, revision| {
        group.ctl(&[0], &["put", "k", "v"]);
        group.ctl(&[0], &["compact", "--physical", revision]);
    };
    put_and_compact(&group, "2");
    // The voter forgets the compaction's hash, which the learner computes.
    group.seats[0].stop();
    group.restart(0);
    add(&mut group, &[0], true, LEARNER);
    wait_logged(&group, LEARNER, "different compaction revisions");
    wait_gauge(&group, "varve_hash_uncompared_peers", 1.0);
    assert_eq!(gauge(&group, "varve_hash_matched_revision"), Some(0.0));

    put_and_compact(&group, "3");
    put_and_compact(&group, "4");
    wait_gauge(&group, "varve_hash_matched_revision", 3.0);
    assert_eq!(gauge(&group, "varve_hash_mismatched_revision"), None);
}

#[test]
fn a_full_learner_raises_no_alarm_and_compacts_nothing() {
    let mut group = pair(varve("3.6"), &[]);
    start_voter(&mut group);
    let flags = [
        "--quota-backend-bytes=1",
        "--nospace-auto-compact=1s",
        "--auto-compaction-retention=1s",
    ];
    group.seats[LEARNER].flags.extend(flags.map(String::from));
    group.ctl(&[0], &["put", "k", "first"]);
    add(&mut group, &[0], true, LEARNER);
    group.wait_healthy(LEARNER);
    group.ctl(&[0], &["put", "k", "second"]);
    assert!(
        group
            .ctl_fails(&[LEARNER], &["put", "k", "v"])
            .contains("space exceeded")
    );
    // The first scrub pass comes long after both retention times.
    wait_gauge(&group, "varve_hash_matched_revision", 3.0);
    assert_eq!(group.ctl(&[0], &["alarm", "list"]), "");
    assert!(group.ctl(&[0], &["get", "k", "--rev=2"]).contains("first"));
    assert!(gauge(&group, "varve_hash_matched_timestamp_seconds") > Some(0.0));
    let page = get(group.seats[0].address, "/console/").unwrap();
    assert!(
        page.contains("Learner m1 last matched member m0 at revision 3"),
        "{page}"
    );
}

#[test]
fn preflight_compares_tls_with_the_voters_tcp_urls() {
    const UNKNOWN: &str = "could not verify that the voters allow plaintext";
    let mut group = pair(varve("3.6"), &[]);
    secure(&mut group);
    use_plaintext(&mut group, LEARNER);
    let https = group.seats[0].client_url();
    let socket = format!("unix://{}", group.dir.path().join("sock").display());
    group.seats[0].flags = vec![format!("--advertise-client-urls={https},{socket}")];
    start_voter(&mut group);
    expect(&mut check_join(&group), 1, "without TLS");

    group.seats[0].stop();
    group.seats[0].flags = vec![format!("--advertise-client-urls={socket}")];
    group.restart(0);
    expect(&mut check_join(&group), 0, UNKNOWN);
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn preflight_finds_tls_in_a_url_that_only_etcd_accepts() {
    let mut group = pair(etcd_36().unwrap(), &[]);
    secure(&mut group);
    use_plaintext(&mut group, LEARNER);
    let https = group.seats[0].client_url();
    group.seats[0].flags = vec![format!("--advertise-client-urls={https}?x")];
    start_voter(&mut group);
    expect(&mut check_join(&group), 1, "without TLS");
}

#[test]
fn preflight_of_a_stopped_learner_uses_the_voters_current_client_urls() {
    let mut group = pair(varve("3.6"), &[]);
    secure(&mut group);
    use_plaintext(&mut group, LEARNER);
    start_voter(&mut group);
    add(&mut group, &[0], true, LEARNER);
    wait_gauge(&group, "etcd_server_is_learner", 1.0);
    group.seats[LEARNER].stop();
    expect(&mut preflight(&group, LEARNER), 1, "without TLS");
    let offline = expect(preflight(&group, LEARNER).arg("--offline"), 0, "settings");
    assert_eq!(offline.matches("not checked (--offline)").count(), 2);

    let switch_tls = |group: &mut Group, is_on: bool| {
        group.seats[0].stop();
        group.seats[0].secures_clients = true;
        group.seats[0].flags.clear();
        if !is_on {
            use_plaintext(group, 0);
        }
        group.restart(0);
    };
    switch_tls(&mut group, false);
    expect(&mut preflight(&group, LEARNER), 0, "Preflight passed");

    // The learner's directory now records the plaintext URL.
    group.restart(LEARNER);
    group.seats[LEARNER].stop();
    switch_tls(&mut group, true);
    expect(&mut preflight(&group, LEARNER), 1, "without TLS");
}

#[test]
fn preflight_rejects_harmful_settings_before_and_after_the_addition() {
    let mut group = pair(varve("3.6"), &["--max-txn-ops", "200"]);
    secure(&mut group);
    start_voter(&mut group);
    let report = expect(&mut check_join(&group), 0, "does not list this member yet");
    assert!(
        report.contains("could not verify --election-timeout"),
        "{report}"
    );
    let (voter, learner) = (&group.seats[0], &group.seats[LEARNER]);
    let rejected = |flag: &str, cause| expect(check_join(&group).arg(flag), 1, cause);
    rejected("--compat-version=3.5", "lower than the cluster version 3.6");
    rejected(
        "--compat-version=3.7",
        "higher than the cluster version 3.6",
    );
    rejected("--max-txn-ops=201", "is 201 here, but 200");
    rejected("--auth-token=", "is off here, but simple");
    rejected("--strict-reconfig-check=false", "is off here, but on");
    rejected("--initial-cluster-state=new", "would create a cluster");
    rejected("--offline", "cannot be checked with --offline");
    rejected(
        &format!(
            "--listen-client-urls=http://{0}:1234,https://{0}:1235",
            learner.address
        ),
        "without TLS",
    );
    rejected(
        &format!("--listen-client-urls={}", voter.client_url()),
        "cannot listen",
    );
    rejected(
        &format!("--initial-advertise-peer-urls={}", voter.peer_url()),
        "has already run",
    );

    let add = [
        "member",
        "add",
        "m1",
        "--peer-urls",
        &learner.peer_url(),
        "--learner",
    ];
    group.ctl_at_last(&[0], &add);
    expect(
        check_join(&group).arg("--quota-backend-bytes=-1"),
        0,
        "as learner",
    );
    rejected("--quota-backend-bytes=9000000", "NOSPACE");
    rejected("--max-learners=2", "would diverge");
    group.ctl(&[0], &["member", "remove", &group.id(0, LEARNER)]);
    // A member's ID depends on the current second, and cannot be reused.
    group.ctl_at_last(&[0], &add[..5]);
    expect(&mut check_join(&group), 1, "was added as a voter");
    assert!(!learner.data_dir.exists());
}

#[test]
fn preflight_rejects_weaker_tls_restrictions() {
    let restrictions = [
        "--client-cert-allowed-hostname=a,b",
        "--peer-cert-allowed-hostname=a",
        "--client-crl-file=crl",
        "--peer-crl-file=crl",
        "--cipher-suites=TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384",
    ];
    let mut group = pair(varve("3.6"), &restrictions);
    // The voter enforces them on additional listeners, and displays them on its plaintext ones.
    let authority = Authority::new(&group.dir.path().join("ca"));
    let issued = authority.issue("voter", 1, &[]);
    let voter = &mut group.seats[0];
    for (side, name, url, port) in [
        ("", "client", voter.client_url(), 2378),
        ("peer-", "peer", voter.peer_url(), 2381),
    ] {
        voter.flags.extend([
            format!(
                "--listen-{name}-urls={url},https://{}:{port}",
                voter.address
            ),
            format!("--{side}cert-file={}", issued.cert),
            format!("--{side}key-file={}", issued.key),
            format!("--{side}trusted-ca-file={}", authority.ca()),
        ]);
    }
    start_voter(&mut group);
    let report = expect(&mut check_join(&group), 1, "could bypass");
    for flag in restrictions {
        let (name, _) = flag.split_once('=').unwrap();
        assert!(
            report.contains(&format!("{name} is unset here, but set")),
            "{report}"
        );
    }
    for (suite, verdict) in [
        ("TLS_AES_256_GCM_SHA384", "is set here and set"),
        (
            "TLS_CHACHA20_POLY1305_SHA256",
            "is set here, but set without some",
        ),
    ] {
        expect(
            check_join(&group).args(["--cipher-suites", suite]),
            1,
            verdict,
        );
    }
}

#[test]
fn doctor_reports_diverged_member_lists() {
    let mut group = pair(
        varve("3.6"),
        &["--max-learners=2", "--strict-reconfig-check=false"],
    );
    start_voter(&mut group);
    add(&mut group, &[0], true, LEARNER);
    group.wait_healthy(LEARNER);
    let report = doctor(&group);
    assert!(
        report.contains("2 members have the same member list"),
        "{report}"
    );

    let extra = group.add_seat(binary());
    let url = group.seats[extra].peer_url();
    group.ctl_at_last(
        &[0],
        &["member", "add", "extra", "--learner", "--peer-urls", &url],
    );
    // A linearizable read waits until the learner has applied the change.
    group.ctl_at_last(&[LEARNER], &["get", "k"]);
    let id = u64::from_str_radix(&group.id(0, extra), 16).unwrap();
    group.seats[LEARNER].stop();
    put_row(&group.seats[LEARNER].data_dir, id, "unix://other:0", true);
    group.restart(LEARNER);
    let report = doctor(&group);
    assert!(report.contains("BAD   The member lists differ"), "{report}");
    assert!(report.contains(&format!("{url}] on m0")), "{report}");
}
