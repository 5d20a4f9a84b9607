//! `etcd-dump-db get`, `history`, `size`, `diff` and `scan-keys` on both engines and on snapshots.
use std::path::Path;

use serde_json::{Value as Json, json};

use crate::member_fixture::{KINDS, Kind, Member, flip};
use crate::tool::{Run, command, run_in, state_of};

const SOURCES: [&str; 3] = ["Btree", "Lsm", "saved.db"];

fn binary() -> Vec<u8> {
    (0..=255).cycle().take(70_000).chain(*b"\n\n").collect()
}

/// Two members with the same history, and a snapshot of it.
fn sources() -> tempfile::TempDir {
    let scratch = tempfile::tempdir().unwrap();
    for kind in KINDS {
        let mut member = Member::create(&scratch.path().join(format!("{kind:?}")), kind);
        member.put("/a/x", "compacted"); // revision 2
        member.put("/a/x", "one");
        member.put("/a/x", "two\x1b[2J\n");
        member.put("/a/b/gone", "soon"); // revision 5
        member.delete("/a/b/gone");
        member.put("/blob/1", binary());
        member.put(&b"\0\xff"[..], "");
        member.compact(3);
        member.save(&scratch.path().join("saved.db"));
        member.close();
    }
    scratch
}

fn dump(dir: &Path, args: &[&str]) -> Run {
    run_in(dir, "etcd-dump-db", args)
}

fn output(dir: &Path, args: &[&str]) -> String {
    let Run { code, out, err } = dump(dir, args);
    assert_eq!(code, Some(0), "{args:?}: {err}");
    out
}

