//! `varve preflight`, with the mistakes an operator can make.
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use crate::certificates::Authority;
use crate::cluster::group::{Group, etcd, etcd_34, etcd_36, etcd_37, varve, wait_for};
use crate::golden;
use crate::harness::{Member, Program, scratch};

mod members;
mod translation;

fn command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_varve"));
    command.arg("preflight").env_clear();
    command
}

/// Preflight with the flags of a member of `group`.
pub(crate) fn preflight(group: &Group, seat: usize) -> Command {
    let seat = &group.seats[seat];
    let mut command = command();
    command
        .args(["--name", &seat.name, "--data-dir"])
        .arg(&seat.data_dir)
        .args([
            "--listen-client-urls",
            &seat.client_url(),
            "--advertise-client-urls",
            &seat.client_url(),
        ])
        .args(["--listen-peer-urls", &seat.peer_url()])
        .args(&group.flags)
        .args(&seat.flags);
    command
}

#[track_caller]
pub(crate) fn expect(command: &mut Command, status: i32, text: &str) -> String {
    let output = command.output().unwrap();
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.code() == Some(status) && report.contains(text),
        "expected {status} and {text:?}:\n{report}"
    );
    report
}

/// The size and modification time of everything under `path`.
fn listing(path: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let metadata = path.metadata().unwrap();
    let children = path.read_dir().into_iter().flatten();
    let below = children.flat_map(|entry| listing(&entry.unwrap().path()));
    below
        .chain([(
            path.to_owned(),
            (metadata.len(), metadata.modified().unwrap()),
        )])
        .collect()
}

fn single(program: Program, flags: &[&str]) -> Group {
    let mut group = Group::new(vec![program]).unwrap();
    group.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
    group.start_all();
    for _ in 0..8 {
        group.ctl(&[0], &["put", "key", "marker-value"]);
    }
    group
}

fn passes_and_changes_nothing(program: Program, flag: &str, version: &str) {
    let mut group = single(program, &["--snapshot-count=5", flag]);
    let starts = format!("would start as etcd {version}");
    wait_for("the version to be committed", || {
        expect(&mut preflight(&group, 0), 0, "Preflight passed")
            .contains(&starts)
            .then_some(())
    });
    group.ctl(&[0], &["put", "still", "serving"]);
    group.seats[0].kill();
    let data = &group.seats[0].data_dir;
    fs::write(data.join("member/snap/db.tmp.1"), "startup removes this").unwrap();
    let before = listing(data);
    expect(&mut preflight(&group, 0), 0, &starts);
    assert_eq!(listing(data), before);
}

#[test]
fn a_running_or_killed_member_passes_and_is_not_modified() {
    passes_and_changes_nothing(varve("3.5"), "--backend=btree", "3.5");
    passes_and_changes_nothing(varve("3.6"), "--backend=lsm", "3.6");
}

#[test]
fn the_stored_engine_decides_whether_a_rollback_needs_a_conversion() {
    for (flag, needs_conversion) in [("--backend=btree", false), ("--backend=lsm", true)] {
        let mut group = single(varve("3.6"), &[flag]);
        group.seats[0].stop();
        group.flags.clear();
        // All but the first make the data check fail.
        for (flag, status) in [
            ("--offline", 0),
            ("--compat-version=3.5", 1),
            ("--wal-dir=missing", 1),
            ("--backend=btree", i32::from(needs_conversion)),
            ("--backend=lsm", i32::from(!needs_conversion)),
        ] {
            let report = expect(preflight(&group, 0).arg(flag), status, "Preflight");
            let advises = report.contains("before a rollback, stop the member and run: ");
            assert_eq!(advises, needs_conversion, "{report}");
        }
    }
}

#[test]
fn a_missing_database_is_named() {
    for (flag, name) in [("--backend=btree", "db"), ("--backend=lsm", "lsm")] {
        let mut group = single(varve("3.6"), &[flag]);
        group.seats[0].stop();
        let data = &group.seats[0].data_dir;
        fs::rename(data.join("member/snap").join(name), data.join("moved")).unwrap();
        expect(&mut preflight(&group, 0), 1, "snap has no database");
        group.flags.clear();
        expect(&mut preflight(&group, 0), 1, "snap has no database");
    }
}

