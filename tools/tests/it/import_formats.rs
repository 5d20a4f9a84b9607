//! The files that `varvectl import` and `undo --from` read or refuse.
use std::fs;

use varve_client::put;

use crate::against_etcd::Etcd;
use crate::undo::Operator;

/// A member with four keys, and a directory that has their `export`.
struct Exported {
    operator: Operator,
    listing: String,
    dir: tempfile::TempDir,
    _server: Etcd,
}

impl Exported {
    fn new() -> Self {
        let server = Etcd::varve();
        let operator = Operator::new(server.endpoint());
        operator.put(put(&b"k/\xff"[..], &b"\xfe\0"[..]));
        operator.ok("ctl put k/a 'K\u{f6}ln \u{1f980}'; ctl put k/b ''; ctl put k/c 5");
        let this = Self {
            listing: operator.listing(""),
            dir: tempfile::tempdir().unwrap(),
            operator,
            _server: server,
        };
        this.ok("ctl export > export; ctl snapshot save db; ctl get k/ --prefix -w json > range");
        this
    }

    fn here(&self, script: &str) -> String {
        let (dir, dump) = (
            self.dir.path().display(),
            env!("CARGO_BIN_EXE_etcd-dump-db"),
        );
        format!("cd '{dir}'; dump='{dump}'; {script}")
    }

    #[track_caller]
    fn ok(&self, script: &str) -> String {
        self.operator.ok(&self.here(script))
    }

    fn write(&self, content: impl AsRef<[u8]>) {
        fs::write(self.dir.path().join("in"), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    #[track_caller]
    fn assert_restores(&self) {
        for command in ["import - < in", "undo k/ --prefix --from in --apply"] {
            self.ok(&format!("ctl del k/ --prefix; ctl {command}"));
            assert_eq!(self.operator.listing(""), self.listing, "{command}");
        }
    }

    #[track_caller]
    fn assert_refused(&self, cause: &str) {
        self.ok("ctl del k/ --prefix");
        for command in ["import in", "undo k/ --prefix --from - --apply < in"] {
            self.operator
                .fails(3, &self.here(&format!("ctl {command}")), cause);
        }
        assert_eq!(self.operator.listing(""), "");
    }
}

#[test]
fn encodings_and_the_output_of_other_tools_are_read() {
    let it = Exported::new();
    let text = it.read("export");
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    it.write(&marked);
    it.assert_restores();
    for (text, encode) in [
        (&marked, u16::to_le_bytes as fn(_) -> _),
        (&marked, u16::to_be_bytes),
        (&text, u16::to_le_bytes),
    ] {
        it.write(text.encode_utf16().flat_map(encode).collect::<Vec<_>>());
        it.assert_restores();
    }
    it.write(zstd::encode_all(marked.as_bytes(), 1).unwrap());
    it.assert_restores();
    it.write(format!(
        "[{}]",
        text.lines().rev().collect::<Vec<_>>().join(",")
    ));
    it.assert_restores();
    for script in [
        "gzip < export",
        "cat range",
        "$dump get --prefix --json --decode db k/",
    ] {
        it.ok(&format!("{script} > in"));
        it.assert_restores();
    }
}

#[test]
fn any_other_format_is_named() {
    let it = Exported::new();
    it.ok("ctl get k/ --prefix --keys-only -w json > keys; ctl put k/c 6; ctl snapshot save two; ctl del k/b; ctl snapshot save deleted");
    for (script, cause) in [
        ("cat db", "it is a database"),
        ("gzip < db", "it is a database"),
        ("printf BZh9", "bzip2"),
        (r"printf '\xff\xfe\0\0'", "UTF-32"),
        (r"printf '\xff\xfe\0\xd8a\0'", "invalid UTF-16"),
        ("cat keys", "--keys-only"),
        (
            "$dump history --json two k/c",
            "several revisions of \"k/c\"",
        ),
        ("$dump history --json deleted k/b", "it is a deletion"),
        (
            "cat export; echo Exported 4 keys",
            "record 5 is not JSON: found \"Exported 4 keys\"; a terminal",
        ),
        (
            r#"echo '[{"key":"k/c","flags":0,"value":"NQ=="}]'"#,
            "consul kv export",
        ),
        (
            r#"echo '{"key":"k/c","value":"NQ==","encoding":"base64"}'"#,
            "unknown field `encoding`",
        ),
        (
            r#"echo '{"key":"k/c","value":{"hex":"","base64":"NQ=="}}'"#,
            "expected a string or",
        ),
        (
            r#"echo '{"header":{},"prev_kvs":[]}'"#,
            "unknown field `prev_kvs`",
        ),
        (r#"echo '{"key":"a","value":"1","value":"2"}'"#, "twice"),
    ] {
        it.ok(&format!("{{ {script}; }} > in"));
        it.assert_refused(cause);
    }
}

#[test]
fn an_incomplete_file_is_used_only_on_request() {
    let it = Exported::new();
    it.ok("ctl get k/ --prefix --limit 2 -w json > limited");
    for script in [
        "head -n 1 export",
        "head -n 3 export",
        "tail -n 3 export",
        "sed 2d export",
        "head -n 2 export; cat export",
        "head -n 3 export | gzip",
        "cat limited",
    ] {
        it.ok(&format!("{{ {script}; }} > in"));
        it.assert_refused("add --partial");
    }
    let preview = it.ok("ctl undo k/ --prefix --from in --partial");
    it.ok(preview.lines().last().unwrap());
    assert_eq!(it.ok("ctl import in --partial"), "Restored 2 of 2 keys\n");

    for (script, cause) in [
        ("head -c -3 export", "cut off"),
        ("head -c -2 range", "cut off"),
        ("gzip < export | head -c -4", "failed to read"),
    ] {
        it.ok(&format!("{script} > in"));
        it.assert_refused(cause);
    }
}

#[test]
fn a_key_from_kine_keeps_its_ttl() {
    let it = Exported::new();
    it.write(r#"{"key":"event","value":"x","lease":"e4c","ttl":3660}"#);
    for _ in 0..2 {
        assert_eq!(it.ok("ctl import in"), "Restored 1 of 1 keys\n");
    }
    let lease = it.ok("ctl lease timetolive e4c --keys");
    assert!(
        lease.contains("TTL(3660s)") && lease.contains("[event]"),
        "{lease}"
    );
}
