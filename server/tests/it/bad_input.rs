//! What cannot work is refused with a clear message and an exit code, and nothing is overwritten.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use crate::client::{Client, State, block_on};
use crate::golden::{fingerprint, unpack};
use crate::harness::{CLIENT_PORT, Member, Refused, is_varve, require_varve, scratch};

/// Whether one of the texts is in the output.
#[track_caller]
fn assert_says(refused: &Refused, texts: &[&str]) {
    for text in texts {
        assert!(
            refused.output.contains(text),
            "no {text:?} in: {}",
            refused.output
        );
    }
    assert!(
        !refused.output.contains("RUST_BACKTRACE"),
        "a panic: {}",
        refused.output
    );
}

/// Starts `member`, expects it to be refused with `texts`, and that its directory stays as it is.
#[track_caller]
fn assert_refused_untouched(member: &Member, texts: &[&str]) {
    let before = fingerprint(&member.data_dir);
    let refused = member.start_refused();
    if is_varve() {
        assert_says(&refused, texts);
        assert_eq!(fingerprint(&member.data_dir), before, "files changed");
    } else {
        let wal = |files: std::collections::BTreeMap<PathBuf, (usize, u64)>| {
            files
                .into_iter()
                .filter(|(path, _)| path.to_string_lossy().contains("/wal/"))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            wal(fingerprint(&member.data_dir)),
            wal(before),
            "the log changed"
        );
    }
}

/// A member on a golden directory. They were all written by a member n1.
fn golden_member(name: &str, into: &Path) -> Result<Member, String> {
    let data_dir = unpack(name, into)?;
    let mut member = Member::new(into);
    member.data_dir = data_dir;
    Ok(member)
}

#[test]
fn a_flag_that_does_not_exist_is_named() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push("--no-such-flag=1".to_owned());
    assert_says(&member.start_refused(), &["no-such-flag"]);
    assert!(!member.data_dir.exists());
}

#[test]
fn a_value_that_does_not_fit_its_flag_is_named_with_it() {
    for (flag, value) in [
        ("--snapshot-count", "many"),
        ("--election-timeout", "10"),
        ("--listen-client-urls", "ftp://127.0.0.1:1"),
        ("--quota-backend-bytes", "x"),
    ] {
        let dir = scratch();
        let mut member = Member::new(dir.path());
        member.flags.push(format!("{flag}={value}"));
        let refused = member.start_refused();
        if is_varve() {
            assert_says(&refused, &[value, flag.trim_start_matches('-')]);
        }
        assert!(
            !member.data_dir.join("member/wal").exists(),
            "{flag} made a log"
        );
    }
}

#[test]
fn an_initial_cluster_without_this_member_is_refused() {
    for (cluster, word) in [
        ("other=http://127.0.0.1:2380", "s1"),
        ("s1=http://127.0.0.1:7777", "127.0.0.1:7777"),
    ] {
        let dir = scratch();
        let mut member = Member::new(dir.path());
        member.flags.push(format!("--initial-cluster={cluster}"));
        assert_says(&member.start_refused(), &[word]);
        assert!(
            !member.data_dir.join("member/wal").exists(),
            "it made a log"
        );
    }
}

#[test]
fn a_data_directory_that_cannot_be_made_is_named() {
    let dir = scratch();
    let file = dir.path().join("file");
    std::fs::write(&file, "precious").unwrap();
    for parent in [file.clone(), PathBuf::from("/proc")] {
        let mut member = Member::new(dir.path());
        member.data_dir = parent.join("varve");
        let refused = refused_without_log(&member);
        let path = member.data_dir.to_str().unwrap();
        if is_varve() {
            assert_says(&refused, &[path]);
        }
    }
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "precious");
}

/// [`Member::start_refused`] for a data directory beside which no log can be written.
fn refused_without_log(member: &Member) -> Refused {
    let output = member.command().output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    assert!(!output.status.success(), "it ended with success: {text}");
    Refused {
        status: output.status,
        output: text,
    }
}

#[test]
fn a_port_in_use_is_named_and_nothing_is_left_of_the_attempt() {
    let dir = scratch();
    let member = Member::new(dir.path());
    let holder = TcpListener::bind((member.address, CLIENT_PORT)).unwrap();
    let refused = member.start_refused();
    let address = format!("{}:{CLIENT_PORT}", member.address);
    assert_says(&refused, &[&address, "in use"]);
    // With the port free the same directory starts as new.
    drop(holder);
    member.start().stop();
}

#[test]
fn a_database_that_is_none_is_refused() {
    let dir = scratch();
    let member = crate::damage::without_repair(dir.path());
    member.start().stop();
    let db = member.data_dir.join("member/snap/db");
    std::fs::write(&db, "not a database, but somebody's text\n".repeat(2000)).unwrap();
    assert_refused_untouched(&member, &[db.to_str().unwrap()]);
}

#[test]
fn a_directory_of_something_else_is_refused() {
    require_varve();
    let dir = scratch();
    let member = Member::new(dir.path());
    // Where the log's directory belongs there is a file.
    std::fs::create_dir_all(member.data_dir.join("member")).unwrap();
    let wal = member.data_dir.join("member/wal");
    std::fs::write(&wal, "somebody's file").unwrap();
    assert_refused_untouched(&member, &[wal.to_str().unwrap()]);
}

