//! Members that receive the same log reach the same state, whatever their flags, engines, restarts and snapshots.
use std::path::Path;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use fastrand::Rng;
use varve_backend::{Direction, KeyRange};
use varve_machine::apply::conf_change::{conf_state, with_limit};
use varve_mvcc::schema;
use varve_proto::etcdserverpb::{
    InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestHeader,
};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{
    ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType, Snapshot,
};
use varve_raftnode::membership::{Cluster, Member as Peer, cluster_id, to_json};
use varve_raftnode::{Role, StateExport, Transport};
use varve_snap::SnapName;
use varve_vfs::SimFs;

use super::{settings, settle};
use crate::config::{CompatVersion, EngineKind};
use crate::member::reconfigure::promotion;
use crate::stepped::{Member, Settings, open};

/// The test acts as this member.
const LEADER: u64 = 2;
pub(super) const TERM: u64 = 2;

pub(super) struct Discard;

impl Transport for Discard {
    fn send(&self, _: Vec<Message>) {}
    fn send_snapshot(&self, _: Message, _: StateExport) {}
}

fn peer(id: u64, port: u64, is_learner: bool) -> Peer {
    let peer_urls = vec![format!("http://peer:{port}")];
    Peer {
        id,
        peer_urls,
        is_learner,
        ..Peer::default()
    }
}

pub(super) fn follower() -> Settings {
    Settings {
        cluster_id: cluster_id(1..=2),
        initial: vec![peer(1, 1, false), peer(2, 2, false)],
        ..settings()
    }
}

fn start(fs: &SimFs, engine: EngineKind, compats: &[CompatVersion], rng: &mut Rng) -> Member {
    let mut settings = follower();
    let numbers = &mut settings.numbers;
    numbers.engine = engine;
    numbers.compat = *rng.choice(compats).unwrap();
    numbers.snapshot_count = *rng.choice(&[1, 7, 10_000, 10_000]).unwrap();
    numbers.election_ticks = rng.u64(5..60);
    let mut config = open::config(&settings).unwrap();
    config.max_learners = rng.usize(0..4);
    let mut member = open::open(
        &fs.shared(),
        (&settings, &config),
        Arc::new(Discard),
        |m, _, _| m,
    )
    .unwrap();
    settle(&mut member);
    vote(&mut member);
    member
}

/// A new member accepts a leader without a proof only if it has elected it.
pub(super) fn vote(member: &mut Member) {
    let request = Message {
        index: 2,
        log_term: 1,
        ..Message::default()
    };
    receive(member, MessageType::MsgVote, request);
}

pub(super) fn receive(member: &mut Member, kind: MessageType, message: Message) {
    let message = Message {
        r#type: kind.into(),
        from: LEADER,
        to: 1,
        term: TERM,
        ..message
    };
    member.node().receive(message).unwrap();
    settle(member);
}

/// Sends the entries that the member has not applied.
fn catch_up(member: &mut Member, log: &[Entry]) {
    let index = member.node().status().applied;
    let message = Message {
        index,
        log_term: if index > 2 { TERM } else { 1 },
        entries: log
            .iter()
            .filter(|entry| entry.index > index)
            .cloned()
            .collect(),
        commit: log.len() as u64 + 2,
        ..Message::default()
    };
    receive(member, MessageType::MsgApp, message);
    assert_eq!(member.node().status().applied, log.len() as u64 + 2);
}

fn export(member: &mut Member) -> (Snapshot, StateExport) {
    let (done, exported) = mpsc::channel();
    member
        .node()
        .export(Box::new(move |export| done.send(export).unwrap()))
        .unwrap();
    settle(member);
    exported.try_recv().unwrap().unwrap()
}

fn state(member: &Member) -> (Cluster, Vec<(Bytes, Bytes)>) {
    let (view, mut rows) = (member.store().backend().view(), Vec::new());
    for bucket in [
        schema::KEY,
        schema::LEASE,
        schema::MEMBERS,
        schema::MEMBERS_REMOVED,
        schema::CLUSTER,
    ] {
        let mut scan = view
            .scan(bucket, &KeyRange::all(), Direction::Forward)
            .unwrap();
        rows.extend(std::iter::from_fn(|| scan.next().unwrap()));
    }
    (member.core().cluster().read().clone(), rows)
}

