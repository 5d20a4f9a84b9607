//! Fuzzes the gRPC methods of a running member.
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use varve_backend::{Direction, KeyRange};
use varve_client::Client;
use varve_machine::EngineKind;
use varve_mvcc::schema;
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::EntryType;
use varve_proto::rpc::{Kind, Method};
use varve_state::database::{Database, EngineOptions};
use varve_state::directory::repair::Source;
use varve_state::evidence::Files;
use varve_state::layout::DataDir;
use varve_vfs::RealFs;
use varve_wal::Wal;

use super::server::Server;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

/// A member that takes longer hangs.
const DEADLINE: Duration = Duration::from_mins(1);
/// How long a call stays open that may legitimately wait forever.
const LINGER: Duration = Duration::from_millis(10);

/// Sends requests to a new member. Each is a method index, a length byte and the message.
///
/// # Panics
/// If the member stops or hangs, logs a non-canonical entry, or reaches another state when it replays its log.
#[cfg_attr(
    not(feature = "fuzzing"),
    expect(unreachable_pub, reason = "exported only with the feature")
)]
pub fn member_requests(input: &[u8]) {
    run(input).expect("the member failed");
}

fn run(mut input: &[u8]) -> Fallible<()> {
    let dir = tempfile::tempdir()?;
    let snap = dir.path().join("member/snap");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let server = start(dir.path())?;
    while let [method, length, rest @ ..] = input {
        let message;
        (message, input) = rest.split_at(rest.len().min(usize::from(*length)));
        let method = Method::ALL[usize::from(*method) % Method::ALL.len()];
        runtime.block_on(async { send(&server.client(), method, message).await });
    }
    server.shutdown()?;
    // This applies the entries that were in flight at the shutdown.
    start(dir.path())?.shutdown()?;
    check_canonical(&dir.path().join("member/wal"))?;

    let applied = state(&snap)?;
    std::fs::remove_dir_all(&snap)?;
    // Once the WAL has a snapshot, a start alone does not replay it.
    let files = Files::new(RealFs::shared(), DataDir::new(dir.path(), None));
    files.carry_out(files.plan(Some(Source::Wal), None)?)?;
    start(dir.path())?.shutdown()?;
    assert_eq!(state(&snap)?, applied, "the replay reached another state");
    Ok(())
}

fn start(dir: &Path) -> Fallible<Server> {
    // The election timeout sets the minimum TTL, so no lease expires during a run.
    let builder = Server::builder()
        .data_dir(dir)
        .engine(EngineKind::Btree)
        .flag("election-timeout", 50_000)
        // Otherwise the first start would listen for that long.
        .flag("force-new-cluster", !dir.join("member").exists());
    let server = builder
        .flag("bcrypt-cost", 4)
        .flag("unsafe-no-fsync", true)
        .start()?;
    server.wait_ready(DEADLINE)?;
    Ok(server)
}

async fn send(client: &Client, method: Method, message: &[u8]) {
    let excluded: &[u8] = match method {
        // A valid URL would make the member dial an arbitrary host.
        Method::MemberAdd | Method::MemberUpdate => b":",
        // A valid version would start a downgrade, whose snapshot prevents a replay from the beginning.
        Method::Downgrade => b"6",
        _ => b"",
    };
    if message.iter().any(|byte| excluded.contains(byte)) {
        return;
    }
    let may_wait =
        method.kind() != Kind::Unary || matches!(method, Method::Lock | Method::Campaign);
    let call = client.call_for_many::<()>(varve_client::Method::once(method.path()), message);
    let ended = tokio::time::timeout(if may_wait { LINGER } else { DEADLINE }, call).await;
    assert!(ended.is_ok() || may_wait, "{method:?} hangs on {message:?}");
}

fn check_canonical(wal: &Path) -> Fallible<()> {
    for entry in Wal::open_all_read_only(&RealFs::shared(), wal)?
        .read_all()?
        .entries
    {
        if let (EntryType::EntryNormal, Some(data)) = (entry.r#type(), entry.data) {
            match InternalRaftRequest::decode(data.clone()) {
                Err(error) if error.to_string().contains("recursion limit") => {}
                request => assert_eq!(request?.encode_to_vec(), data),
            }
        }
    }
    Ok(())
}

/// The replicated rows, without those that a compaction may or may not have removed yet.
fn state(snap: &Path) -> Fallible<Vec<(Bytes, Bytes)>> {
    let engine = Database::find(&RealFs::shared(), snap, None, EngineOptions::default())?.open()?;
    let snapshot = engine.snapshot()?;
    let compacted = snapshot
        .get(schema::META, b"scheduledCompactRev")?
        .unwrap_or_default();
    let mut rows = vec![(Bytes::new(), compacted.clone())];
    for bucket in [
        schema::KEY,
        schema::LEASE,
        schema::ALARM,
        schema::AUTH,
        schema::AUTH_USERS,
        schema::AUTH_ROLES,
    ] {
        let mut scan = snapshot.scan(bucket, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, value)) = scan.next()? {
            // A row's key starts with its big-endian revision.
            if bucket != schema::KEY || key.get(..8) > compacted.get(..8) {
                rows.push((key, value));
            }
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Together, these are valid for most methods: names or keys, numbers, a transaction and a permission.
    const VALID: [&[u8]; 4] = [
        b"\x0a\x01a\x12\x01b",
        b"\x08\x03\x10\x03",
        b"\x0a\x07\x08\x01\x1a\x01a\x20\x00\x12\x05\x12\x03\x0a\x01k\x1a\x09\x22\x07\x12\x05\x1a\x03\x0a\x01k",
        b"\x0a\x01a\x12\x08\x08\x02\x12\x01a\x1a\x01z",
    ];

    #[test]
    fn mutated_requests_to_every_method_replay_to_the_same_state() {
        let mut input = Vec::new();
        for message in VALID
            .iter()
            .flat_map(|valid| varve_testkit::mutations(valid, 25))
        {
            for (index, _) in (0..).zip(Method::ALL) {
                input.extend([index, u8::try_from(message.len()).unwrap()]);
                input.extend(&message);
            }
        }
        member_requests(&input);
    }
}