#[test]
fn an_interrupted_restore_does_not_start_empty() {
    require_varve();
    let dir = scratch();
    let member = Member::new(dir.path());
    std::fs::create_dir_all(member.data_dir.join("tmp.member/snap")).unwrap();
    assert_refused_untouched(&member, &["has not finished", "tmp.member"]);
}

#[test]
fn a_log_without_its_first_segment_is_refused() {
    let dir = scratch();
    let member = Member::new(dir.path()).in_etcds_file();
    member.start().stop();
    let wal = member.data_dir.join("member/wal");
    let first = wal.join("0000000000000000-0000000000000000.wal");
    std::fs::rename(&first, wal.join("0000000000000001-0000000000000100.wal")).unwrap();
    assert_refused_untouched(&member, &[wal.to_str().unwrap()]);
}

#[test]
fn a_directory_of_a_running_member_is_refused() {
    require_varve();
    let dir = scratch();
    let member = Member::new(dir.path());
    let first = member.start();
    let mut second = Member::new(dir.path());
    second.data_dir.clone_from(&member.data_dir);
    let refused = second.start_refused();
    assert_says(&refused, &[member.data_dir.to_str().unwrap()]);
    let lock_is_named = ["lock", "in use", "another process"];
    assert!(
        lock_is_named.iter().any(|t| refused.output.contains(t)),
        "{}",
        refused.output
    );
    // The first did not notice.
    block_on(async {
        let mut client = Client::connect(&first).await;
        assert_eq!(client.put("still", "here").await, 2);
    });
    first.stop();
}

/// What happens to the damaged logs of the golden files, by the letter in their name. etcd 3.5.1
/// still refuses two kinds of garbage length that later versions repair.
fn opens(case: &str) -> bool {
    match case {
        "A" | "B2" | "C1" | "D" | "D2" | "E" | "F" | "G" => true,
        "C2" | "C3" => is_varve(),
        "B1" | "H" | "I" => false,
        other => panic!("no expectation for {other}"),
    }
}

const DAMAGED: [&str; 13] = [
    "torn-A-zero-last-record-data-3.5.1",
    "torn-B1-flip-payload-byte-last-record-3.5.1",
    "torn-B2-inner-length-too-big-last-record-3.5.1",
    "torn-C1-garbage-len-5MB-3.5.1",
    "torn-C2-garbage-len-20MB-3.5.1",
    "torn-C3-garbage-len-huge-3.5.1",
    "torn-D-truncate-mid-record-3.5.1",
    "torn-D2-truncate-at-record-end-3.5.1",
    "torn-E-zero-then-garbage-3.5.1",
    "torn-F-truncate-in-length-3.5.1",
    "torn-G-zero-one-sector-of-big-entry-tail-3.5.1",
    "torn-H-zero-half-sector-of-big-entry-tail-3.5.1",
    "torn-I-flip-payload-byte-middle-3.5.1",
];

#[test]
#[ignore = "needs etcd fixtures (VARVE_GOLDEN)"]
fn torn_logs_are_repaired_and_corrupt_ones_refused() {
    for name in DAMAGED {
        let dir = scratch();
        let member = golden_member(name, dir.path()).unwrap();
        let case = name.split('-').nth(1).unwrap();
        if opens(case) {
            let server = member.start();
            let state = block_on(async { State::of(&mut Client::connect(&server).await).await });
            assert_eq!((state.revision, state.kvs.len()), (21, 9), "{name}");
            assert_eq!(state.leases.len(), 2, "{name}");
            // The database may hold more than the repaired log: what is written now takes effect, and
            // is still there when the log is read again.
            let revision =
                block_on(async { Client::connect(&server).await.put("after", "it").await });
            assert_eq!(revision, 22, "{name}");
            server.kill();
            let server = member.start();
            let state = block_on(async { State::of(&mut Client::connect(&server).await).await });
            assert_eq!((state.revision, state.kvs.len()), (22, 10), "{name}");
            server.stop();
        } else {
            let segment = "0000000000000000-0000000000000000.wal";
            assert_refused_untouched(&member, &[segment]);
            if is_varve() && case == "B1" {
                // The offset of the record, from the table of the golden files.
                assert_says(&member.start_refused(), &["13088"]);
            }
        }
    }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_broken_page_of_the_database_is_refused_with_file_and_offset() {
    const PAGE_BYTES: usize = 4096;
    require_varve();
    // The two meta pages; all pages but these; the root page of the newest meta page.
    for broken in ["meta", "data"] {
        let dir = scratch();
        let mut member = Member::new(dir.path());
        member.data_dir = varve_testkit::EtcdSample::generate(dir.path())
            .unwrap()
            .data_dir;
        member.flags.push("--auto-repair=false".to_owned());
        let db = member.data_dir.join("member/snap/db");
        let mut bytes = std::fs::read(&db).unwrap();
        let pages = match broken {
            "meta" => 0..2,
            _ => 2..bytes.len() / PAGE_BYTES,
        };
        for page in pages {
            for byte in &mut bytes[page * PAGE_BYTES..][..PAGE_BYTES] {
                *byte ^= 0x5a;
            }
        }
        std::fs::write(&db, bytes).unwrap();
        assert_refused_untouched(&member, &[db.to_str().unwrap()]);
        let output = member.start_refused().output;
        let says_where = ["offset", "page"].iter().any(|word| output.contains(word));
        assert!(says_where, "{broken}: no offset or page in: {output}");
    }
}
