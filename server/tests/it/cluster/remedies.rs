//! Causes the fault for each remedy, runs the command that the message prints in a shell, and checks the result.
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use varve_diagnosis::advice::RUNBOOKS;
use varve_diagnosis::remedy::{Remedy, Subject};
use varve_state::layout::DataDir;
use varve_syntax::shell::path as quote;

use self::doctor::{
    check_users, compare_hashes, defragment, free_space, list_alarms, remove_member, show_space,
};
use super::group::{Group, field, wait_for};
use super::membership::with_unproven_difference;
use super::operator::{copy_dir, value, wait_logged};
use super::repair::{VALUE, failed_start, flip};
use crate::harness::{binary, require_varve};

mod archive;
mod config_file;
mod doctor;
mod runbook;

const ALL: [usize; 3] = [0, 1, 2];
const BTREE: &str = "--backend=btree";
const LSM: &str = "--backend=lsm";
const NOT_STRICT: &str = "--strict-reconfig-check=false";

/// The match is exhaustive, so a remedy without a test does not compile.
macro_rules! remedies {
    ($($remedy:ident => $test:ident,)+) => {
        fn test(remedy: Remedy) {
            match remedy {
                $(Remedy::$remedy => $test(remedy),)+
            }
        }

        mod as_printed {
            $(#[test]
            fn $test() {
                super::test(super::Remedy::$remedy);
            })+
        }
    };
}

remedies! {
    ListAlarms => list_alarms,
    ShowSpace => show_space,
    CompareHashes => compare_hashes,
    CheckUsers => check_users,
    Defragment => defragment,
    Convert => convert,
    AutoRepair => auto_repair,
    RepairMembers => repair_members,
    Repair => repair,
    RebuildFromWal => rebuild_from_wal,
    Rejoin => rejoin,
    RemoveMember => remove_member,
    MoveAside => move_aside,
    FreeSpace => free_space,
    Recover => recover,
    Salvage => salvage,
}

/// Members with a separate WAL, and with paths that need quoting. The key `account` has `VALUE`.
fn cluster(members: usize, flags: &[&str]) -> Group {
    require_varve();
    let mut group = Group::new(vec![binary(); members]).unwrap();
    group.flags = flags.iter().map(ToString::to_string).collect();
    for seat in 0..members {
        group.seats[seat].data_dir = group.dir.path().join(format!("it's $(m{seat})"));
        group.seats[seat].flags = vec![format!("--wal-dir={}", wal(&group, seat).display())];
    }
    group.start_all();
    group.ctl(&[0], &["put", "account", VALUE]);
    group.equal_hashes();
    group
}

fn wal(group: &Group, seat: usize) -> PathBuf {
    group.dir.path().join(format!("wal; of {seat}"))
}

fn database(group: &Group) -> PathBuf {
    group.seats[0].data_dir.join("member/snap/db")
}

fn zero(path: &Path) {
    let len = usize::try_from(path.metadata().unwrap().len()).unwrap();
    std::fs::write(path, vec![0; len]).unwrap();
}