/// Preflight for a stopped member, without the capabilities that let root ignore permissions.
fn unprivileged(group: &Group) -> Command {
    let preflight = preflight(group, 0);
    if group.seats[0].data_dir.metadata().unwrap().uid() != 0 {
        return preflight;
    }
    let mut command = Command::new("setpriv");
    command
        .args(["--bounding-set=-all", "--inh-caps=-all"])
        .arg(preflight.get_program())
        .args(preflight.get_args())
        .env_clear();
    command
}

#[test]
fn every_unwritable_file_of_a_member_is_reported() {
    for engine in ["--backend=btree", "--backend=lsm"] {
        let mut group = single(varve("3.6"), &["--snapshot-count=5", engine]);
        group.seats[0].stop();
        let member = group.seats[0].data_dir.join("member");
        fs::create_dir(member.join("snap/tmp-lsm")).unwrap();
        for name in ["snap/db.bak", "wal/backup.wal"] {
            fs::write(member.join(name), "").unwrap();
        }
        if engine == "--backend=lsm" {
            fs::create_dir_all(member.join("snap/lsm/new/nested")).unwrap();
            let store = member.join("snap/lsm/0000000000000001");
            fs::create_dir(store.join("backup")).unwrap();
            for name in ["manifest.bak", "tmp.manifest", "convert.log"] {
                fs::write(store.join(name), "").unwrap();
            }
        }
        for path in listing(&member).into_keys() {
            let original = path.metadata().unwrap().permissions();
            let read_only = fs::Permissions::from_mode(original.mode() & !0o222);
            fs::set_permissions(&path, read_only).unwrap();
            let name = path.file_name().unwrap().to_str().unwrap();
            let is_modified = path.is_dir()
                || matches!(name, "db" | "lock" | "manifest" | "tmp.manifest")
                || (name.starts_with('0')
                    && matches!(name.rsplit_once('.'), Some((_, "log" | "wal"))));
            let denial = format!("cannot write to {}:", path.display());
            expect(&mut unprivileged(&group), i32::from(is_modified), &denial);
            fs::set_permissions(&path, original).unwrap();
        }

        let lost = member.join("wal/lost+found");
        fs::DirBuilder::new().mode(0o500).create(lost).unwrap();
        let report = expect(&mut unprivileged(&group), 0, "Preflight passed");
        assert!(!report.contains("cannot write"), "{report}");

        let fixtures = group.seats[0].data_dir.join("fixtures");
        fs::DirBuilder::new().mode(0o500).create(fixtures).unwrap();
        for (flag, side) in [("--auto-tls", "client"), ("--peer-auto-tls", "peer")] {
            let listen = format!("--listen-{side}-urls=https://127.0.0.1:0");
            let file = format!("fixtures/{side}/key.pem");
            expect(unprivileged(&group).args([flag, &listen]), 1, &file);
        }
    }
}

#[test]
fn the_advised_conversion_works_when_pasted() {
    let mut group = single(varve("3.6"), &["--backend=lsm"]);
    let seat = &mut group.seats[0];
    seat.stop();
    let moved = seat.data_dir.with_file_name("it's $moved");
    fs::rename(&seat.data_dir, &moved).unwrap();
    seat.data_dir = moved;
    let report = expect(&mut preflight(&group, 0), 0, "Preflight passed");
    let (_, rest) = report
        .split_once("stop the member and run: varve ")
        .unwrap();
    let script = format!(r#""$0" {}"#, rest.lines().next().unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_varve")]);
    expect(&mut shell, 0, "to the btree engine");
}

#[test]
#[ignore = "needs etcd 3.4 to 3.7 (VARVE_ETCD34, VARVE_ETCD_DIR, VARVE_ETCD36, VARVE_ETCD37)"]
fn every_etcd_release_passes_and_is_not_modified() {
    for (program, version) in [
        (etcd_34(), "3.4"),
        (etcd(), "3.5"),
        (etcd_36(), "3.6"),
        (etcd_37(), "3.7"),
    ] {
        passes_and_changes_nothing(program.unwrap(), "--max-wals=2", version);
    }
}

#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn preflight_and_the_server_call_etcd_3_8_data_unsupported() {
    const CAUSE: &str = "etcd 3.8.0 data is unsupported: Varve supports etcd 3.4 to 3.7";
    for (sample, flag) in [
        ("basic", "--pre-vote"),
        ("kill9", "--compat-version=3.7"),
        ("snap10", "--compat-version=3.5"),
    ] {
        let dir = scratch();
        let mut member = Member::new(dir.path()).in_etcds_file();
        member.data_dir = golden::unpack(&format!("{sample}-3.8.0-alpha.0"), dir.path()).unwrap();
        member.program.flags = vec![flag.to_owned()];
        let mut check = command();
        check.args(member.command().get_args()).arg("--offline");
        for output in [expect(&mut check, 1, CAUSE), member.start_refused().output] {
            assert!(output.contains(CAUSE), "{sample}: {output}");
            assert!(!output.contains("newer --compat-version"), "{output}");
        }
    }
}

