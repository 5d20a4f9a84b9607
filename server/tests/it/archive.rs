//! `--archive`, and `varveutl restore`: every moment comes back as it was.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use varve_backend_btree::BtreeEngine;
use varve_mvcc::store::{RangeOptions, Store};
use varve_proto::etcdserverpb::cluster_client::ClusterClient;
use varve_proto::etcdserverpb::{
    CompactionRequest, LeaseRevokeRequest, MemberAddRequest, PutRequest,
};
use varve_proto::mvccpb::KeyValue;
use varve_proto::prost::Message as _;
use varve_v2store::Time;

use crate::client::{Client, State, block_on, delete, op_delete, op_put, put, txn};
use crate::cluster::group::wait_for;
use crate::harness::{Member, Server, require_varve, scratch};

mod bucket;
pub(crate) mod guards;
mod object_store;
mod outvoted;
pub(crate) mod recovery;
mod restored_snapshot;
mod yielding;

use bucket::{Bucket, Mood};

/// Operations between two restarts.
const OPERATIONS: usize = 40;
/// Revisions that are restored, where `VARVE_TEST_RESTORES` gives no other number.
const RESTORES: usize = 4;

/// What a client saw, by revision.
type History = BTreeMap<i64, State>;

fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    u64::try_from(since.as_millis()).unwrap()
}

/// Random writes, each noted with what there was after it.
async fn traffic(client: &mut Client, random: &mut fastrand::Rng, seen: &mut History) {
    let mut leases = Vec::new();
    for _ in 0..OPERATIONS {
        let key = format!("k{}", random.u8(..12));
        match random.u8(..10) {
            0 => drop(client.kv.delete_range(delete(&key)).await.unwrap()),
            1 => {
                let ops = [
                    op_put(put(&key, "in a txn")),
                    op_delete(delete("t")),
                    op_put(put("u", &key)),
                ];
                client.kv.txn(txn(ops)).await.unwrap();
            }
            2 => leases.push(client.grant(10_000 + random.i64(0..100), 0).await),
            3 if !leases.is_empty() => {
                let id = leases.swap_remove(random.usize(..leases.len()));
                let request = LeaseRevokeRequest { id };
                client.lease.lease_revoke(request).await.unwrap();
            }
            4 => {
                let revision = *seen.keys().nth(seen.len() / 2).unwrap_or(&1);
                let physical = random.bool();
                let request = CompactionRequest { revision, physical };
                // Some were compacted already.
                drop(client.kv.compact(request).await);
            }
            _ => {
                let lease = *random.choice(&leases).unwrap_or(&0);
                let value = "v".repeat(random.usize(..3000));
                let request = PutRequest {
                    lease,
                    ..put(&key, &value)
                };
                client.kv.put(request).await.unwrap();
            }
        }
        let state = State::of(client).await;
        seen.entry(state.revision).or_insert(state);
    }
}

/// What a restored data directory holds.
fn content(dir: &Path) -> State {
    let engine = BtreeEngine::open_file(dir.join("member/snap/db")).unwrap();
    let store = Store::open_engine(std::sync::Arc::new(engine)).unwrap();
    let found = store.read().range(&RangeOptions::prefix("")).unwrap();
    let kvs = found
        .kvs
        .into_iter()
        .map(|kv| KeyValue::decode(kv).unwrap());
    let lessor = store.lessor();
    let leases = lessor.leases().into_iter().map(|id| {
        let lease = lessor.time_to_live(id).unwrap();
        (id, lease.granted_ttl, lease.keys)
    });
    let mut leases: Vec<_> = leases.collect();
    leases.sort_unstable();
    let state = State {
        revision: store.revision(),
        kvs: kvs.collect(),
        leases,
    };
    store.close().unwrap();
    state
}

struct Archive {
    varveutl: PathBuf,
    dir: tempfile::TempDir,
}

impl Archive {
    fn url(&self) -> String {
        format!("file://{}", self.dir.path().join("archive").display())
    }

