//! Rolling a snapshot forward.
use std::time::SystemTime;

use super::*;
use crate::recover::{self, BuildError, Built, Bump, ClusterId, NewCluster, Source};

/// A disk with the WAL `logged`, and `/backup` of a member that has applied `applied`.
fn disk(applied: &[Entry], logged: &[Entry]) -> Disk {
    let disk = Disk::with(logged);
    let backend = scratch::open_backend(&disk.fs.shared(), "/backup".as_ref()).unwrap();
    apply(&Stored::new(backend, Role::Backup).unwrap(), applied);
    disk.fs.sync_everything();
    disk
}

fn roll(fs: &SimFs, log: Log, target: Target, allows_unproven: bool) -> Result<Built, Error> {
    roll_with(fs, (log, None), target, allows_unproven)
}

fn roll_with(
    fs: &SimFs,
    (log, database): (Log, Option<Stored>),
    target: Target,
    allows_unproven: bool,
) -> Result<Built, Error> {
    let fs = fs.shared();
    let cluster = InitialCluster::parse("a=http://10.0.0.1:2380,b=http://10.0.0.2:2380");
    let identity = Identity::new("a", &cluster.unwrap(), "token").unwrap();
    let place = MemberPlace::new("/data".into(), None);
    place.check_is_empty(&fs)?;
    let roll = RollForward {
        log,
        database,
        scratch: Scratch::new(fs.clone(), "/tmp".as_ref()),
        target,
        allows_unproven,
        includes_uncommitted: false,
    };
    let disk = fs.clone();
    let copy = move |to: &std::path::Path| {
        let file = disk.open(to, OpenOptions::create_new())?;
        file.write_all_at(&disk.read("/backup".as_ref())?, 0)?;
        Ok(file.sync_data()?)
    };
    let new = NewCluster {
        bump: Bump::Off,
        ..NewCluster::new(identity, ClusterId::Derived, SystemTime::UNIX_EPOCH)
    };
    let source = Source::snapshot("backup".to_owned(), copy, Some(roll));
    recover::restore(&fs, source, &place, &new, &mut |_| ()).map_err(|error| match error {
        BuildError::Wal(error) => error,
        error => Error::Input(error.to_string()),
    })
}

fn restore(fs: &SimFs, target: Target) -> Result<Built, Error> {
    roll(fs, read_log(fs), target, false)
}

fn restored_hash(fs: &SimFs) -> u32 {
    let engine =
        BtreeEngine::open_unverified(fs.shared(), "/data/member/snap/db", BtreeOptions::default());
    let engine: Arc<dyn Engine> = Arc::new(engine.unwrap());
    Store::open_engine(engine).unwrap().hash_kv(0).unwrap().hash
}

fn hash_after(entries: &[Entry]) -> u32 {
    let database = Disk::new().database(Role::Member, entries);
    let store = offline::open_store(database.backend, true).unwrap();
    store.hash_kv(0).unwrap().hash
}

#[test]
fn a_crash_at_any_operation_leaves_the_result_or_no_member() {
    let all = [
        puts(2, 1..=14),
        entries(2, 15, &[compact(12)]),
        puts(2, 16..=20),
    ]
    .concat();
    let (healthy, hash) = (disk(&all[..10], &all[5..]).fs, hash_after(&all));
    let log = read_log(&healthy);
    let before = healthy.op_count();
    roll(&healthy, log, Target::Latest, false).unwrap();
    let (operations, mut complete) = (healthy.op_count() - before, 0);
    assert_eq!(restored_hash(&healthy), hash);
    for op in 0..operations {
        let fs = disk(&all[..10], &all[5..]).fs;
        let log = read_log(&fs);
        fs.fail_at(fs.op_count() + op, Fault::Crash);
        let _cut_off = roll(&fs, log, Target::Latest, false);
        for rule in CrashRule::ALL {
            let image = fs.crash_image(rule, op);
            if image.shared().exists("/data/member".as_ref()).unwrap() {
                complete += 1;
            } else {
                restore(&image, Target::Latest).unwrap();
            }
            assert_eq!(restored_hash(&image), hash, "operation {op}, {rule:?}");
        }
    }
    assert!(complete > 0 && operations > 20, "{complete} {operations}");
}