#[test]
fn bad_settings_fail_with_their_cause() {
    let mut group = single(varve("3.6"), &["--backend=btree"]);
    group.seats[0].stop();
    for (flag, cause) in [
        ("--no-such-flag", "no-such-flag"),
        ("--wal-dir=missing", "no WAL found in missing"),
        ("--compat-version=3.5", "3.6"),
        ("--backend=lsm", "convert"),
        ("--force-new-cluster", "would remove all other members"),
        (
            "--log-outputs=/dev/null/log",
            "cannot write to /dev/null/log",
        ),
        (
            "--auth-token=jwt,sign-method=RS256,priv-key=missing",
            "JWT key from missing",
        ),
    ] {
        expect(preflight(&group, 0).args([flag, "--offline"]), 1, cause);
    }
    expect(
        preflight(&group, 0).arg("--compat-version=3.7"),
        0,
        "downgrade",
    );
    expect(
        preflight(&group, 0).env("ETCD_ENABLE_PPROF", "true"),
        0,
        "/debug/pprof",
    );
}

#[test]
fn the_data_directory_of_another_member_is_reported() {
    let mut group = single(varve("3.6"), &["--backend=btree"]);
    group.seats[0].stop();
    let owner = format!("belongs to member {:?}", group.seats[0].name);
    expect(preflight(&group, 0).arg("--name=other"), 0, &owner);
    let report = expect(&mut preflight(&group, 0), 0, "Preflight passed");
    assert!(!report.contains(&owner), "{report}");
}

#[test]
fn own_flags_accept_etcd_syntax_and_typos_get_a_short_error() {
    let dir = scratch();
    let run = |args: &[&str], text: &str| expect(command().args(args).current_dir(&dir), 1, text);
    run(&["--offline=true"], "not checked (--offline)");
    run(&["--offline=false"], "not checked because of the errors");
    run(&["-offline", "-output", "json"], "\"passed\": false");
    run(&["-output=json"], "\"passed\": false");
    let report = run(&["--data-dri", "x"], "'--data-dri' found; tip:");
    assert!(!report.contains("Usage:"), "{report}");
}

#[test]
fn a_configuration_file_is_read_and_no_directory_is_created() {
    let dir = scratch();
    fs::write(dir.path().join("etcd.yml"), "name: m\ndata-dri: data\n").unwrap();
    let before = listing(dir.path());
    let args = ["-config-file", "etcd.yml", "--output", "json", "--offline"];
    let report = expect(
        command().args(args).current_dir(&dir),
        1,
        "no WAL found in m.etcd",
    );
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["passed"], false);
    let mut findings = report["findings"].as_array().unwrap().iter();
    assert!(
        findings.any(|f| f["level"] == "warning" && f["message"].to_string().contains("data-dri"))
    );
    assert_eq!(listing(dir.path()), before);
}