    fn restore(&self, to: &str) -> Result<State, String> {
        let data_dir = self.dir.path().join("restored");
        let Output { status, stderr, .. } = Command::new(&self.varveutl)
            .args([
                "restore",
                "--from",
                &self.url(),
                to,
                "--bump-revision=0",
                "--data-dir",
            ])
            .arg(&data_dir)
            .output()
            .unwrap();
        if !status.success() {
            assert!(!data_dir.join("member").exists());
            return Err(String::from_utf8(stderr).unwrap());
        }
        let state = content(&data_dir);
        std::fs::remove_dir_all(&data_dir).unwrap();
        Ok(state)
    }

    /// Files of entries, the oldest first.
    fn logs(&self) -> Vec<PathBuf> {
        self.files("log")
    }

    fn files(&self, extension: &str) -> Vec<PathBuf> {
        let timelines = self.dir.path().join("archive").read_dir().unwrap();
        let files = timelines.flat_map(|timeline| timeline.unwrap().path().read_dir().unwrap());
        let files = files.map(|file| file.unwrap().path());
        let is_wanted = |file: &PathBuf| {
            let name = file.file_name().unwrap().to_string_lossy();
            file.extension().is_some_and(|e| e == extension) && !name.starts_with("tmp")
        };
        let mut files: Vec<_> = files.filter(is_wanted).collect();
        files.sort_by_key(|file| file.file_name().map(ToOwned::to_owned));
        files
    }
}

#[test]
fn every_moment_of_a_member_that_is_killed_and_restarted_comes_back() {
    require_varve();
    let varveutl = varve_testkit::program("varveutl");
    let dir = scratch();
    let archive = Archive { varveutl, dir };
    std::fs::create_dir(archive.dir.path().join("archive")).unwrap();
    let mut member = Member::new(archive.dir.path());
    // Raft snapshots let the member forget its log's beginning at a restart.
    let flags = ["--archive-lag=100ms", "--snapshot-count=30"].map(str::to_owned);
    member.flags.extend(flags);
    member.flags.push(format!("--archive={}", archive.url()));

    let mut random = fastrand::Rng::with_seed(7);
    let mut seen = History::new();
    let mut server = member.start();
    // What was written before the first database was copied can only be restored together.
    wait_for("the first database", || {
        (!archive.files("db").is_empty()).then_some(())
    });
    let mut noon = 0;
    for round in 0..4 {
        block_on(async {
            let mut client = Client::connect(&server).await;
            traffic(&mut client, &mut random, &mut seen).await;
        });
        if round == 1 {
            wait_for("a verified point", || {
                (metric(&server, "varve_archive_restorable_revision") > 0).then_some(())
            });
            noon = unix_ms();
            while unix_ms() <= noon {
                std::hint::spin_loop();
            }
        }
        if round % 2 == 0 {
            server.kill();
        } else {
            server.stop();
        }
        if round < 3 {
            server = member.start();
        } else {
            break;
        }
    }

    let restores = std::env::var("VARVE_TEST_RESTORES").ok();
    let restores = restores.map_or(RESTORES, |count| count.parse().unwrap());
    let revisions: Vec<i64> = seen.keys().copied().collect();
    let newest = *revisions.last().unwrap();
    for at in 0..restores {
        let revision = match at {
            0 => newest,
            _ => *random.choice(&revisions[1..]).unwrap(),
        };
        let found = archive.restore(&format!("--to-revision={revision}"));
        assert_eq!(found.as_ref(), Ok(&seen[&revision]), "revision {revision}");
    }
    let time = Time::from_unix_nanos(i64::try_from(noon).unwrap() * 1_000_000);
    let found = archive.restore(&format!("--to-time={time}")).unwrap();
    assert_eq!(found.kvs, seen[&found.revision].kvs);
    let (before, after) = (revisions[revisions.len() / 4], newest);
    assert!((before..after).contains(&found.revision), "{found:?}");

    let bases = archive.files("db");
    let first = bases.iter().min_by_key(|base| {
        base.file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .split('-')
            .nth(2)
    });
    for base in bases.iter().filter(|base| Some(*base) != first) {
        std::fs::remove_file(base).unwrap();
    }
    // Without its last files the archive ends earlier, and says where. The very last may hold no revision.
    let error = loop {
        std::fs::remove_file(archive.logs().last().unwrap()).unwrap();
        if let Err(error) = archive.restore(&format!("--to-revision={newest}")) {
            break error;
        }
    };
    assert!(
        error.contains("missing entries starting at index "),
        "{error}"
    );
    let nearest = error.split("recovery point is revision ").nth(1).unwrap();
    let nearest: i64 = nearest.split(' ').next().unwrap().parse().unwrap();
    let found = archive.restore(&format!("--to-revision={nearest}"));
    assert_eq!(found.as_ref(), Ok(&seen[&nearest]));
}

