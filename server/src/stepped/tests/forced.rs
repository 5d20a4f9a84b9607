//! A forced start that removes a voter bumps the revision exactly once, wherever it crashes.
use std::sync::Arc;
use std::time::Duration;

use varve_machine::StartError;
use varve_proto::etcdserverpb::{
    InternalRaftRequest, LeaseGrantRequest, PutRequest, RequestHeader,
};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, Message, MessageType};
use varve_state::evidence::Depth;
use varve_vfs::{CrashRule, Fault, SimFs};

use super::same_log::{Discard, TERM, follower, receive, v2_put, vote};
use super::settle;
use crate::config::{CompatVersion, EngineKind};
use crate::stepped::direct::Alone;
use crate::stepped::{Flags, Member, Process, Settings, open};

/// 2027-01-01T00:00:00Z, and the revision that the clock gives then.
const NOW_MS: u64 = 1_798_761_600_000;
const CLOCK_REVISION: i64 = 365 * 86_400 * 100_000;
const LEASE: i64 = 7;

/// One of two voters. Its WAL has a lease, two keys and a v2 key, and only the first two entries are known to be committed.
struct Stopped {
    fs: SimFs,
    settings: Settings,
    flags: Flags,
}

impl Stopped {
    fn new(engine: EngineKind, wal_dir: Option<&str>) -> Self {
        let (fs, mut settings) = (SimFs::new(), follower());
        (settings.numbers.engine, settings.numbers.compat) = (engine, CompatVersion::V35);
        let flags = Flags {
            name: "m1".to_owned(),
            initial_advertise_peer_url: "http://peer:1".to_owned(),
            initial_cluster: "m1=http://peer:1,m2=http://peer:2".to_owned(),
            wal_dir: wal_dir.map(Into::into),
            ..Flags::default()
        };
        let mut config = open::config(&settings).unwrap();
        config.wal_dir.clone_from(&flags.wal_dir);
        let (disk, transport) = (fs.shared(), Arc::new(Discard));
        let mut member = open::open(&disk, (&settings, &config), transport, |m, _, _| m).unwrap();
        settle(&mut member);
        vote(&mut member);
        let append = Message {
            index: 2,
            log_term: 1,
            entries: entries(),
            commit: 4,
            ..Message::default()
        };
        receive(&mut member, MessageType::MsgApp, append);
        assert_eq!(member.store().revision(), 2);
        member.close().unwrap();
        fs.sync_everything();
        Self {
            fs,
            settings,
            flags,
        }
    }

    fn disk(&self) -> SimFs {
        self.fs.crash_image(CrashRule::LoseUnsynced, 0)
    }

    fn forced(&self, bump_revision: Option<u64>) -> Flags {
        Flags {
            force_new_cluster: true,
            bump_revision,
            ..self.flags.clone()
        }
    }

    fn start(&self, fs: &SimFs, flags: &Flags, now_ms: u64) -> Result<Process, StartError> {
        let mut process = Process::new(flags, self.settings.numbers, now_ms, Arc::new(Discard))?;
        process.start(&fs.shared(), &mut Alone, Duration::ZERO)?;
        Ok(process)
    }

    /// Whether the WAL has every entry since the cluster was created.
    fn has_whole_log(&self, fs: &SimFs) -> bool {
        let mut config = open::config(&self.settings).unwrap();
        config.wal_dir.clone_from(&self.flags.wal_dir);
        let files = open::repair(&fs.shared(), &self.settings, &config).files;
        let scan = files.scan(Depth::Fingerprints).unwrap();
        scan.covers(0, scan.last_index())
    }
}