fn json_lines(text: &str) -> Vec<Json> {
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

#[test]
fn get_prints_exact_bytes_only_when_requested() {
    let scratch = sources();
    let dir = scratch.path();
    let before = state_of(dir);
    for source in SOURCES {
        let mut raw = command("etcd-dump-db");
        let raw = raw
            .args(["get", "--raw", source, "/blob/1"])
            .current_dir(dir);
        assert_eq!(raw.output().unwrap().stdout, binary(), "{source}");
        assert_eq!(
            output(dir, &["get", "--prefix", source, "/a/"]),
            "key=\"/a/x\" revision=4 created=2 version=3 value=\"two\\x1b[2J\\n\"\n"
        );
        assert_eq!(
            output(dir, &["get", "--raw", "--rev=3", source, "/a/x"]),
            "one"
        );
        assert_eq!(
            output(dir, &["get", "--raw", "--rev=5", source, "/a/b/gone"]),
            "soon"
        );
        assert_eq!(output(dir, &["get", "--raw", "--hex", source, "00fF"]), "");
        let all = json_lines(&output(dir, &["get", "--prefix", "--json", source, ""]));
        let keys: Json = all.iter().map(|row| row["key"].clone()).collect();
        assert_eq!(keys, json!([{"hex": "00ff"}, "/a/x", "/blob/1"]));
    }
    assert_eq!(state_of(dir), before);
}

#[test]
fn get_explains_why_there_is_no_value() {
    let scratch = sources();
    for (args, cause) in [
        (&["/a/"][..], "no such key"),
        (&["/a/b/gone"], "deleted at revision 6"),
        (&["/a/x", "--rev=2"], "compacted up to 3"),
        (&["/a/x", "--rev=9"], "the latest revision is 8"),
        (&["--hex", "abc"], "pairs of hexadecimal digits"),
    ] {
        let Run { code, out, err } =
            dump(scratch.path(), &[&["get", "--raw", "Lsm"], args].concat());
        assert_eq!((code, &*out), (Some(1), ""), "{args:?}");
        assert!(err.contains(cause), "{err}");
    }
}

#[test]
fn history_lists_puts_and_deletions() {
    let scratch = sources();
    for source in SOURCES {
        let Run { code, out, err } = dump(scratch.path(), &["history", source, "/a/b/gone"]);
        assert_eq!(code, Some(0));
        assert_eq!(
            out,
            "key=\"/a/b/gone\" revision=5 created=5 version=1 value=\"soon\"\n\
             key=\"/a/b/gone\" revision=6 deleted\n"
        );
        assert_eq!(err, "note: history before revision 3 is compacted\n");
        let rows = output(
            scratch.path(),
            &["history", "--prefix", "--json", source, "/a/"],
        );
        let revisions = json_lines(&rows)
            .into_iter()
            .map(|row| row["revision"]["main"].clone());
        assert_eq!(revisions.collect::<Json>(), json!([3, 4, 5, 6]));
    }
}

#[test]
fn size_groups_by_prefix() {
    let scratch = sources();
    let dir = scratch.path();
    for source in SOURCES {
        let rows = json_lines(&output(dir, &["size", "--json", "--limit=2", source]));
        let expected = [
            json!({"prefix": "/blob/", "keys": 1, "live_bytes": 70_009, "revisions": 1, "total_bytes": 70_009}),
            json!({"prefix": "/a/", "keys": 1, "live_bytes": 12, "revisions": 4, "total_bytes": 41}),
        ];
        assert_eq!(rows, expected);
        let text = output(dir, &["size", "--prefix=/a/", source]);
        let rows: Vec<Vec<_>> = text
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        let expected = [
            ["0", "0", "2", "22", "\"/a/b/\""],
            ["1", "12", "2", "19", "\"/a/x\""],
            ["1", "12", "4", "41", "total"],
        ];
        assert_eq!(rows[1..], expected);
        assert!(output(dir, &["size", "--depth=2", source]).contains("\"/a/b/\"\n"));
    }
}

#[test]
fn diff_compares_keys_across_engines() {
    let scratch = sources();
    let dir = scratch.path();
    assert_eq!(output(dir, &["diff", "Btree", "Lsm"]), "");
    let mut other = Member::create(&dir.join("other"), Kind::Lsm);
    other.put("/blob/1", binary());
    other.put("/a/x", "else");
    other.put("/new\n", "1");
    other.close();
    let Run { code, out, err } = dump(dir, &["diff", "--values-only", "saved.db", "other"]);
    assert_eq!(code, Some(1));
    assert_eq!(
        out,
        "- \"\\x00\\xff\" revision 8, 0 bytes\n\
         ~ \"/a/x\" revision 4, 8 bytes -> revision 3, 4 bytes: value\n\
         + \"/new\\n\" revision 4, 1 byte\n"
    );
    assert!(
        err.contains("1 removed, 1 added, 1 changed, 1 identical"),
        "{err}"
    );
    let rows = json_lines(&dump(dir, &["diff", "--json", "--prefix=/blob", "Btree", "other"]).out);
    assert_eq!(rows.len(), 1);
    assert_eq!(
        rows[0]["fields"],
        json!(["create_revision", "mod_revision"])
    );
    let at_3 = dump(dir, &["diff", "--rev=3", "--prefix=/a/", "Btree", "other"]).out;
    assert!(
        at_3.starts_with("~ \"/a/x\" revision 3, 3 bytes -> "),
        "{at_3}"
    );
}

#[test]
fn a_stale_value_from_a_corrupt_database_is_flagged() {
    for kind in KINDS {
        let scratch = tempfile::tempdir().unwrap();
        let mut member = Member::create(&scratch.path().join("data"), kind);
        member.put("k", "old");
        member.put("k", "newer");
        member.put("other", "value");
        member.close();
        // The value's length prefix, so that bbolt's unchecksummed row also becomes invalid.
        flip(&scratch.path().join("data"), b"newer", -1);
        let Run { code, out, err } = dump(scratch.path(), &["get", "--raw", "data", "k"]);
        assert_eq!((code, &*out), (Some(1), "old"), "{kind:?}");
        assert!(err.contains("revision 3 is missing"), "{err}");
        assert!(
            err.contains("may have changed or deleted this key"),
            "{err}"
        );
        assert_eq!(
            dump(scratch.path(), &["diff", "data", "data"]).code,
            Some(1)
        );
    }
}

#[test]
fn scan_keys_reads_an_lsm_store_past_a_corrupt_block() {
    let scratch = tempfile::tempdir().unwrap();
    let mut member = Member::create(&scratch.path().join("data"), Kind::Lsm);
    for n in 0..20 {
        member.put(format!("key{n}"), format!("value{n};"));
    }
    member.close();
    let count = |start| {
        output(scratch.path(), &["scan-keys", "data", start])
            .lines()
            .count()
    };
    assert_eq!((count("0"), count("12")), (20, 10));
    flip(&scratch.path().join("data"), b"value5;", 0);
    let Run { code, out, err } = dump(scratch.path(), &["scan-keys", "data", "0"]);
    assert_eq!((code, out.lines().count()), (Some(1), 19));
    assert!(
        out.starts_with("file=0000000000000001.log, offset="),
        "{out}"
    );
    assert!(
        err.contains("0000000000000001.log: block checksum at offset"),
        "{err}"
    );
}

#[test]
fn another_programs_nested_buckets_are_listed_and_not_called_damaged() {
    use varve_backend::bbolt::{BUCKET_FLAG, BucketHeader, Meta, NO_FREELIST, PageBuilder};

    let mut bytes = Vec::new();
    for txid in [0, 1] {
        let meta = Meta {
            page_size: 4096,
            root: 2,
            sequence: 0,
            freelist: NO_FREELIST,
            high_water: 5,
            txid,
        };
        bytes.extend(meta.encode(meta.slot()));
        bytes.resize(bytes.len().next_multiple_of(4096), 0);
    }
    let bucket = |root| BucketHeader { root, sequence: 0 }.encode().to_vec();
    for (id, flags, key, value) in [
        (2, BUCKET_FLAG, "v1", bucket(3)),
        (3, BUCKET_FLAG, "a/b", bucket(4)),
        (4, 0, "image", b"nginx".to_vec()),
    ] {
        let mut leaf = PageBuilder::leaf(1, key.len() + value.len());
        leaf.push_leaf(flags, key.as_bytes(), &value);
        bytes.extend(leaf.finish(id, 4096));
    }
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    std::fs::write(dir.join("meta.db"), bytes).unwrap();
    assert_eq!(
        dump(dir, &["iterate-bucket", "meta.db", "v1"]).err,
        "note: nested bucket \"v1/a/b\"\n"
    );
    assert!(output(dir, &["iterate-bucket", "meta.db", "v1/a/b"]).contains("nginx"));
    assert!(
        dump(dir, &["get", "meta.db", "image"])
            .err
            .contains("without etcd's data")
    );
}

#[test]
fn password_hashes_are_masked_unless_they_are_requested() {
    use prost::Message as _;

    const SALT: &str = "N9qo8uLOickgx2ZMRZoMye";
    let has_salt = |text: &str| text.contains(SALT) || text.contains("4e39716f38754c4f");
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let mut member = Member::create(&dir.join("data"), Kind::Btree);
    member.put("key", "value");
    member.apply(|txn| {
        // Enough users for pages of their own. The last record is truncated.
        for number in 0..100 {
            let name = format!("user{number}");
            let user = varve_proto::authpb::User {
                name: name.clone().into(),
                password: format!("$2a$10${SALT}{}", "x".repeat(31)).into(),
                ..Default::default()
            };
            let mut record = user.encode_to_vec();
            record.truncate(if number < 99 { 100 } else { 50 });
            txn.put_raw(varve_mvcc::schema::AUTH_USERS, name.into(), record.into());
        }
    });
    member.close();

    let users = |flags: &[&str]| {
        let args = [&["iterate-bucket", "data", "authUsers"], flags].concat();
        output(dir, &args)
    };
    for flags in [&[][..], &["--decode"], &["--json"], &["--json", "--decode"]] {
        let text = users(flags);
        assert!(text.lines().count() == 100 && !has_salt(&text), "{text}");
    }
    let shown = users(&["--show-password-hashes"]);
    assert_eq!(shown.matches(SALT).count(), 100);

    let pages = output(dir, &["pages", "data"]);
    let leaves = pages.lines().filter(|line| line.contains("leaf"));
    let mut args = vec!["page", "data"];
    args.extend(leaves.filter_map(|line| line.split(' ').next()));
    let text = output(dir, &args);
    assert!(text.contains("user99") && !has_salt(&text), "{text}");
}