/// A member whose place is `archive`, with more variables in its environment.
pub(crate) fn archived(dir: &Path, archive: &str, environment: &[String]) -> Member {
    let mut member = Member::new(dir);
    let varve = member.program.path.to_str().unwrap().to_owned();
    member.program.flags.insert(0, varve);
    member
        .program
        .flags
        .splice(..0, environment.iter().cloned());
    member.program.path = "/usr/bin/env".into();
    let flags = [
        "--archive-lag=100ms".to_owned(),
        format!("--archive={archive}"),
    ];
    member.flags.extend(flags);
    member
}

/// A figure of the member's own.
fn metric(server: &Server, name: &str) -> u64 {
    let metrics = server.get("/metrics").unwrap();
    let line = metrics.lines().find(|line| line.starts_with(name)).unwrap();
    line.split(' ').nth(1).unwrap().parse().unwrap()
}

/// Each file costs a sync of a disk, or a request to a store that wants money for it.
#[test]
fn a_busy_member_writes_no_more_files_than_its_lag_asks_for() {
    require_varve();
    let dir = scratch();
    let archive = Archive {
        varveutl: PathBuf::new(),
        dir: scratch(),
    };
    std::fs::create_dir(archive.dir.path().join("archive")).unwrap();
    let mut member = Member::new(dir.path());
    let flags = [
        "--archive-lag=2s".to_owned(),
        format!("--archive={}", archive.url()),
    ];
    member.flags.extend(flags);
    let began = Instant::now();
    let server = member.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        while archive.logs().len() < 3 {
            client.put("k", "v").await;
        }
    });
    server.stop();
    // One for each half of the lag, and one at the end.
    let files = u64::try_from(archive.logs().len()).unwrap();
    let most = began.elapsed().as_secs() + 2;
    assert!(files <= most, "{files} files, {most} rounds");
}

#[test]
fn the_first_write_is_a_recovery_point() {
    require_varve();
    let dir = scratch();
    let archive = Archive {
        varveutl: varve_testkit::program("varveutl"),
        dir: scratch(),
    };
    std::fs::create_dir(archive.dir.path().join("archive")).unwrap();
    let server = archived(dir.path(), &archive.url(), &[]).start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        client.put("first", "v").await;
        client.put("second", "v").await;
    });
    recovery::put_verified(&server, "third");
    server.stop();
    assert_eq!(archive.restore("--to-revision=2").unwrap().kvs.len(), 1);
}

#[test]
fn a_directory_that_goes_away_costs_a_metric_and_nothing_else() {
    require_varve();
    let dir = scratch();
    let (place, away) = (dir.path().join("archive"), dir.path().join("not-mounted"));
    let member = archived(dir.path(), &format!("file://{}", place.display()), &[]);
    let refused = member.start_refused().output;
    assert!(
        refused.contains("automatic restore from the archive failed"),
        "{refused}"
    );

    std::fs::create_dir(&place).unwrap();
    let server = member.start();
    recovery::put_verified(&server, "k");
    std::fs::rename(&place, &away).unwrap();
    block_on(async {
        let mut client = Client::connect(&server).await;
        let (line, deadline) = (
            "failed to write to the archive",
            Instant::now() + varve_testkit::TIMEOUT,
        );
        while !server.output().contains(line) {
            assert!(Instant::now() < deadline, "timed out waiting for {line:?}");
            client.put("k", "v").await;
        }
        std::fs::rename(&away, &place).unwrap();
        let line = "archiving resumed";
        wait_for(line, || server.output().contains(line).then_some(()));
    });
    assert!(metric(&server, "varve_archive_failures_total") > 0);
    server.stop();
}

