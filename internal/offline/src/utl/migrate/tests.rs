use varve_backend::Engine as _;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_proto::etcdserverpb::{DowngradeVersionTestRequest, InternalRaftRequest};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfState, Entry, HardState};
use varve_proto::walpb;
use varve_vfs::{CrashRule, Fault, SimFs};
use varve_wal::WalOptions;

use super::*;

fn database() -> Target {
    Target {
        path: "/data/member/snap/db".into(),
        is_lsm: false,
        wal: "/data/member/wal".into(),
    }
}

/// A data directory whose database records a storage version, and whose log needs a release.
fn disk(version: Option<&str>, log_needs: Option<&str>) -> SimFs {
    let fs = SimFs::new();
    let shared = fs.shared();
    shared
        .create_dir_all("/data/member/snap".as_ref(), 0o700)
        .unwrap();
    let engine =
        BtreeEngine::open_unverified(shared, "/data/member/snap/db", BtreeOptions::default())
            .unwrap();
    let mut batch = Batch::new();
    batch.put(
        schema::META,
        "term".into(),
        vec![0, 0, 0, 0, 0, 0, 0, 2].into(),
    );
    if let Some(version) = version {
        batch.put(
            schema::META,
            "storageVersion".into(),
            version.to_owned().into(),
        );
    }
    engine.commit(&batch).unwrap();
    let request = InternalRaftRequest {
        downgrade_version_test: log_needs.map(|ver| DowngradeVersionTestRequest {
            ver: ver.to_owned(),
        }),
        ..InternalRaftRequest::default()
    };
    let entry = Entry {
        r#type: 0,
        term: 1,
        index: 1,
        data: Some(request.encode_to_vec().into()),
    };
    let options = WalOptions {
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let wal = Path::new("/data/member/wal");
    let mut log = Wal::create(&fs.shared(), wal, b"", options).unwrap();
    log.save(None, [&entry], true).unwrap();
    log.close().unwrap();
    fs.sync_everything();
    fs
}

fn run(fs: &SimFs, to: &str, force: bool) -> Result<String> {
    let target = target(to)?;
    migrate(
        &fs.shared(),
        &database(),
        target,
        force,
        Duration::from_secs(1),
    )
}

fn version(fs: &SimFs) -> Version {
    let engine = database()
        .open(&fs.shared(), Duration::from_secs(1))
        .unwrap();
    recorded(&*engine.snapshot().unwrap()).unwrap()
}

#[test]
fn a_database_goes_up_and_down_between_known_releases() {
    let fs = disk(None, None);
    for (target, expected) in [
        ("3.5", "storage version up-to-date: 3.5"),
        ("3.7", "updated storage version from 3.5 to 3.7"),
        ("3.6", "updated storage version from 3.7 to 3.6"),
        ("3.5", "updated storage version from 3.6 to 3.5"),
    ] {
        assert_eq!(run(&fs, target, false).unwrap(), expected);
        assert_eq!(version(&fs).to_string(), target);
    }
}

#[test]
fn what_cannot_be_right_needs_force() {
    let refusals = [
        (None, None, "3.9", "version \"3.9\" is not supported"),
        (
            Some("3.6.0"),
            Some("3.6.0"),
            "3.5",
            "WAL contains newer entries",
        ),
        (Some("3.6.0"), None, "4.0", "changing major storage version"),
    ];
    for (recorded, log_needs, target, why) in refusals {
        let fs = disk(recorded, log_needs);
        let before = version(&fs);
        let error = run(&fs, target, false).unwrap_err();
        assert!(format!("{error:#}").contains(why), "{error:#}");
        assert_eq!(version(&fs), before);
        let done = run(&fs, target, true).unwrap();
        assert!(done.starts_with("forcefully set storage version"), "{done}");
        assert_eq!(version(&fs).to_string(), target);
    }
}

#[test]
fn only_a_release_is_a_target() {
    for (text, why) in [
        (
            "abc",
            "wrong target version format, expected \"X.Y\", got \"abc\"",
        ),
        (
            "3.6.0",
            "wrong target version format, expected \"X.Y\", got \"3.6.0\"",
        ),
        (
            "3.a",
            "failed to parse target version: invalid digit found in string",
        ),
        (
            "3.4",
            "target version \"3.4\" not supported. Minimal \"3.5\"",
        ),
    ] {
        let error = target(text).unwrap_err();
        assert_eq!(error.to_string(), why);
        assert_eq!(crate::utl::exit::code(&error), 128);
    }
}

#[test]
fn a_crash_leaves_the_old_version_or_the_new_one() {
    let healthy = disk(Some("3.6.0"), None);
    let before = healthy.op_count();
    run(&healthy, "3.5", false).unwrap();
    let mut seen = std::collections::BTreeSet::new();
    for op in 0..healthy.op_count() - before {
        let fs = disk(Some("3.6.0"), None);
        fs.fail_at(fs.op_count() + op, Fault::Crash);
        let _cut_off = run(&fs, "3.5", false);
        for rule in CrashRule::ALL {
            seen.insert(version(&fs.crash_image(rule, op)));
        }
    }
    assert_eq!(seen, [Version(3, 5), Version(3, 6)].into());
}

#[test]
fn a_downgrade_works_with_a_purged_wal_and_no_snap_files() {
    let fs = disk(Some("3.7.0"), Some("3.7.0"));
    assert!(run(&fs, "3.6", false).is_err());

    let wal = Path::new("/data/member/wal");
    let options = WalOptions {
        inline_pipeline: true,
        segment_size_bytes: 512,
        ..WalOptions::default()
    };
    let reader = Wal::open(&fs.shared(), wal, &walpb::Snapshot::default(), options).unwrap();
    let (_, mut log) = reader.read_all().unwrap();
    for index in 2..=50 {
        let state = HardState {
            term: 1,
            vote: 1,
            commit: index,
        };
        let entry = Entry {
            term: 1,
            index,
            ..Entry::default()
        };
        log.save(Some(&state), [&entry], true).unwrap();
    }
    let snapshot = walpb::Snapshot {
        index: 45,
        term: 1,
        conf_state: Some(ConfState::default()),
    };
    log.save_snapshot(&snapshot).unwrap();
    log.release_to(snapshot.index).unwrap();
    assert!(!varve_wal::purge(&fs.shared(), wal, 1).unwrap().is_empty());
    log.close().unwrap();

    run(&fs, "3.6", false).unwrap();
    assert_eq!(version(&fs), Version(3, 6));
}