pub(super) fn v2_put(id: u64, path: &str, value: &str) -> Vec<u8> {
    let (method, path, value) = ("PUT".into(), path.into(), value.into());
    varve_v2store::Request {
        id,
        method,
        path,
        value,
        ..Default::default()
    }
    .encode()
}

/// A change that may well be rejected.
fn draw_change(index: u64, cluster: &Cluster, rng: &mut Rng) -> ConfChange {
    let listed = cluster
        .members()
        .map(|m| m.id)
        .chain(cluster.removed().take(1));
    let listed: Vec<_> = listed.filter(|id| *id > LEADER).chain([999]).collect();
    let (old, port) = (rng.choice(listed).unwrap(), rng.u64(2..12));
    let new = if old != 999 && rng.u8(..6) == 0 {
        old
    } else {
        index
    };
    let (kind, node_id, context) = match rng.u8(..9) {
        0..3 => (
            ConfChangeType::ConfChangeAddLearnerNode,
            new,
            to_json(&peer(new, port, true)),
        ),
        3 => (
            ConfChangeType::ConfChangeAddNode,
            new,
            to_json(&peer(new, port, false)),
        ),
        4..6 => (ConfChangeType::ConfChangeAddNode, old, promotion(old)),
        6 => (
            ConfChangeType::ConfChangeUpdateNode,
            old,
            to_json(&peer(old, port, false)),
        ),
        _ => (ConfChangeType::ConfChangeRemoveNode, old, String::new()),
    };
    ConfChange {
        id: index,
        r#type: kind.into(),
        node_id,
        context: Some(context.into()),
    }
}