#[test]
fn a_member_that_lost_its_disk_begins_with_its_bucket_whatever_that_went_through() {
    require_varve();
    let (dir, bucket) = (scratch(), Bucket::start());
    let member = archived(dir.path(), "s3://backups/of/varve", &bucket.environment());
    let lose = || std::fs::remove_dir_all(&member.data_dir).unwrap();
    let server = member.start();
    let mut expected = block_on(async {
        let mut client = Client::connect(&server).await;
        for mood in [Mood::Full, Mood::Forgetful, Mood::Stuck, Mood::Well] {
            bucket.set(mood);
            loop {
                // More than fits into one request, in the end.
                client.put(&format!("{mood:?}"), &"v".repeat(1 << 20)).await;
                client
                    .put(&format!("other {mood:?}"), &"v".repeat(1 << 20))
                    .await;
                if mood == Mood::Well || bucket.suffered() > 0 {
                    break;
                }
            }
        }
        client.put("last", "one").await;
        State::of(&mut client).await
    });
    server.stop();

    // Twice: the second time from what the first one archived.
    for life in [1, 2] {
        lose();
        let known = bucket.timelines();
        let server = member.start();
        let lives = server
            .output()
            .matches("restored the empty data directory")
            .count();
        assert_eq!(lives, life);
        let found = block_on(async {
            let mut client = Client::connect(&server).await;
            State::of(&mut client).await
        });
        // No revision that a client has seen comes again with other content.
        assert!(found.revision > expected.revision.max(1 << 40));
        assert!(found.kvs == expected.kvs && found.leases == expected.leases);
        wait_for("the new database", || {
            (!bucket.timelines().is_subset(&known)).then_some(())
        });
        expected = block_on(async {
            let mut client = Client::connect(&server).await;
            client.put("more", &life.to_string()).await;
            State::of(&mut client).await
        });
        server.stop();
    }
    assert!(bucket.uploads() > 0, "nothing was long enough for parts");

    bucket.set(Mood::Well);
    let server = member.start();
    block_on(async {
        let client = ClusterClient::connect(server.url()).await;
        let request = MemberAddRequest {
            peer_urls: vec!["http://127.0.0.1:1".to_owned()],
            is_learner: true,
        };
        client.unwrap().member_add(request).await.unwrap();
    });
    server.stop();
    lose();
    let refused = member.start_refused().output;
    assert!(
        refused.contains("the cluster had other members"),
        "{refused}"
    );
    // The printed command finds the last write, and repeats no revision.
    let fatal: serde_json::Value = serde_json::from_str(refused.lines().last().unwrap()).unwrap();
    let command = fatal["remedy-command"].as_str().unwrap();
    let (varve, rest) = (
        varve_testkit::program("varve"),
        std::env::var("PATH").unwrap(),
    );
    let mut shell = Command::new("/usr/bin/env");
    shell.env(
        "PATH",
        format!("{}:{rest}", varve.parent().unwrap().display()),
    );
    let output = shell
        .args(bucket.environment())
        .args(["sh", "-c", command])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let plan = String::from_utf8(output.stdout).unwrap();
    let list = ["archive", "list", "--from", "s3://backups/of/varve"];
    let listed = recovery::json(&bucket.environment(), &list);
    let latest = &listed["histories"].as_array().unwrap().last().unwrap()["latest"];
    assert_eq!(latest["revision"], expected.revision);
    let choice = format!(", index {}).", latest["index"]);
    assert!(
        plan.contains(&choice) && plan.contains("Continue at revision"),
        "{plan}"
    );
    assert!(!member.data_dir.join("member").exists());
    assert!(bucket.keys().iter().all(|key| key.starts_with("of/varve/")));
}

#[test]
fn googles_store_keeps_an_archive_too() {
    require_varve();
    let (dir, bucket) = (scratch(), Bucket::start());
    let member = archived(
        dir.path(),
        "gs://backups/of/varve",
        &bucket.as_googles(dir.path()),
    );
    let server = member.start();
    let expected = block_on(async {
        let mut client = Client::connect(&server).await;
        // More than fits into one request.
        for n in 0..10 {
            client.put(&format!("k{n}"), &"v".repeat(1 << 20)).await;
        }
        State::of(&mut client).await
    });
    server.stop();
    std::fs::remove_dir_all(&member.data_dir).unwrap();
    let server = member.start();
    let found = block_on(async {
        let mut client = Client::connect(&server).await;
        State::of(&mut client).await
    });
    assert!(found.kvs == expected.kvs);
    server.stop();
}
