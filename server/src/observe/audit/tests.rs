use std::collections::BTreeSet;
use std::sync::mpsc;

use bytes::Bytes;
use serde_json::{Value, json};
use tokio::time::Instant;
use varve_machine::apply::txn::FlatTxn;
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use varve_proto::prost::Message;
use varve_proto::rpc::{Method, Status};
use varve_proto::v3electionpb::{LeaderKey, ProclaimRequest, ResignRequest};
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

fn log_put(log: &AuditLog, user: &str, revision: i64) {
    let message = put(b"k\"\n\xff", "secret".into()).encode_to_vec().into();
    let client = Ledger::new(Instant::now()).client(user.as_bytes(), None);
    let record = Record {
        client: Some(&*client),
        subject: Subject::Call(Method::Put, message),
        revision: Some(revision),
        outcome: Outcome::Ok,
    };
    log.record(1_000, &record);
}

/// The `keys` of a record.
fn keys(subject: Subject, outcome: Outcome) -> Value {
    let record = Record {
        client: None,
        subject,
        revision: None,
        outcome,
    };
    let line = [record::Timestamp::default().line_start(0), &record.fields()].concat();
    serde_json::from_slice::<Value>(&line).unwrap()["keys"].take()
}

fn call(method: Method, request: &impl Message) -> Subject {
    Subject::Call(method, request.encode_to_vec().into())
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
            log_put(&log, user, revision);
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
        let json: Value = serde_json::from_str(line).unwrap();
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
    let expected = ["a", "b", "c"].map(|key| json!({"op": "put", "key": key}));
    for subject in [call(Method::Txn, &txn), Subject::Txn(FlatTxn::from(&txn))] {
        assert_eq!(
            keys(subject, Outcome::Txn(true, vec![false])),
            json!(expected)
        );
    }
}

#[test]
fn a_failed_transaction_has_a_bounded_record() {
    let write = RequestOp {
        request: Some(Request::RequestPut(put(&[b'k'; 5000], Bytes::new()))),
    };
    let txn = TxnRequest {
        success: vec![write; 100],
        ..TxnRequest::default()
    };
    let cut = json!({"op": "put", "key": "k".repeat(1024) + "..."});
    let failed = Outcome::Failed(Status::unknown("denied"));
    assert_eq!(keys(call(Method::Txn, &txn), failed), json!(vec![cut; 8]));
}

#[test]
fn elections_and_range_deletes_record_their_keys() {
    let leader = Some(LeaderKey {
        name: "name".into(),
        key: "name/1".into(),
        ..LeaderKey::default()
    });
    let proclaim = ProclaimRequest {
        leader: leader.clone(),
        value: "secret".into(),
    };
    let delete = DeleteRangeRequest {
        key: "a\"".into(),
        range_end: "b".into(),
        prev_kv: true,
    };
    let subjects = [
        call(Method::Proclaim, &proclaim),
        call(Method::Resign, &ResignRequest { leader }),
        call(Method::DeleteRange, &delete),
    ];
    assert_eq!(
        subjects.map(|subject| keys(subject, Outcome::Ok)),
        [
            json!([{"op": "put", "key": "name/1"}]),
            json!([{"op": "delete", "key": "name/1"}]),
            json!([{"op": "delete", "key": "a\"", "range_end": "b"}]),
        ]
    );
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
    let log = AuditLog::start(
        Hung(released, Arc::clone(&written)),
        false,
        2000,
        metrics.clone(),
        None,
    )
    .unwrap();
    for revision in 0..100 {
        log_put(&log, "ada", revision);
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
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    assert_eq!(
        lines
            .filter_map(|line| line["dropped"].as_u64())
            .sum::<u64>(),
        dropped
    );
}

#[test]
fn rejected_requests_cannot_rotate_a_change_away() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit");
    let log = AuditLog::open(&path, 64 << 10, 1, AuditMetrics::new(&Registrar::default())).unwrap();
    log_put(&log, "ada", 2);
    for _ in 0..300 {
        let denied = Outcome::Failed(Status::unknown("denied"));
        for outcome in [denied, Outcome::Unknown, Outcome::Txn(true, Vec::new())] {
            let subject = call(Method::Put, &put(&[b'k'; 1000], Bytes::new()));
            log.record(
                1_000,
                &Record {
                    client: None,
                    subject,
                    revision: None,
                    outcome,
                },
            );
        }
    }
    while !log.queue.lock().is_closed || !log.overflow.as_ref().unwrap().log.queue.lock().is_closed
    {
        log.close();
    }
    let text = std::fs::read_to_string(&path).unwrap();
    assert!(text.contains("ada") && text.contains("denied"));
    assert!(RotatingFile::rotated(&path).unwrap().is_empty());
    let overflow = std::fs::read_to_string(dir.path().join("audit.overflow")).unwrap();
    assert!(overflow.contains("kkk"));
}