fn shell(group: &Group, line: &str) -> Output {
    let programs = ["varveutl", "varvectl", "varve"].map(varve_testkit::program);
    let (dir, rest) = (
        programs[0].parent().unwrap(),
        std::env::var("PATH").unwrap(),
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(group.dir.path());
    shell.env("PATH", format!("{}:{rest}", dir.display()));
    shell.envs(
        ["ETCDCTL_DIAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"]
            .map(|name| (name, format!("{:?}", varve_testkit::TIMEOUT))),
    );
    shell.output().unwrap()
}

/// Returns both of its outputs.
#[track_caller]
fn run(group: &Group, line: &str, code: i32) -> String {
    let output = shell(group, line);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

fn number_after(text: &str, label: &str) -> u64 {
    let (_, rest) = text.rsplit_once(label).unwrap();
    let digits = rest.split(|it: char| !it.is_ascii_digit()).next();
    digits.unwrap().parse().unwrap()
}

/// The command or flag at the end of a message, if it has one. It must be `remedy`'s.
fn next(message: &str, remedy: Remedy) -> Option<String> {
    let (_, rest) = message.split_once(" in the guide. Next ")?;
    let printed = rest.split_once(": ")?.1.lines().next()?;
    // A member that waits for its peers advises a recovery until they respond.
    if printed.contains("varve recover ") != (remedy == Remedy::Recover) {
        return None;
    }
    let template = remedy.for_cluster();
    let mut words = template.split_whitespace().filter(|word| *word != "''");
    assert!(
        words.all(|word| printed.split(' ').any(|it| it == word)),
        "{remedy:?}: {message}"
    );
    Some(printed.to_owned())
}

/// Starts a member that cannot serve, and returns its next step. It is stopped afterwards.
fn advised(group: &mut Group, seat: usize, remedy: Remedy) -> String {
    std::fs::write(group.seats[seat].log(), "").unwrap();
    let members: Vec<_> = (0..group.seats.len()).collect();
    group.start(seat, &members, "new");
    let step = wait_for("advice", || {
        let has_ended = group.seats[seat].has_ended();
        let log = group.seats[seat].output();
        let mut records = log
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let step = records.find_map(|record| {
            next(
                record["advice"].as_str().or(record["error"].as_str())?,
                remedy,
            )
        });
        assert!(step.is_some() || !has_ended, "{log}");
        step
    });
    group.seats[seat].kill();
    step
}

/// Runs `command` and the last line of its plan, and starts the first member with unchanged flags. `sources` are in the
/// group's directory. Returns the result of the recovery.
fn recover_and_start(group: &mut Group, command: &str, sources: &[&str]) -> String {
    let path = |name: &&str| quote(&group.dir.path().join(name));
    let sources: Vec<_> = sources.iter().map(path).collect();
    let (command, plan) = (format!("{command} {}", sources.join(" ")), path(&"plan"));
    let line = format!(r#"{command} > {plan} && eval "$(sed -n 's/^Next command: //p' {plan})""#);
    let output = shell(group, &line);
    let plan = std::fs::read_to_string(group.dir.path().join("plan")).unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{line}\n{plan}{text}");
    group.restart(0);
    assert_eq!(value(group, 0, "account"), VALUE, "{plan}{text}");
    text
}

/// The flags with which a restore creates the first member alone, in `dir`.
fn restore_flags(group: &Group, dir: &Path) -> String {
    let (dir, peer) = (quote(dir), group.seats[0].peer_url());
    format!(
        "--data-dir {dir} --name m0 --initial-cluster m0={peer} --initial-advertise-peer-urls {peer} --initial-cluster-token tkn"
    )
}

fn save_backup(group: &Group) {
    let backup = group.dir.path().join("BACKUP");
    group.ctl(&[0], &["snapshot", "save", backup.to_str().unwrap()]);
}

fn revision(group: &Group) -> u64 {
    field(&group.ctl(&[0], &["get", "account", "-w=json"]), "revision").unwrap()
}

fn convert(_: Remedy) {
    let mut group = cluster(1, &[BTREE]);
    group.seats[0].stop();
    group.flags = vec![LSM.to_owned()];
    let log = failed_start(&mut group, 0);
    let fatal: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    let error = fatal["error"].as_str().unwrap();
    run(&group, error.split_once("convert it first: ").unwrap().1, 0);
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

fn auto_repair(remedy: Remedy) {
    let mut group = cluster(1, &["--auto-repair=false"]);
    group.seats[0].stop();
    assert!(flip(&group.seats[0].data_dir.join("member/snap")) > 0);
    let flag = advised(&mut group, 0, remedy);
    group.seats[0].flags.push(flag);
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

fn repair_members(remedy: Remedy) {
    let (mut group, seat) = with_unproven_difference();
    let command = advised(&mut group, seat, remedy);
    assert!(run(&group, &command, 1).contains("--keep raft"));
    run(&group, &format!("{command} --keep raft"), 0);
    group.restart(seat);
    assert_eq!(group.ctl(&[seat], &["member", "list"]).lines().count(), 2);
}

fn follow_repair(mut group: Group, remedy: Remedy) {
    let command = advised(&mut group, 0, remedy);
    assert!(run(&group, &command, 2).contains("add --apply"));
    run(&group, &format!("{command} --apply"), 0);
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

fn repair(remedy: Remedy) {
    for engine in [BTREE, LSM] {
        let mut group = cluster(1, &[engine, "--snapshot-count=2"]);
        wait_logged(&group, 0, "saved snapshot");
        group.seats[0].stop();
        if engine == LSM {
            std::fs::remove_dir_all(database(&group).with_file_name("lsm")).unwrap();
        } else {
            std::fs::remove_file(database(&group)).unwrap();
        }
        follow_repair(group, remedy);
    }
}

fn rebuild_from_wal(remedy: Remedy) {
    let mut group = cluster(1, &[BTREE]);
    group.seats[0].stop();
    // A commit by etcd invalidates the checksums and the fingerprint in the same way.
    std::fs::remove_file(database(&group).with_extension("sums")).unwrap();
    group.restart(0);
    group.seats[0].stop();
    assert!(flip(&database(&group)) > 0);
    follow_repair(group, remedy);
}

fn rejoin(remedy: Remedy) {
    let mut group = cluster(3, &[]);
    group.seats[2].stop();
    assert!(flip(&wal(&group, 2)) > 0);
    let flag = advised(&mut group, 2, remedy);
    group.seats[2].flags.push(flag);
    group.start(2, &ALL, "new");
    wait_logged(&group, 2, "rejoined the cluster as a voter");
    assert_eq!(value(&group, 2, "account"), VALUE);
}

fn move_aside(remedy: Remedy) {
    let mut group = cluster(3, &[NOT_STRICT]);
    group
        .flags
        .push(format!("--join={}", group.seats[0].client_url()));
    // The second round must not overwrite the first one's files. Its directories are links, like mount points.
    for is_link in [false, true] {
        // A follower can be cut off before it applies its own removal.
        group.ctl_at_last(&ALL, &["move-leader", "m1"]);
        group.ctl(&[1], &["member", "remove", "m1"]);
        group.seats[1].wait_end();
        let dirs = [group.seats[1].data_dir.clone(), wal(&group, 1)];
        for dir in dirs.iter().filter(|_| is_link) {
            std::fs::rename(dir, dir.with_extension("volume")).unwrap();
            std::os::unix::fs::symlink(dir.with_extension("volume"), dir).unwrap();
        }
        let command = advised(&mut group, 1, remedy);
        run(&group, &command, 0);
        let old = |dir: &PathBuf| {
            if is_link {
                dir.join("files.old")
            } else {
                dir.with_extension("old")
            }
        };
        assert!(
            dirs.iter()
                .all(|dir| old(dir).read_dir().unwrap().next().is_some())
        );
        group.restart(1);
        assert_eq!(value(&group, 1, "account"), VALUE);
    }
}

/// A member whose WAL cannot rebuild its database, because it began with a restore of the snapshot `ORIGIN`.
fn restored() -> Group {
    let mut group = cluster(1, &[BTREE]);
    save_backup(&group);
    group.seats[0].stop();
    let seat = &group.seats[0];
    let (dir, wal_dir) = (seat.data_dir.clone(), wal(&group, 0));
    let member = format!(
        "{} --wal-dir {}",
        restore_flags(&group, &dir),
        quote(&wal_dir)
    );
    for dir in [dir, wal_dir] {
        std::fs::remove_dir_all(dir).unwrap();
    }
    let restore = format!("varveutl snapshot restore BACKUP {member} --bump-revision=1000");
    run(&group, &format!("{restore} && mv BACKUP ORIGIN"), 0);
    group.restart(0);
    group
}

/// A restored member. `BACKUP` lacks its key `later`.
fn with_later_write() -> Group {
    let group = restored();
    group.ctl(&[0], &["put", "earlier", "x"]);
    save_backup(&group);
    group.ctl(&[0], &["put", "later", "x"]);
    group
}

#[test]
fn a_snapshot_is_rolled_forward_with_the_wal() {
    // Up to four zeroed pages look like an interrupted creation, so that the database is missing rather than corrupt.
    const NEW_BYTES: usize = 4 * 4096;
    let remedy = Remedy::Recover;
    for zeros in [None, Some(NEW_BYTES), Some(1 << 20)] {
        let mut group = with_later_write();
        let last = revision(&group);
        let command = if let Some(len) = zeros {
            // The last write is acknowledged, but the WAL need not record its commit.
            group.seats[0].kill();
            std::fs::write(database(&group), vec![0; len]).unwrap();
            if len == NEW_BYTES {
                let repair = advised(&mut group, 0, Remedy::Repair);
                // The repair does not know the member's archive, so it leaves the settings to the operator.
                let refusal = run(&group, &repair, 1);
                assert!(
                    refusal.contains("run varve recover with this member's settings"),
                    "{refusal}"
                );
                assert_eq!(next(&refusal, remedy), None);
                let flags = restore_flags(&group, &group.seats[0].data_dir);
                format!("varve recover {flags} --wal-dir {}", quote(&wal(&group, 0)))
            } else {
                advised(&mut group, 0, remedy)
            }
        } else {
            group.seats[0].stop();
            assert!(flip(&database(&group)) > 0);
            advised(&mut group, 0, remedy)
        };
        let flags = command.replace('=', " ");
        assert!(flags.contains("--initial-cluster-token tkn"), "{command}");
        let result = recover_and_start(&mut group, &command, &["BACKUP"]);
        assert_eq!(value(&group, 0, "later"), "x");
        assert_eq!(number_after(&result, "Recovered revision "), last);
        assert!(revision(&group) > last);
    }
}

#[test]
fn a_stale_database_is_rolled_forward_to_the_corruption() {
    roll_forward_to_damage(cluster(1, &[BTREE]));
    // This WAL lacks the entry that wrote the database's newest value.
    roll_forward_to_damage(restored());
}

fn roll_forward_to_damage(mut group: Group) {
    const MARK: &str = "the corruption is here";
    group.seats[0].stop();
    // A full disk leaves the database behind in the same way.
    let snap = group.seats[0].data_dir.join("member/snap");
    let stale = group.dir.path().join("stale");
    copy_dir(&snap, &stale);
    group.restart(0);
    for (key, text) in [("later", "x"), ("c", MARK), ("d", "")] {
        group.ctl(&[0], &["put", key, text]);
    }
    group.seats[0].stop();
    std::fs::remove_dir_all(&snap).unwrap();
    std::fs::rename(&stale, &snap).unwrap();
    let segment = wal(&group, 0).join("0000000000000000-0000000000000000.wal");
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = (bytes.windows(MARK.len())).position(|it| it == MARK.as_bytes());
    bytes[at.unwrap()] ^= 1;
    std::fs::write(segment, bytes).unwrap();

    let command = advised(&mut group, 0, Remedy::Recover);
    recover_and_start(&mut group, &command, &[]);
    assert_eq!(value(&group, 0, "later"), "x");
}

/// The only voter, with a WAL that lacks the key `later`.
fn with_shortened_wal() -> Group {
    let mut group = cluster(1, &[NOT_STRICT]);
    group.ctl(
        &[0],
        &[
            "member",
            "add",
            "gone",
            "--learner",
            "--peer-urls=unix://gone:0",
        ],
    );
    let (wal, short) = (wal(&group, 0), group.dir.path().join("short"));
    group.seats[0].stop();
    copy_dir(&wal, &short);
    group.restart(0);
    group.ctl(&[0], &["put", "later", "x"]);
    group.seats[0].stop();
    std::fs::remove_dir_all(&wal).unwrap();
    std::fs::rename(&short, &wal).unwrap();
    group
}

#[test]
fn the_only_voter_keeps_the_writes_that_its_wal_has_lost() {
    let mut group = with_shortened_wal();
    let command = advised(&mut group, 0, Remedy::Recover);
    recover_and_start(&mut group, &command, &[]);
    assert_eq!(value(&group, 0, "later"), "x");
}

fn recover(remedy: Remedy) {
    for engine in [BTREE, LSM] {
        let mut group = cluster(1, &[engine]);
        group.ctl(&[0], &["put", "later", "x"]);
        let last = revision(&group);
        group.seats[0].stop();
        assert!(flip(&wal(&group, 0)) > 0);
        let command = advised(&mut group, 0, remedy);
        recover_and_start(&mut group, &command, &[]);
        assert_eq!(value(&group, 0, "later"), "x");
        assert!(revision(&group) > last);
    }
}

#[test]
fn the_archive_replaces_lost_or_corrupt_files() {
    for is_lost in [true, false] {
        restore_archive_after(is_lost);
    }
}

/// The member's files are either lost or corrupt.
fn restore_archive_after(is_lost: bool) {
    let archive = crate::harness::scratch();
    let flag = format!("--archive=file://{}", archive.path().display());
    let mut group = cluster(
        1,
        &[
            &flag,
            "--archive-lag=200ms",
            "--disable-actions=archive_restore",
            BTREE,
        ],
    );
    wait_for("a recovery point", || {
        let metrics = group.seats[0].metrics()?;
        metrics
            .contains("varve_archive_restorable_revision 2")
            .then_some(())
    });
    group.seats[0].stop();
    if is_lost {
        for dir in [&group.seats[0].data_dir, &wal(&group, 0)] {
            std::fs::remove_dir_all(dir).unwrap();
        }
    } else {
        assert!(flip(&wal(&group, 0)) > 0);
        zero(&database(&group));
    }
    let command = advised(&mut group, 0, Remedy::Recover);
    recover_and_start(&mut group, &command, &[]);
}

#[test]
fn a_member_with_peers_is_not_advised_to_restore_alone() {
    let mut group = with_later_write();
    let learner = [
        "member",
        "add",
        "other",
        "--learner",
        "--peer-urls=unix://other:0",
    ];
    group.ctl(&[0], &learner);
    group.seats[0].stop();
    zero(&database(&group));
    let subject = Subject {
        data_dir: group.seats[0].data_dir.clone(),
        wal_dir: Some(wal(&group, 0)),
        ..Subject::default()
    };
    let refusal = run(&group, &Remedy::RebuildFromWal.command(&subject), 1);
    assert_eq!(
        next(&refusal, Remedy::Repair),
        Some(Remedy::Repair.command(&subject))
    );
}

#[test]
fn a_restore_stays_on_the_members_volume() {
    let mut group = cluster(1, &[BTREE]);
    group.seats[0].stop();
    // A link stands in for a mount point.
    let (link, volume) = (
        group.seats[0].data_dir.clone(),
        group.dir.path().join("volume"),
    );
    std::fs::rename(&link, &volume).unwrap();
    std::os::unix::fs::symlink(&volume, &link).unwrap();
    assert!(flip(&wal(&group, 0)) > 0);
    let command = advised(&mut group, 0, Remedy::Recover);
    recover_and_start(&mut group, &command, &[]);
    assert!(link.is_symlink() && volume.join("member/snap/db").is_file());
}

#[test]
fn a_snapshot_replaces_corrupt_files() {
    let mut group = cluster(1, &[BTREE]);
    save_backup(&group);
    group.seats[0].stop();
    assert!(flip(&wal(&group, 0)) > 0);
    zero(&database(&group));
    let command = advised(&mut group, 0, Remedy::Recover);
    // Nothing is left to show whether other members have joined it.
    let log = group.seats[0].output();
    assert!(log.contains("other members, start them first"), "{log}");
    // Nor does anything connect the snapshot with the WAL's readable part.
    let backup = quote(&group.dir.path().join("BACKUP"));
    let refusal = run(&group, &format!("{command} {backup}"), 1);
    assert!(
        refusal.contains(&format!("pass --use {backup}")),
        "{refusal}"
    );
    recover_and_start(&mut group, &format!("{command} --use"), &["BACKUP"]);
}

#[test]
fn an_interrupted_recovery_is_repeated() {
    let mut group = cluster(1, &[]);
    group.seats[0].stop();
    std::fs::create_dir(DataDir::new(&group.seats[0].data_dir, None).recovery()).unwrap();
    let command = advised(&mut group, 0, Remedy::Recover);
    recover_and_start(&mut group, &command, &[]);
}

fn salvage(remedy: Remedy) {
    let mut group = cluster(1, &[BTREE]);
    group.seats[0].stop();
    assert!(flip(&wal(&group, 0)) > 0);
    let command = remedy.command(&Subject {
        data_dir: group.seats[0].data_dir.clone(),
        wal_dir: Some(wal(&group, 0)),
        ..Subject::default()
    });
    // The corrupt WAL cannot confirm that the database has every write.
    let report = run(&group, &command, 3);
    assert!(!report.contains("specify --wal-dir"), "{report}");
    assert!(
        run(&group, "varveutl snapshot status salvaged.db -w fields", 0).contains("\"Keys\" : 1")
    );
}

#[test]
fn every_runbook_is_a_section_of_the_guide() {
    let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/src");
    let pages = guide.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let pages = pages.filter(|page| page.is_file());
    let text: String = pages
        .map(|page| std::fs::read_to_string(page).unwrap())
        .collect();
    for runbook in RUNBOOKS {
        assert!(text.contains(&format!("\n## {runbook}\n")), "{runbook}");
    }
}
