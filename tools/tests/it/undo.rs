//! `varvectl undo`, the library that it uses, and `varvectl history`.
use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use serde_json::{Value, json};
use varve_client::proto::etcdserverpb::{LeaseGrantRequest, PutRequest, TxnRequest};
use varve_client::proto::mvccpb::KeyValue;
use varve_client::undo::{Action, Conflict, Error, Options, ReadBack, Selection, Source, Undo};
use varve_client::{Client, Config, Operation as _, put, range_prefix};
use varve_server::Server;

use crate::against_etcd::Etcd;
use crate::tool::{self, COMMAND_TIMEOUT, DIAL_TIMEOUT};

const VARVECTL: &str = env!("CARGO_BIN_EXE_varvectl");
const CONFLICTS: i32 = 6;

/// Runs varvectl and a client against one endpoint.
pub(crate) struct Operator {
    endpoint: String,
    client: Client,
    runtime: tokio::runtime::Runtime,
}

impl Operator {
    pub(crate) fn new(endpoint: String) -> Self {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        Self {
            client: Client::new(&Config::new([endpoint.clone()])).unwrap(),
            runtime: runtime.worker_threads(1).enable_all().build().unwrap(),
            endpoint,
        }
    }

    pub(crate) fn of(server: &Server) -> Self {
        server.wait_ready(varve_testkit::TIMEOUT).unwrap();
        Self::new(server.client_addr().unwrap().to_string())
    }