#[test]
fn a_target_is_reached_exactly_or_not_at_all() {
    let all = puts(2, 1..=22);
    let mut cluster_ids = std::collections::BTreeSet::new();
    for (target, expected) in [
        (Target::Latest, Ok(20)),
        (Target::Index(10), Ok(10)),
        (Target::Revision(14), Ok(13)),
        (Target::Index(9), Err("the target is before the snapshot")),
        (Target::Index(21), Err("--include-uncommitted")),
        (Target::Revision(99), Err("(index 20, revision 21)")),
    ] {
        let mut disk = disk(&all[..10], &all[5..20]);
        disk.save(&all[20..], 20);
        match (restore(&disk.fs, target), expected) {
            (Ok(rolled), Ok(count)) => {
                assert_eq!(restored_hash(&disk.fs), hash_after(&all[..count]));
                assert_eq!(rolled.data.warnings.is_empty(), target != Target::Latest);
                assert!(cluster_ids.insert(rolled.cluster_id));
            }
            (Err(error), Err(text)) => {
                assert!(error.to_string().contains(text), "{error}");
                assert!(
                    disk.fs
                        .shared()
                        .read_dir("/data".as_ref())
                        .unwrap()
                        .is_empty()
                );
            }
            (found, _) => panic!("{target:?}: {found:?}"),
        }
    }
}

#[test]
fn a_gap_is_rejected() {
    let all = puts(2, 1..=20);
    let purged = restore(&disk(&all[..10], &all[12..]).fs, Target::Latest);
    assert!(
        purged
            .unwrap_err()
            .to_string()
            .contains("lacks entries 11 to 12")
    );
    let mut disk = disk(&all[..10], &all[5..14]);
    disk.receive_snapshot(17, 2);
    disk.save(&all[17..], 20);
    let received = restore(&disk.fs, Target::Latest);
    assert!(
        received
            .unwrap_err()
            .to_string()
            .contains("lacks entries 15 to 17")
    );
    restore(&disk.fs, Target::Index(14)).unwrap();
}

#[test]
fn a_wal_that_ends_before_the_members_database_is_incomplete() {
    let all = puts(2, 1..=20);
    for commit in [14, 15] {
        let mut disk = disk(&all[..10], &all[5..14]);
        disk.save(&all[14..15], commit);
        let inputs = || (read_log(&disk.fs), Some(disk.database(Role::Member, &all)));
        let error = roll_with(&disk.fs, inputs(), Target::Latest, false).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("lacks the entries from 16"), "{error}");
        assert!(error.contains(&format!("(index {commit},")), "{error}");
        roll_with(&disk.fs, inputs(), Target::Index(14), false).unwrap();
        assert_eq!(restored_hash(&disk.fs), hash_after(&all[..14]));
    }
}

#[test]
fn a_backup_needs_proof_by_content() {
    let all = puts(2, 1..=20);
    let without_overlap = disk(&all[..10], &all[10..]).fs;
    let unproven = restore(&without_overlap, Target::Latest);
    assert!(matches!(unproven, Err(Error::Unproven(_))), "{unproven:?}");
    roll(
        &without_overlap,
        read_log(&without_overlap),
        Target::Latest,
        true,
    )
    .unwrap();

    // A clone has the same IDs, terms and indexes, and here also the same last write.
    for is_compacted in [false, true] {
        let mut ours = all.clone();
        if is_compacted {
            ours[9] = entries(2, 10, &[compact(10)]).remove(0);
        }
        let mut clone = ours[..10].to_vec();
        clone[6].data = Some(put("k0", "other").encode_to_vec().into());
        let fs = disk(&clone, &ours[3..]).fs;
        let other = roll(&fs, read_log(&fs), Target::Latest, true);
        assert!(
            matches!(other, Err(Error::Contradiction { .. })),
            "{other:?}"
        );
    }
}

#[test]
fn an_etcd_34_backup_can_be_ahead_of_its_index() {
    let request = |alarm, lease_grant| InternalRaftRequest {
        alarm,
        lease_grant,
        ..InternalRaftRequest::default()
    };
    let alarm = |action| {
        let alarm = AlarmRequest {
            action,
            member_id: 1,
            alarm: 1,
        };
        request(Some(alarm), None)
    };
    let mut leased = put("k", "rejected");
    leased.put.as_mut().unwrap().lease = 7;
    let grant = request(None, Some(LeaseGrantRequest { id: 7, ttl: 9 }));
    for (before, rejected, after) in [
        (alarm(1), put("k", "rejected"), alarm(2)),
        (compact(0), leased, grant),
    ] {
        let all = entries(
            2,
            1,
            &[put("a", "1"), put("b", "2"), before, rejected, after],
        );
        let disk = disk(&all, &all[1..]);
        // An index before the rejected put, and no term.
        let backend = scratch::open_backend(&disk.fs.shared(), "/backup".as_ref()).unwrap();
        let store = offline::open_store(backend, true).unwrap();
        let mut write = store.write();
        write.set_applied(3, 0);
        write.end_durable().unwrap();
        drop(store);
        let error = restore(&disk.fs, Target::Latest).unwrap_err();
        assert!(error.to_string().contains("etcd 3.4 base"), "{error}");
    }
}