fn draw_request(id: u64, cluster: &Cluster, rng: &mut Rng) -> Vec<u8> {
    let header = Some(RequestHeader {
        id,
        ..RequestHeader::default()
    });
    let mut request = InternalRaftRequest {
        header,
        ..InternalRaftRequest::default()
    };
    let lease = rng.i64(0..4);
    match rng.u8(..5) {
        0 => {
            request.lease_grant = Some(LeaseGrantRequest {
                id: lease,
                ttl: rng.i64(0..12),
            });
        }
        1 => request.lease_revoke = Some(LeaseRevokeRequest { id: lease }),
        2 => {
            let known: Vec<_> = cluster
                .members()
                .map(|m| m.id)
                .chain(cluster.removed())
                .collect();
            let path = format!("/0/members/{:x}/attributes", rng.choice(known).unwrap());
            return v2_put(
                id,
                &path,
                &format!(r#"{{"name":"n{id}","clientURLs":["http://c:1"]}}"#),
            );
        }
        _ => {
            request.put = Some(PutRequest {
                key: vec![rng.u8(..4)].into(),
                lease,
                ..PutRequest::default()
            });
        }
    }
    request.encode_to_vec()
}

fn run(seed: u64) {
    let rng = &mut Rng::with_seed(seed);
    let engine = *rng.choice(&[EngineKind::Btree, EngineKind::Lsm]).unwrap();
    let compats = &CompatVersion::ALL[rng.usize(..4)..];
    let upgrade_at = rng.u64(4..40);
    let (fs, reference_fs) = (SimFs::new(), SimFs::new());
    let mut reference = start(&reference_fs, EngineKind::Btree, compats, rng);
    let mut member = start(&fs, engine, compats, rng);
    let mut log = Vec::new();
    for index in 3..60 {
        let (limit, mut is_from_etcd) = (rng.usize(0..4), false);
        let (kind, data) = if index == 3 || index == upgrade_at {
            let version = if index == 3 {
                "3.4.0"
            } else {
                compats[0].cluster_version()
            };
            (EntryType::EntryNormal, v2_put(index, "/0/version", version))
        } else if rng.bool() {
            let change = draw_change(index, &reference.cluster(), rng);
            is_from_etcd = rng.u8(..3) == 0;
            let change = if is_from_etcd {
                change
            } else {
                with_limit(change, limit)
            };
            (EntryType::EntryConfChange, change.encode_to_vec())
        } else {
            (
                EntryType::EntryNormal,
                draw_request(index, &reference.cluster(), rng),
            )
        };
        log.push(Entry {
            r#type: kind.into(),
            term: TERM,
            index,
            data: Some(data.into()),
        });
        reference.set_max_learners(limit);
        catch_up(&mut reference, &log);
        if is_from_etcd {
            // The members agree on the first verdict. Later starts have other limits.
            member.set_max_learners(limit);
            catch_up(&mut member, &log);
            member.store().backend().force_commit().unwrap();
        } else if rng.u8(..12) == 0 {
            let (snapshot, database) = export(&mut reference);
            assert!(member.receive_database(index, database));
            receive(
                &mut member,
                MessageType::MsgSnap,
                Message {
                    snapshot: Some(snapshot),
                    ..Message::default()
                },
            );
        } else if rng.bool() {
            continue;
        }
        catch_up(&mut member, &log);
        if rng.u8(..3) == 0 {
            if rng.bool() {
                member.close().unwrap();
            } else {
                drop(member);
            }
            member = start(&fs, engine, compats, rng);
            catch_up(&mut member, &log);
            let configured = export(&mut member).0.metadata.conf_state;
            assert_eq!(
                configured,
                conf_state(&reference.cluster()),
                "seed {seed}, index {index}"
            );
        }
        assert_eq!(
            state(&member),
            state(&reference),
            "seed {seed}, index {index}"
        );
    }
}

#[test]
fn random_logs_with_random_restarts() {
    let seeds = std::env::var("PROPTEST_CASES").map_or(100, |cases| cases.parse().unwrap());
    (0..seeds).for_each(run);
}

#[test]
fn a_snapshot_keeps_a_malformed_entry_from_being_replayed() {
    let fs = SimFs::new();
    let mut member =
        Member::open(&fs.shared(), &follower(), Arc::new(Discard), |m, _, _| m).unwrap();
    settle(&mut member);
    vote(&mut member);
    let entry = |index, data: Vec<u8>| Entry {
        term: TERM,
        index,
        data: Some(data.into()),
        ..Entry::default()
    };
    let snapshots = || {
        let files = fs
            .shared()
            .read_dir(Path::new("/data/member/snap"))
            .unwrap();
        let names = files.iter().filter_map(|file| SnapName::parse(file));
        names.map(|name| name.index).collect::<Vec<_>>()
    };
    let mut log = vec![entry(3, v2_put(3, "/0/version", "3.6.0"))];
    catch_up(&mut member, &log);
    assert!(snapshots().is_empty());
    // A truncated LeaseRevoke, and a header.
    log.push(entry(4, b"\x4a\x01\x08\xa2\x06\x02\x08\x01".to_vec()));
    catch_up(&mut member, &log);
    assert_eq!(snapshots(), [4]);
}

#[test]
fn attributes_of_an_unknown_member_stop_the_member() {
    let rng = &mut Rng::with_seed(1);
    let mut member = start(&SimFs::new(), EngineKind::Btree, &CompatVersion::ALL, rng);
    let entry = Entry {
        term: TERM,
        index: 3,
        data: Some(v2_put(3, "/0/members/abc/attributes", r#"{"name":"old"}"#).into()),
        ..Entry::default()
    };
    let append = Message {
        r#type: MessageType::MsgApp.into(),
        from: LEADER,
        to: 1,
        term: TERM,
        index: 2,
        log_term: 1,
        entries: [entry].into_iter().collect(),
        commit: 3,
        ..Message::default()
    };
    member.node().receive(append).unwrap();
    while member.told().failure.is_none()
        && let Some(role) = Role::ALL.into_iter().find(|role| member.has_work(*role))
    {
        member.step(role);
    }
    let failure = format!("{:?}", member.told().failure);
    assert!(failure.contains("unknown member abc"), "{failure}");
}

#[test]
fn attributes_of_a_rejected_learner_do_not_stop_the_member() {
    let rng = &mut Rng::with_seed(1);
    let mut member = start(&SimFs::new(), EngineKind::Btree, &CompatVersion::ALL, rng);
    member.set_max_learners(0);
    let change = ConfChange {
        id: 3,
        r#type: ConfChangeType::ConfChangeAddLearnerNode.into(),
        node_id: 9,
        context: Some(to_json(&peer(9, 9, true)).into()),
    };
    let entry = |index, kind: EntryType, data: Vec<u8>| Entry {
        r#type: kind.into(),
        term: TERM,
        index,
        data: Some(data.into()),
    };
    let attributes = v2_put(4, "/0/members/9/attributes", r#"{"name":"n"}"#);
    catch_up(
        &mut member,
        &[
            entry(3, EntryType::EntryConfChange, change.encode_to_vec()),
            entry(4, EntryType::EntryNormal, attributes),
        ],
    );
    assert_eq!(member.member_ids(), [1, 2]);
}