    /// Runs a shell script in which `varvectl` is the binary under test.
    pub(crate) fn shell(&self, script: &str) -> tool::Run {
        let prelude = format!(
            r#"varvectl() {{ "$CTL" {DIAL_TIMEOUT} {COMMAND_TIMEOUT} "$@"; }}; ctl() {{ varvectl --endpoints "$URL" "$@"; }}"#
        );
        let output = Command::new("bash")
            .args(["-ec", &format!("{prelude}; {script}")])
            .envs([("CTL", VARVECTL), ("URL", self.endpoint.as_str())])
            .output()
            .unwrap();
        tool::Run {
            code: output.status.code(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    #[track_caller]
    pub(crate) fn expect(&self, code: i32, script: &str) -> tool::Run {
        let run = self.shell(script);
        assert_eq!(run.code, Some(code), "{script}: {run:?}");
        run
    }

    #[track_caller]
    pub(crate) fn ok(&self, script: &str) -> String {
        self.expect(0, script).out
    }

    #[track_caller]
    pub(crate) fn fails(&self, code: i32, script: &str, message: &str) {
        let run = self.expect(code, script);
        assert!(run.err.contains(message), "{script}: {run:?}");
    }

    #[track_caller]
    pub(crate) fn json(&self, code: i32, command: &str) -> Value {
        serde_json::from_str(&self.expect(code, &format!("ctl -w json {command}")).out).unwrap()
    }

    pub(crate) fn revision(&self) -> i64 {
        let response = self.runtime.block_on(self.client.get("any")).unwrap();
        response.header.unwrap().revision
    }

    pub(crate) fn put(&self, request: PutRequest) {
        self.runtime
            .block_on(self.client.put_with(request))
            .unwrap();
    }

    fn grant(&self, id: i64) {
        let request = LeaseGrantRequest { id, ttl: 600 };
        self.runtime
            .block_on(self.client.lease_grant(request))
            .unwrap();
    }

    fn contents(&self, prefix: &'static str) -> Vec<(Bytes, Bytes, i64)> {
        let response = self
            .runtime
            .block_on(self.client.range(range_prefix(prefix)));
        let pairs = response.unwrap().kvs.into_iter();
        pairs
            .map(|pair| (pair.key, pair.value, pair.lease))
            .collect()
    }

    /// The keys under `prefix` as `key=value` words.
    pub(crate) fn listing(&self, prefix: &'static str) -> String {
        let pairs = self.contents(prefix).into_iter();
        let words = pairs.map(|(k, v, _)| format!("{}={}", k.escape_ascii(), v.escape_ascii()));
        words.collect::<Vec<_>>().join(" ")
    }

    /// Writes binary keys and values under `prefix`.
    fn fill(&self, prefix: &str, count: u16) {
        let numbers: Vec<_> = (0..count).map(u16::to_be_bytes).collect();
        for chunk in numbers.chunks(16) {
            let puts = chunk.iter().map(|number| {
                let key = [prefix.as_bytes(), &number[..]].concat();
                put(key, [&b"\xff\0\n"[..], &number[..]].concat()).operation()
            });
            let request = TxnRequest {
                success: puts.collect(),
                ..TxnRequest::default()
            };
            self.runtime.block_on(self.client.txn(request)).unwrap();
        }
    }

    fn start(&self, prefix: &'static str, old: Source, max_txn_ops: usize) -> Undo {
        let mut options = Options::default();
        (options.apply, options.max_txn_ops) = (true, Some(max_txn_ops));
        let undo = Undo::start(&self.client, Selection::Prefix(prefix.into()), old, options);
        self.runtime.block_on(undo).unwrap()
    }

    fn advance(&self, undo: &mut Undo) -> Result<Vec<Action>, Error> {
        let steps = self.runtime.block_on(undo.next())?.unwrap_or_default();
        Ok(steps.iter().map(|step| step.action).collect())
    }
}

/// Each listed key with its conflict, or else its action.
pub(crate) fn outcomes(report: &Value) -> String {
    let keys = report["keys"].as_array().unwrap().iter().map(|key| {
        let outcome = key["conflict"].as_str().or(key["action"].as_str());
        format!("{}:{}", key["key_text"].as_str().unwrap(), outcome.unwrap())
    });
    keys.collect::<Vec<_>>().join(" ")
}

#[track_caller]
pub(crate) fn eventually(what: &str, mut is_done: impl FnMut() -> bool) {
    varve_testkit::wait_for(what, || is_done().then_some(()));
}

fn check_all(server: &Etcd) {
    let operator = Operator::new(server.endpoint());
    check_history_after_compaction(&operator);
    check_conflicts(&operator);
    check_pinned_preview(&operator);
    check_until(&operator);
    check_leases(&operator);
    check_mistakes(&operator);
    check_prefix_history(&operator);
    check_filters(&operator);
    check_permissions(&operator);
}

#[test]
fn undo_and_history_work_on_varve() {
    check_all(&Etcd::varve());
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn undo_and_history_work_on_etcd_3_5() {
    check_all(&Etcd::start(&varve_testkit::etcd35("etcd")));
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn undo_and_history_work_on_etcd_3_7() {
    check_all(&Etcd::start(&varve_testkit::required_path("VARVE_ETCD37")));
}

fn check_history_after_compaction(operator: &Operator) {
    operator.ok("ctl put a 1; ctl put live 1; ctl del a; ctl put z 1; ctl compaction 5");
    for key in ["a", "never"] {
        let run = operator.expect(0, &format!("ctl history {key}"));
        assert_eq!(run.out, "");
        assert!(
            run.err.contains("before revision 5 is compacted"),
            "{run:?}"
        );
    }
    operator.fails(
        0,
        "ctl history z --prefix",
        "before revision 5 is compacted",
    );
    let live = operator.ok("ctl history live");
    assert!(live.starts_with("revision 3: version 1"), "{live}");
    assert!(
        live.ends_with(" (older revisions are compacted)\n+ 1\n"),
        "{live}"
    );

    // The write at the compaction revision is listed once, and the JSON of `watch` is a subset.
    operator.ok("ctl del z");
    let history = operator.json(0, "history z");
    let events = json!([
        {"kv": {"key": "eg==", "create_revision": 5, "mod_revision": 5, "version": 1, "value": "MQ=="}},
        {"type": 1, "kv": {"key": "eg==", "mod_revision": 6}},
    ]);
    assert_eq!(history["Events"], events);
    assert_eq!(history["Header"]["revision"], 6);
    assert!(history["Changes"].is_array(), "{history}");
}

fn check_prefix_history(operator: &Operator) {
    operator.ok("ctl put h/b 1; ctl put h/a 2");
    operator.ok(&format!("ctl compaction {}", operator.revision()));
    operator.ok("ctl put h/b 3; ctl del h/ --prefix; ctl put h0 outside");
    let brief = |args: &str| {
        let script = format!(
            "ctl history {args} | sed -E 's/revision [0-9]+: //; s/ (at|.older) .*//' | xargs"
        );
        operator.ok(&script)
    };
    let newest = "h/b version 2 - 1 + 3 h/a deleted h/b deleted\n";
    assert_eq!(
        brief("h/ --prefix"),
        format!("h/b version 1 + 1 h/a version 1 + 2 {newest}")
    );
    assert_eq!(brief("h/ --prefix --limit 3"), newest);
    assert_eq!(brief("'' --prefix --limit 1"), "h0 version 1 + outside\n");
    operator.fails(0, "ctl history h/b --limit 1", "omitted by --limit: 2");
}

fn check_filters(operator: &Operator) {
    operator.ok("for key in a,1 a,2 b c; do ctl put f/$key old; done");
    let undo = format!(
        "undo f/ --prefix --rev {} --delete-new",
        operator.revision()
    );
    operator.ok("ctl del f/ --prefix; ctl put f/new v");
    operator.fails(
        1,
        &format!("ctl {undo} --match b"),
        "no key passes the filter",
    );
    let flags = "--match '*a,*' --match f/b --exclude '*2' --exclude=-x --read-back-after 1500us";
    let preview = operator.json(0, &format!("{undo} {flags}"));
    operator.ok(preview["apply_command"].as_str().unwrap());
    assert_eq!(operator.listing("f/"), "f/a,1=old f/b=old f/new=v");

    let old = Source::revision(operator.revision());
    operator.ok("ctl del f/ --prefix");
    let mut undo = operator.start("f/", old, 128);
    let mut read_back = ReadBack::default();
    read_back.record(&operator.runtime.block_on(undo.next()).unwrap().unwrap());
    operator.ok("ctl del f/a f/c; ctl put f/b recreated; ctl put f/new updated");
    let keys = Selection::Prefix("f/".into());
    let vanished = read_back.vanished(&operator.client, &keys, None);
    assert_eq!(
        operator.runtime.block_on(vanished).unwrap(),
        ["f/a,1", "f/b"]
    );
}

fn check_conflicts(operator: &Operator) {
    operator.ok("for key in gone modified same; do ctl put c/$key old; done");
    let undo = format!("undo c/ --prefix --rev {}", operator.revision());
    operator.ok("ctl del c/gone; ctl put c/modified new; ctl put c/new new; ctl put c0 outside");
    let expected = "c/gone:restore c/modified:modified c/new:created";

    let before = operator.revision();
    assert_eq!(outcomes(&operator.json(CONFLICTS, &undo)), expected);
    operator.ok(&format!("ctl {undo} --overwrite --delete-new"));
    assert_eq!(operator.revision(), before, "a preview wrote");

    let report = operator.json(CONFLICTS, &format!("{undo} --apply"));
    assert_eq!(outcomes(&report), expected);
    assert_eq!(report["keys"][0]["written_revision"], before + 1);
    assert_eq!(
        operator.listing("c/"),
        "c/gone=old c/modified=new c/new=new c/same=old"
    );

    operator.expect(CONFLICTS, &format!("ctl {undo} --apply --overwrite"));
    assert_eq!(
        operator.listing("c/"),
        "c/gone=old c/modified=old c/new=new c/same=old"
    );
    for _ in 0..2 {
        operator.ok(&format!("ctl {undo} --apply --overwrite --delete-new"));
        assert_eq!(
            operator.listing("c"),
            "c/gone=old c/modified=old c/same=old c0=outside"
        );
        assert_eq!(operator.revision(), before + 3);
    }
}

/// Runs the printed command, with a prefix that needs quoting, after another client has written.
fn check_pinned_preview(operator: &Operator) {
    const PREFIX: &str = "-it's $(false)/";
    let write =
        |name: &str, value: &'static str| operator.put(put(format!("{PREFIX}{name}"), value));
    write("a", "old");
    write("b", "old");
    let revision = operator.revision();
    write("a", "bad");
    write("b", "bad");
    let preview = format!(r#"undo --prefix --rev {revision} --overwrite -- "-it's \$(false)/""#);
    let preview = operator.json(0, &preview);
    write("b", "newer");

    let before = operator.revision();
    for _ in 0..2 {
        let run = operator.expect(CONFLICTS, preview["apply_command"].as_str().unwrap());
        assert!(
            run.out.contains("/b\": changed by another client"),
            "{run:?}"
        );
        assert!(run.out.contains("1 in conflict"), "{run:?}");
        let values: Vec<_> = operator
            .contents(PREFIX)
            .into_iter()
            .map(|pair| pair.1)
            .collect();
        assert_eq!(values, ["old", "newer"]);
        assert_eq!(operator.revision(), before + 1);
    }
}

fn check_until(operator: &Operator) {
    operator.ok("for key in a b c d e f; do ctl put u/$key old; done");
    let good = operator.revision();
    operator
        .ok("ctl del u/a; ctl put u/b bad; ctl put u/c bad; ctl put u/d bad; ctl put u/junk bad");
    let undo = format!(
        "undo u/ --prefix --rev {good} --until-rev {} --apply",
        operator.revision()
    );
    operator
        .ok("ctl put u/c later; ctl del u/d; ctl del u/e; ctl put u/f later; ctl put u/g later");

    let expected = "u/a:restore u/b:overwrite u/c:modified u/d:deleted u/junk:delete";
    assert_eq!(outcomes(&operator.json(CONFLICTS, &undo)), expected);
    assert_eq!(
        operator.listing("u/"),
        "u/a=old u/b=old u/c=later u/f=later u/g=later"
    );
    operator.ok(&format!("ctl {undo} --overwrite --delete-new"));
    assert_eq!(
        operator.listing("u/"),
        "u/a=old u/b=old u/c=old u/d=old u/f=later u/g=later"
    );
}

fn check_leases(operator: &Operator) {
    (1..=3).for_each(|id| operator.grant(id));
    operator.ok("for id in 1 2 3; do ctl put l/$id v --lease $id; done");
    let good = operator.revision();
    operator.ok("ctl del l/ --prefix");

    // Leases 2 and 3 exist when their keys are planned, and lease 2 is gone when they are written.
    let mut undo = operator.start("l/", Source::revision(good), 1);
    assert_eq!(operator.advance(&mut undo).unwrap(), [Action::Restore]);
    operator.ok("ctl lease revoke 2");
    let expired = Action::Conflict(Conflict::LeaseExpired);
    assert_eq!(operator.advance(&mut undo).unwrap(), [expired]);
    drop(undo);

    let undo = format!("undo l/ --prefix --rev {good} --apply");
    assert_eq!(
        outcomes(&operator.json(CONFLICTS, &undo)),
        "l/2:lease_expired l/3:restore"
    );
    operator.ok(&format!("ctl {undo} --detach-expired-leases"));
    let leases: Vec<_> = operator.contents("l/").iter().map(|pair| pair.2).collect();
    assert_eq!(leases, [1, 0, 3]);
    assert_eq!(outcomes(&operator.json(0, &undo)), "");
}

fn check_mistakes(operator: &Operator) {
    operator.fails(128, "ctl undo k", "needs --rev or --at-time");
    operator.fails(128, "ctl undo '' --rev 5", "add --prefix");
    operator.fails(
        128,
        "ctl undo k --rev 6 --until-rev 6",
        "must be greater than --rev",
    );
    operator.fails(1, "ctl undo k --rev 99999", "revision 99999 does not exist");
    operator.fails(
        1,
        "ctl undo a --rev 2 --apply",
        "revision 2 has been compacted; read it from the archive with --archive",
    );
    assert!(operator.ok("ctl undo c/ --rev 6").contains("use --prefix"));

    let revision = operator.revision();
    operator.ok("ctl del c/ --prefix");
    let mut undo = operator.start("c/", Source::revision(revision), 128);
    operator.ok(&format!("ctl compaction {}", revision + 1));
    for _ in 0..2 {
        let outcome = operator.advance(&mut undo);
        assert!(
            matches!(outcome, Err(Error::Compacted { revision: r }) if r == revision),
            "{outcome:?}"
        );
    }

    let pair = |key: &'static str| {
        Ok(KeyValue {
            key: key.into(),
            ..KeyValue::default()
        })
    };
    let mut undo = operator.start(
        "c/",
        Source::pairs([pair("c/2"), pair("c/1")].into_iter()),
        128,
    );
    let error = operator.advance(&mut undo).unwrap_err();
    assert!(error.to_string().contains("out of order"), "{error}");
    assert_eq!(operator.listing("c/"), "");
}

fn check_permissions(operator: &Operator) {
    operator.ok("ctl put own/a 1; ctl put read/a 1");
    let flags = format!("--prefix --rev {} --user alice:secret", operator.revision());
    operator.ok("ctl del own/a; ctl del read/a
        ctl user add root --no-password; ctl user grant-role root root; ctl user add alice:secret
        ctl role add team; ctl user grant-role alice team
        ctl role grant-permission team readwrite own/ --prefix
        ctl role grant-permission team read read/ --prefix
        ctl auth enable");
    operator.fails(1, &format!("ctl undo other/ {flags}"), "permission denied");
    let preview = operator.ok(&format!("ctl undo read/ {flags}"));
    assert!(
        preview.contains("--user alice undo") && !preview.contains("secret"),
        "{preview}"
    );
    operator.fails(
        1,
        &format!("ctl undo read/ {flags} --apply"),
        "permission denied",
    );
    operator.ok(&format!("ctl undo own/ {flags} --apply"));
    assert_eq!(
        operator.ok("ctl get own/a --user alice:secret"),
        "own/a\n1\n"
    );
}

#[test]
fn undo_restores_binary_data_within_the_server_limits_and_resumes() {
    let builder = Server::builder().temporary().flag("max-txn-ops", 20);
    let server = builder.flag("max-request-bytes", 16_384).start().unwrap();
    let operator = Operator::of(&server);
    operator.fill("b/", 1100);
    for number in 0..8_u8 {
        operator.put(put(format!("b/large{number}"), vec![number; 7000]));
    }
    operator.put(put("b/empty", ""));
    let original = operator.contents("b/");
    // A put accepts this key, but a transaction holds it twice.
    operator.put(put(format!("b/z{}", "z".repeat(10_000)), "v"));
    let good = operator.revision();
    operator.ok("ctl del b/ --prefix");

    let mut interrupted = operator.start("b/", Source::revision(good), 10);
    assert_eq!(
        operator.advance(&mut interrupted).unwrap(),
        [Action::Restore; 10]
    );
    drop(interrupted);

    let report = operator.json(CONFLICTS, &format!("undo b/ --prefix --rev {good} --apply"));
    assert_eq!(report["summary"]["unchanged"], 10);
    assert_eq!(report["summary"]["restored"], original.len() - 10);
    assert!(outcomes(&report).ends_with("zz:too_large"));
    assert_eq!(operator.contents("b/"), original);
}

#[test]
fn undo_reads_a_compacted_revision_from_an_encrypted_archive() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    for name in ["archive", "tmp"] {
        std::fs::create_dir(dir.join(name)).unwrap();
    }
    assert_eq!(
        tool::run_in(dir, "varveutl", &["archive", "keygen", "key"]).code,
        Some(0)
    );
    let path = |name: &str| dir.join(name).display().to_string();
    let url = format!("file://{}", path("archive"));
    let builder = Server::builder().temporary().flag("archive", &url);
    let builder = builder
        .flag("archive-lag", "1s")
        .flag("archive-key-file", path("key"));
    let server = builder.start().unwrap();
    let operator = Operator::of(&server);
    eventually("a base snapshot", || has_base(&dir.join("archive")));

    operator.fill("a/", 100);
    operator.ok("ctl put a0 outside");
    let (original, good) = (operator.contents("a/"), operator.revision());
    operator.ok(&format!(
        "ctl del a --prefix; ctl put a/later v; ctl compaction {}",
        good + 2
    ));
    let keyless = format!(
        "ctl undo a/ --prefix --rev {good} --archive '{url}' --temp-dir '{}'",
        path("tmp")
    );
    let undo = format!("{keyless} --archive-key-file '{}'", path("key"));
    let bounded = format!("{undo} --until-rev {}", good + 1);
    eventually("the delete to be archived", || {
        operator.shell(&bounded).code == Some(0)
    });
    operator.fails(1, &keyless, "failed to read the archive");

    let preview: Value = serde_json::from_str(&operator.ok(&format!("{bounded} -w json"))).unwrap();
    assert_eq!(operator.listing("a"), "a/later=v");
    operator.ok(preview["apply_command"].as_str().unwrap());
    operator.ok("ctl del a/later");
    assert_eq!(operator.contents("a"), original);

    let builder = Server::builder()
        .temporary()
        .flag("initial-cluster-token", "other");
    let other_server = builder.start().unwrap();
    let other = Operator::of(&other_server);
    other.fails(1, &format!("{undo} --apply"), "--allow-other-cluster");
    assert_eq!(other.listing("a"), "");
    other.ok(&format!("{undo} --apply --allow-other-cluster"));
    assert_eq!(other.contents("a"), original);
    assert_eq!(dir.join("tmp").read_dir().unwrap().count(), 0);

    // A new cluster at the same address has the same ID.
    let twin = Server::builder()
        .temporary()
        .flag("initial-advertise-peer-urls", server.peer_url());
    let twin_server = twin.start().unwrap();
    let twin = Operator::of(&twin_server);
    twin.fails(1, &undo, "has not reached revision");
    twin.fill("b/", 200);
    twin.fails(1, &undo, "another history: the key");
    twin.ok(&format!("ctl compaction {}", good + 2));
    twin.fails(1, &undo, "another history: the key");
}

fn has_base(archive: &Path) -> bool {
    let timelines = archive.read_dir().unwrap().flatten();
    let mut objects = timelines
        .filter_map(|timeline| timeline.path().read_dir().ok())
        .flatten()
        .flatten();
    objects.any(|object| {
        let name = object.file_name().to_string_lossy().into_owned();
        name.starts_with("base-") && name.contains(".db.age")
    })
}

#[test]
fn history_finds_an_author_on_another_member() {
    let dir = tempfile::tempdir().unwrap();
    let members = ["a", "b", "c"].map(|name| {
        let builder = Server::builder().temporary().name(name);
        builder.flag("audit-log", dir.path().join(name).display())
    });
    let mut members = Server::start_cluster(members).unwrap();
    for member in &members {
        member.wait_ready(varve_testkit::TIMEOUT).unwrap();
    }
    let (writer, reader) = (Operator::of(&members[0]), Operator::of(&members[1]));
    writer.ok("ctl put k v; ctl del k");
    let author = || reader.json(0, "history k")["Changes"][1]["author"].clone();
    eventually("the audit record", || author()["method"] == "DeleteRange");

    // A deletion at the compaction revision is still listed, and a stopped member is not fatal.
    writer.ok("ctl compaction 3 --physical");
    drop(members.pop());
    eventually("a leader", || reader.shell("ctl get k").code == Some(0));
    let history = reader.ok("ctl history k");
    assert!(history.starts_with("revision 3: deleted at 2"), "{history}");
    assert!(
        history.ends_with("(DeleteRange) (older revisions are compacted)\n"),
        "{history}"
    );
}
