//! On generated damage, the server, `varve preflight` and `varveutl verify` reach the same verdict, and `varve recover` the
//! same data. `docs/ARCHITECTURE.md` lists the policies in which they may differ.
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use fastrand::Rng;
use varve_proto::mvccpb::KeyValue;
use varve_testkit::{HttpRequest, program, wait_for};
use varve_vfs::RealFs;
use varve_wal::{Record, SegmentSalvage, Wal};

use crate::client::{Client, block_on};
use crate::harness::{CLIENT_PORT, Member, Server, recover, require_varve, scratch};

const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";
const SNAP: &str = "member/snap";
/// Each of the three runs writes this many v2 keys and v3 keys.
const KEYS_PER_RUN: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
enum WalDamage {
    None,
    /// Truncated within the writes of the last run.
    Shortened,
    /// Zeroed from a record's start or middle to the end of the next sector.
    Hole,
    FlippedBit,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum DatabaseState {
    Current,
    /// It lacks the last run, as after a crash.
    Lagging,
    BeforeSnapshot,
    Received,
    ReceivedCorrupt,
}

#[derive(Debug, PartialEq)]
struct Data {
    v3: Vec<KeyValue>,
    v2: Vec<serde_json::Value>,
}

fn data(server: Server) -> Data {
    let v3 = block_on(async { Client::connect(&server).await.all(0).await.kvs });
    let listing: serde_json::Value = server
        .get("/v2/keys/?sorted=true")
        .unwrap()
        .parse()
        .unwrap();
    server.kill();
    let v2 = listing["node"]["nodes"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    Data { v3, v2 }
}

fn copy(from: &Path, to: &Path) {
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
}

fn newest_snapshot(data_dir: &Path) -> Option<String> {
    let names = RealFs::shared().read_dir(&data_dir.join(SNAP)).unwrap();
    names
        .iter()
        .filter_map(|name| Some(name.strip_suffix(".snap")?[17..].to_owned()))
        .max()
}

/// Runs the member three times, and copies its directory to `runN` after each. Only the second run takes snapshots.
fn write_history(member: &Member) {
    for run in 0..3 {
        let mut member = member.clone();
        member
            .flags
            .extend((run == 1).then(|| "--snapshot-count=20".to_owned()));
        let server = member.start();
        block_on(async {
            let mut client = Client::connect(&server).await;
            for n in run * KEYS_PER_RUN..(run + 1) * KEYS_PER_RUN {
                let put = HttpRequest::new("PUT", &format!("/v2/keys/old{n:02}")).form("value=v");
                assert_eq!(
                    put.send((server.address, CLIENT_PORT)).unwrap().status(),
                    201
                );
                client
                    .put(&format!("new{n:02}"), &"v".repeat(200 + n))
                    .await;
            }
        });
        let first_run = format!("{:016x}", 2 * KEYS_PER_RUN + 10);
        if run == 1 {
            wait_for("a snapshot", || {
                newest_snapshot(&member.data_dir).filter(|it| *it > first_run)
            });
        }
        server.stop();
        copy(
            &member.data_dir,
            &member.data_dir.with_file_name(format!("run{run}")),
        );
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|it| it == text.as_bytes())
}

/// The record of the v3 put with the number `n`.
fn record_of(segment: &Path, n: usize) -> Record {
    let wal = Wal::open_segment_read_only(&RealFs::shared(), segment).unwrap();
    let mut records = wal.records().unwrap().flatten();
    records
        .find(|it| contains(&it.data, &format!("new{n:02}")))
        .unwrap()
}

/// Returns the number of the first v3 put that a truncation has removed.
fn damage_wal(segment: &Path, damage: WalDamage, rng: &mut Rng) -> Option<usize> {
    let n = match damage {
        WalDamage::Shortened => rng.usize(2 * KEYS_PER_RUN..3 * KEYS_PER_RUN),
        _ => rng.usize(KEYS_PER_RUN..3 * KEYS_PER_RUN - 5),
    };
    let start = record_of(segment, n).offset;
    let offset = start + if rng.bool() { 0 } else { rng.u64(50..200) };
    let file = File::options().write(true).open(segment).unwrap();
    match damage {
        WalDamage::None => {}
        WalDamage::Shortened => file.set_len(offset).unwrap(),
        WalDamage::Hole => {
            let zeros = vec![0; usize::try_from(1024 - offset % 512).unwrap()];
            file.write_all_at(&zeros, offset).unwrap();
        }
        WalDamage::FlippedBit => file.write_all_at(b"w", start + 100).unwrap(),
    }
    (damage == WalDamage::Shortened).then_some(n)
}

fn set_database(data_dir: &Path, state: DatabaseState) {
    let snap = data_dir.join(SNAP);
    let of_run = |run: u8| -> PathBuf { data_dir.with_file_name(format!("run{run}")).join(SNAP) };
    let run = match state {
        DatabaseState::Current => return,
        DatabaseState::Lagging => 1,
        _ => 0,
    };
    for name in RealFs::shared().read_dir(&snap).unwrap() {
        if name.starts_with("db") {
            fs::remove_file(snap.join(name)).unwrap();
        }
    }
    copy(&of_run(run).join("db"), &snap);
    if matches!(
        state,
        DatabaseState::Received | DatabaseState::ReceivedCorrupt
    ) {
        let mut bytes = fs::read(of_run(1).join("db")).unwrap();
        for page in bytes.chunks_mut(4096) {
            if state == DatabaseState::ReceivedCorrupt && contains(page, "new10") {
                page.fill(0);
            }
        }
        fs::write(
            snap.join(newest_snapshot(data_dir).unwrap() + ".snap.db"),
            bytes,
        )
        .unwrap();
    }
}

/// Whether the command succeeds, and its output.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), text)
}

/// Returns the data that the server and a recovered copy serve, or `None` if the server rejects the directory.
fn agreed_data(member: &Member, has_lost_entries: bool) -> Option<Data> {
    let mut recovered = member.clone();
    recovered.data_dir.set_file_name("recovered");
    let utl = || Command::new(program("varveutl"));
    let verify = run(utl().args(["verify", "--data-dir"]).arg(&member.data_dir));
    let preflight = run(Command::new(&member.program.path)
        .args(["preflight", "--offline"])
        .args(member.command().get_args()));
    let copy = recovered.command();
    let source = [OsStr::new("--use"), member.data_dir.as_os_str()];
    let recovery = recover(&copy.get_args().chain(source).collect::<Vec<_>>());
    // Even a rejected start truncates a torn record, so this lists the intact ones, wherever they are.
    let wal = || {
        let items = SegmentSalvage::open(&RealFs::shared(), &member.data_dir.join(SEGMENT));
        items
            .unwrap()
            .flatten()
            .map(|it| it.crc)
            .collect::<Vec<_>>()
    };
    let wal_before = wal();
    let served = member.try_start().map(data);

    let report = format!(
        "{verify:?}\n{preflight:?}\n{recovery:?}\n{:?}",
        served.as_ref().err()
    );
    assert_eq!(preflight.0, served.is_ok(), "{report}");
    // Policy: a recovery also takes what is left of files that a start rejects.
    assert!(recovery.is_ok() || served.is_err(), "{report}");
    // Policy: verify also fails on a loss that a start survives.
    assert!(
        verify.0 == served.is_ok() || has_lost_entries && !verify.0,
        "{report}"
    );
    if verify.0 {
        let (_, plan) = verify.1.rsplit_once("OK: ").unwrap();
        assert!(
            preflight.1.contains(plan.lines().next().unwrap()),
            "{report}"
        );
    }
    let Ok(served) = served else {
        assert!(wal() == wal_before, "a rejected start changed the records");
        drop(fs::remove_dir_all(&recovered.data_dir));
        return None;
    };
    assert_eq!(served, data(recovered.start()));
    fs::remove_dir_all(&recovered.data_dir).unwrap();
    Some(served)
}

fn check(damage: WalDamage) {
    use DatabaseState::{BeforeSnapshot, Current, Lagging, Received, ReceivedCorrupt};
    require_varve();
    let scratch = scratch();
    let mut member = Member::new(scratch.path()).in_etcds_file();
    // Policy: only the server repairs.
    member
        .flags
        .extend(["--enable-v2", "--auto-repair=false"].map(str::to_owned));
    write_history(&member);
    let intact = data(member.start());
    assert_eq!([intact.v2.len(), intact.v3.len()], [3 * KEYS_PER_RUN; 2]);
    let states = [
        Current,
        Lagging,
        BeforeSnapshot,
        Received,
        ReceivedCorrupt,
        Current,
        Lagging,
    ];
    for (seed, state) in (0..).zip(states) {
        eprintln!("seed {seed}: {damage:?}, {state:?}");
        fs::remove_dir_all(&member.data_dir).unwrap();
        copy(&scratch.path().join("run2"), &member.data_dir);
        set_database(&member.data_dir, state);
        let lost = damage_wal(
            &member.data_dir.join(SEGMENT),
            damage,
            &mut Rng::with_seed(seed),
        );
        let is_usable = matches!(damage, WalDamage::None | WalDamage::Shortened)
            && matches!(state, Current | Lagging | Received);
        let expected = is_usable.then(|| Data {
            v3: intact.v3[..lost.filter(|_| state != Current).unwrap_or(intact.v3.len())].to_vec(),
            v2: intact.v2[..lost.map_or(intact.v2.len(), |n| n + 1)].to_vec(),
        });
        assert_eq!(agreed_data(&member, lost.is_some()), expected);
    }
}

#[test]
fn all_use_the_same_database() {
    check(WalDamage::None);
}

#[test]
fn all_keep_the_intact_entries_of_a_shortened_wal() {
    check(WalDamage::Shortened);
}

#[test]
fn all_keep_the_v2_keys_of_a_snapshot_whose_wal_record_is_lost() {
    require_varve();
    let scratch = scratch();
    let mut member = Member::new(scratch.path()).in_etcds_file();
    member.flags.push("--enable-v2".to_owned());
    write_history(&member);
    let segment = member.data_dir.join(SEGMENT);
    let file = File::options().write(true).open(&segment).unwrap();
    file.set_len(record_of(&segment, 2).offset).unwrap();
    let data = agreed_data(&member, true).unwrap();
    assert_eq!(data.v3.len(), 3 * KEYS_PER_RUN);
    assert!(data.v2.len() >= KEYS_PER_RUN, "{:?}", data.v2);
}

#[test]
fn all_reject_committed_entries_after_a_zeroed_sector() {
    check(WalDamage::Hole);
}

#[test]
fn all_reject_a_bad_checksum() {
    check(WalDamage::FlippedBit);
}

#[test]
fn a_start_keeps_a_copy_of_committed_entries_that_may_be_torn() {
    require_varve();
    let scratch = scratch();
    let mut member = Member::new(scratch.path()).in_etcds_file();
    member.flags.push("--enable-v2".to_owned());
    write_history(&member);
    let (segment, last) = (member.data_dir.join(SEGMENT), 3 * KEYS_PER_RUN - 1);
    let wal = Wal::open_segment_read_only(&RealFs::shared(), &segment).unwrap();
    let [start, end] = [last - 5, last].map(|n| record_of(&segment, n).offset);
    // The last put and one hard state are a single write, so a crash can explain the zeros before them.
    let later = wal
        .records()
        .unwrap()
        .flatten()
        .filter(|it| it.offset > end)
        .nth(1);
    let file = File::options().write(true).open(&segment).unwrap();
    if let Some(later) = later {
        file.set_len(later.offset).unwrap();
    }
    let zeros = vec![0; usize::try_from(end - start).unwrap()];
    file.write_all_at(&zeros, start).unwrap();
    assert_eq!(data(member.start()).v3.len(), last + 1);
    let kept = fs::read(segment.with_added_extension("broken")).unwrap();
    assert!(contains(&kept, &format!("new{last}")));
}
