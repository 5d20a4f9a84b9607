use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Instant;

use bytes::Bytes;
use varve_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request};
use varve_proto::prost::Message as _;
use varve_rpc::Method;
use varve_telemetry::Registrar;

use super::*;
use crate::observe::load::Ledger;

fn put(key: &'static [u8], value: Bytes) -> PutRequest {
    PutRequest {
        key: key.into(),
        value,
        ..PutRequest::default()
    }
}

fn record(user: &str, revision: i64, subject: Subject, outcome: Outcome) -> Record {
    let client = Ledger::new(Instant::now()).client(user.as_bytes(), None);
    Record {
        time_ms: 1_000,
        client: Some(client),
        subject,
        revision: Some(revision),
        outcome,
    }
}

fn put_record(user: &str, revision: i64, value: Bytes) -> Record {
    let message = put(b"k\"\n\xff", value).encode_to_vec().into();
    record(
        user,
        revision,
        Subject::Call(Method::Put, message),
        Outcome::Ok,
    )
}

#[test]
fn authors_are_found_across_rotations_and_after_a_torn_line() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    std::fs::write(
        &path,
        r#"{"time":"1970-01-01T00:00:01.000Z","revision":1,"us"#,
    )
    .unwrap();
    for (user, revisions) in [("old", 2..10), ("\",\"revision\":1\n", 9..12)] {
        let log = AuditLog::open(&path, 900, 9, AuditMetrics::new(&Registrar::default())).unwrap();
        for revision in revisions {
            log.record(put_record(user, revision, "secret".into()));
        }
        log.close();
    }
    assert!(!RotatingFile::rotated(&path).unwrap().is_empty());
    let found = search(&path, &BTreeSet::from([1, 2, 9, 99])).unwrap();
    let users: Vec<_> = found
        .iter()
        .map(|(revision, (time, author))| (*revision, *time, &*author.user))
        .collect();
    assert_eq!(users, [(2, 1000, "old"), (9, 1000, "\",\"revision\":1\n")]);
    for line in std::fs::read_to_string(&path).unwrap().lines() {
        let json: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(json["keys"][0]["key"], r#"k"\x0a\xff"#);
        assert!(!line.contains("secret"));
    }
}

#[test]
fn only_the_branches_that_ran_are_recorded() {
    let op = |request| RequestOp {
        request: Some(request),
    };
    let write = |key| op(Request::RequestPut(put(key, Bytes::new())));
    let inner = TxnRequest {
        compare: Vec::new(),
        success: vec![write(b"no")],
        failure: vec![write(b"b")],
    };
    let success = vec![write(b"a"), op(Request::RequestTxn(inner)), write(b"c")];
    let txn = TxnRequest {
        compare: Vec::new(),
        success,
        failure: vec![write(b"no")],
    };
    let mut lines = record::Lines::default();
    lines.push(&record(
        "",
        5,
        Subject::Call(Method::Txn, txn.encode_to_vec().into()),
        Outcome::Txn(true, vec![false]),
    ));
    let json: serde_json::Value = serde_json::from_slice(&lines.text).unwrap();
    let keys: Vec<_> = json["keys"]
        .as_array()
        .unwrap()
        .iter()
        .map(|op| op["key"].as_str().unwrap())
        .collect();
    assert_eq!(keys, ["a", "b", "c"]);
}

/// An output that hangs until it is released.
struct Hung(mpsc::Receiver<()>, Arc<Mutex<Vec<u8>>>);

impl Write for Hung {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _released = self.0.recv();
        self.1.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_hung_disk_drops_and_counts_records_instead_of_blocking() {
    let ((release, released), written) = (mpsc::channel(), Arc::default());
    let metrics = AuditMetrics::new(&Registrar::default());
    let log =
        AuditLog::start(Hung(released, Arc::clone(&written)), false, metrics.clone()).unwrap();
    for revision in 0..100 {
        log.record(put_record("ada", revision, vec![0; 1 << 20].into()));
    }
    let dropped = metrics.dropped.get();
    assert!(dropped >= 30, "{dropped}");
    drop(release);
    while !log.queue.lock().is_closed {
        log.close();
    }
    assert_eq!(metrics.records.get() + dropped, 100);
    let text = String::from_utf8(written.lock().clone()).unwrap();
    let lines = text
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    assert_eq!(
        lines
            .filter_map(|line| line["dropped"].as_u64())
            .sum::<u64>(),
        dropped
    );
}