#[test]
fn corruption_fails_and_a_torn_write_is_left_unrepaired() {
    let mut group = single(varve("3.6"), &["--backend=btree"]);
    group.seats[0].stop();
    let member = group.seats[0].data_dir.join("member");
    let open = |path: &Path| fs::File::options().write(true).open(path).unwrap();
    let wal = member.join("wal/0000000000000000-0000000000000000.wal");
    let bytes = fs::read(&wal).unwrap();
    let value = bytes
        .windows(6)
        .position(|window| window == b"marker")
        .unwrap() as u64;
    open(&wal).write_all_at(b"X", value).unwrap();
    expect(&mut preflight(&group, 0), 1, "0000000000000000.wal");

    open(&wal).set_len(value).unwrap();
    let before = listing(&member);
    expect(&mut preflight(&group, 0), 0, "torn write");
    assert_eq!(listing(&member), before);

    open(&member.join("snap/db")).set_len(9000).unwrap();
    expect(&mut preflight(&group, 0), 1, "snap/db");
}

#[test]
fn certificates_and_peers_are_checked_against_the_live_cluster() {
    let mut group = Group::new(vec![varve("3.6"); 3]).unwrap();
    let ca = Authority::new(&group.dir.path().join("ca"));
    let mut addresses = vec![[127, 0, 0, 1].into()];
    for seat in &mut group.seats {
        seat.secure = true;
        addresses.push(seat.address.into());
    }
    let flags = |ca: &Authority, name, addresses| {
        let issued = ca.issue(name, 1, addresses);
        [
            format!("--peer-cert-file={}", issued.cert),
            format!("--peer-key-file={}", issued.key),
            format!("--peer-trusted-ca-file={}", ca.ca()),
        ]
    };
    group.flags = flags(&ca, "peer", &addresses[..]).into();
    group.flags.extend([
        "--peer-cert-allowed-cn=peer".to_owned(),
        "--backend=btree".to_owned(),
    ]);
    group.start_all();
    // m0 then has every member's name.
    group.wait_healthy(0);
    expect(&mut preflight(&group, 0), 0, "member \"m2\" (etcd 3.6");
    let other_ca = Authority::new(&group.dir.path().join("other"));
    for (flags, cause) in [
        (
            flags(&ca, "wrong-host", &addresses[..1]),
            "is valid for 127.0.0.1, not",
        ),
        (flags(&ca, "wrong-source", &addresses[1..]), "not 127.0.0.1"),
        (
            flags(&ca, "wrong-cn", &addresses[..]),
            "rejected the connection",
        ),
        (
            flags(&other_ca, "peer", &addresses[..]),
            "unknown authority",
        ),
    ] {
        expect(preflight(&group, 0).args(flags), 1, cause);
    }
    expect(
        preflight(&group, 0).arg("--peer-crl-file=missing"),
        1,
        "failed to read missing",
    );

    group.seats[0].stop();
    let copy = group.dir.path().join("copy");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&group.seats[0].data_dir, &copy])
            .status()
            .unwrap()
            .success()
    );
    group.restart(0);
    assert!(!expect(&mut preflight(&group, 0), 0, "").contains("stale copy"));
    expect(
        preflight(&group, 0).arg("--data-dir").arg(copy),
        0,
        "stale copy",
    );

    group.seats[2].kill();
    expect(&mut preflight(&group, 0), 1, "member \"m2\" is down");
    expect(preflight(&group, 0).arg("--offline"), 0, "not checked");
}

#[test]
fn a_3_3_directory_is_rejected() {
    let mut group = Group::new(vec![varve("3.4")]).unwrap();
    group.seats[0].flags.push("--backend=btree".into());
    group.start_all();
    group.wait_version("3.4");
    group.seats[0].stop();
    let snap = group.seats[0].data_dir.join("member/snap");
    crate::cluster::operator::alter(
        &snap.join("db"),
        "clusterVersion3.4.0",
        "clusterVersion3.3.0",
    );
    fs::remove_file(snap.join("db.sums")).unwrap();
    expect(&mut preflight(&group, 0), 1, "etcd 3.3 no longer starts");
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn the_patch_release_of_the_replaced_member_is_checked() {
    let mut group = Group::new(vec![etcd().unwrap()]).unwrap();
    group.start_all();
    group.wait_version("3.5");
    expect(&mut preflight(&group, 0), 0, "\"m0\" runs etcd 3.5.1");
}