fn entries() -> Vec<Entry> {
    let request = |id| InternalRaftRequest {
        header: Some(RequestHeader {
            id,
            ..RequestHeader::default()
        }),
        ..InternalRaftRequest::default()
    };
    let grant = InternalRaftRequest {
        lease_grant: Some(LeaseGrantRequest { id: LEASE, ttl: 60 }),
        ..request(1)
    };
    let put = |id, key: &'static str| InternalRaftRequest {
        put: Some(PutRequest {
            key: key.into(),
            lease: LEASE,
            ..PutRequest::default()
        }),
        ..request(id)
    };
    let requests = [grant, put(2, "committed"), put(3, "logged")].map(|it| it.encode_to_vec());
    let payloads = requests.into_iter().chain([v2_put(4, "/1/old", "kept")]);
    (3..)
        .zip(payloads)
        .map(|(index, data)| Entry {
            index,
            term: TERM,
            data: Some(data.into()),
            ..Entry::default()
        })
        .collect()
}

/// The revision and the compaction revision of a member that is alone, and has all that its WAL had.
fn revisions(member: &Member) -> (i64, i64) {
    let store = member.store();
    assert_eq!(member.member_ids(), [1]);
    for key in ["committed", "logged"] {
        assert_eq!(store.read().get(key).unwrap().unwrap().lease, LEASE);
    }
    assert_eq!(store.lessor().leases(), [LEASE]);
    assert!(member.v2().read().entry("/1/old").is_some());
    (store.revision(), store.compact_revision())
}

#[test]
fn no_crash_separates_the_removals_from_the_bump() {
    for (engine, wal_dir) in [(EngineKind::Btree, None), (EngineKind::Lsm, Some("/wal"))] {
        let stopped = Stopped::new(engine, wal_dir);
        let forced = stopped.forced(Some(100));
        let mut completed_without_flag = 0;
        for op in 0.. {
            let fs = stopped.disk();
            fs.fail_at(fs.op_count() + op, Fault::Crash);
            let interrupted = stopped.start(&fs, &forced, NOW_MS);
            let rule = CrashRule::ALL[usize::try_from(op).unwrap() % CrashRule::ALL.len()];
            for flags in [&forced, &stopped.flags] {
                let image = fs.crash_image(rule, op);
                let process = stopped.start(&image, flags, NOW_MS).unwrap();
                let member = process.member().unwrap();
                if flags.force_new_cluster || member.member_ids() != [1, 2] {
                    assert_eq!(revisions(member), (103, 103), "operation {op}");
                    assert!(!stopped.has_whole_log(&image), "operation {op}");
                    completed_without_flag += u32::from(!flags.force_new_cluster);
                } else {
                    assert_eq!(member.store().revision(), 2, "operation {op}");
                }
            }
            if !fs.is_crashed() {
                assert_eq!(
                    revisions(interrupted.unwrap().member().unwrap()),
                    (103, 103)
                );
                break;
            }
        }
        assert!(completed_without_flag > 10, "{completed_without_flag}");
    }
}

#[test]
fn the_default_is_the_clock_and_an_unusable_one_removes_no_member() {
    let stopped = Stopped::new(EngineKind::Btree, None);
    let (fs, forced) = (stopped.disk(), stopped.forced(None));
    let error = stopped.start(&fs, &forced, 0).unwrap_err().to_string();
    assert!(error.contains("clock is before 2026"), "{error}");
    let unchanged = stopped.start(&fs, &stopped.flags, 0).unwrap();
    assert_eq!(unchanged.member().unwrap().member_ids(), [1, 2]);
    drop(unchanged);

    // The later starts have no voter to remove.
    for now_ms in [NOW_MS, NOW_MS + 1000, 0] {
        let process = stopped.start(&fs, &forced, now_ms).unwrap();
        let expected = (CLOCK_REVISION, CLOCK_REVISION);
        assert_eq!(revisions(process.member().unwrap()), expected);
    }
}

#[test]
fn a_bump_of_zero_keeps_the_revision_and_the_log() {
    let stopped = Stopped::new(EngineKind::Btree, None);
    let fs = stopped.disk();
    let process = stopped.start(&fs, &stopped.forced(Some(0)), 0).unwrap();
    assert_eq!(revisions(process.member().unwrap()), (3, -1));
    assert!(stopped.has_whole_log(&fs));
}
