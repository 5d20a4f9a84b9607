//! Whatever the services accept is applied, and applied again at every start.
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use varve_machine::apply::request::RequestKind;
use varve_machine::apply::txn::FlatTxn;
use varve_machine::propose::{Proposable, ValidTxn};
use varve_proto::etcdserverpb::compare::TargetUnion;
use varve_proto::etcdserverpb::request_op::Request as Inner;
use varve_proto::etcdserverpb::{
    AlarmRequest, CompactionRequest, Compare, DeleteRangeRequest, LeaseCheckpoint,
    LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};
use varve_proto::prost::Message;
use varve_raftnode::NoPeers;
use varve_raftnode::membership::{Member as Peer, cluster_id};
use varve_rpc::decode;
use varve_vfs::SimFs;

use super::*;
use crate::config::{CompatVersion, EngineKind};

mod forced;
mod mock_peers;
mod repair;
mod same_log;
mod stopping;

const TICK_MS: u64 = 100;

fn settings() -> Settings {
    Settings {
        id: 1,
        cluster_id: cluster_id(1..=1),
        initial: vec![Peer {
            id: 1,
            name: "m1".to_owned(),
            ..Peer::default()
        }],
        numbers: Numbers {
            tick_ms: TICK_MS,
            election_ticks: 5,
            snapshot_count: 10_000,
            catch_up_entries: 5,
            log_bytes: 1 << 20,
            segment_bytes: 4 << 10,
            page_size: 1024,
            batch_limit: 10_000,
            compaction_batch: 4,
            watch_queue_bytes: 1000,
            checkpoint_interval_ms: 300_000,
            files_kept: 2,
            compat: CompatVersion::V36,
            engine: EngineKind::Btree,
            lsm_segment_bytes: 4 << 10,
            lsm_memory_bytes: 1 << 10,
        },
        started_unix_ms: 1_700_000_000_000,
        seeded: Seeded::default(),
    }
}

fn open(fs: &SimFs, settings: &Settings) -> Member {
    let mut member = Member::open(&fs.shared(), settings, Arc::new(NoPeers), |m, _, _| m).unwrap();
    // A sole member leads after an election timeout, and has then applied all that is in its log.
    for _ in 0..50 {
        member.advance(TICK_MS);
        settle(&mut member);
    }
    let status = member.node().status();
    assert!(status.is_leader && status.applied == status.commit);
    member
}

/// Has every role do what there is.
fn settle(member: &mut Member) {
    while let Some(role) = Role::ALL.into_iter().find(|role| member.has_work(*role)) {
        member.step(role);
    }
    assert_eq!(member.told().failure, None);
}

/// What a member holds.
fn look(member: &Member) -> (i64, i64, u32, Vec<i64>) {
    let store = member.store();
    let hash = store.hash_kv(0).unwrap();
    let mut leases = store.lessor().leases();
    leases.sort_unstable();
    (store.revision(), hash.compact_revision, hash.hash, leases)
}

/// Decodes a request as its service does.
fn decoded(kind: RequestKind, message: &Bytes) -> Option<Box<dyn Proposable>> {
    fn read<M: Proposable + Message + Default + 'static>(
        message: &Bytes,
    ) -> Option<Box<dyn Proposable>> {
        Some(Box::new(decode::<M>(message.clone()).ok()?))
    }
    match kind {
        RequestKind::Txn => Some(Box::new(
            ValidTxn::new(FlatTxn::decode(message).ok()?, 128).ok()?,
        )),
        RequestKind::Put => read::<PutRequest>(message),
        RequestKind::DeleteRange => read::<DeleteRangeRequest>(message),
        RequestKind::Compaction => read::<CompactionRequest>(message),
        RequestKind::LeaseGrant => read::<LeaseGrantRequest>(message),
        RequestKind::LeaseRevoke => read::<LeaseRevokeRequest>(message),
        RequestKind::LeaseCheckpoint => read::<LeaseCheckpointRequest>(message),
        RequestKind::Alarm => read::<AlarmRequest>(message),
        other => panic!("{other:?} is not generated"),
    }
}

/// Proposes a request if it is valid, and applies it.
fn propose(member: &mut Member, request: &dyn Proposable) {
    let term = member.node().status().term;
    drop(member.core().propose_own_in_term(request, term));
    settle(member);
}

fn key() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        9 => (0..30_u8).prop_map(|key| vec![key].into()),
        1 => prop::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from),
    ]
}

fn number() -> impl Strategy<Value = i64> {
    prop_oneof![4 => Just(0), 4 => 0..9_i64, 1 => any::<i64>()]
}

fn put() -> impl Strategy<Value = PutRequest> {
    let flags = prop_oneof![5 => Just((false, false)), 1 => any::<(bool, bool)>()];
    (key(), key(), number(), any::<bool>(), flags).prop_map(
        |(key, value, lease, prev_kv, (ignore_value, ignore_lease))| PutRequest {
            key,
            value,
            lease,
            prev_kv,
            ignore_value,
            ignore_lease,
        },
    )
}

fn delete() -> impl Strategy<Value = DeleteRangeRequest> {
    (key(), key(), any::<bool>()).prop_map(|(key, range_end, prev_kv)| DeleteRangeRequest {
        key,
        range_end,
        prev_kv,
    })
}

fn range() -> impl Strategy<Value = RangeRequest> {
    (key(), key(), number(), number(), 0..4_i32).prop_map(
        |(key, range_end, revision, limit, sort_order)| RangeRequest {
            key,
            range_end,
            revision,
            limit,
            sort_order,
            ..RangeRequest::default()
        },
    )
}

fn compare() -> impl Strategy<Value = Compare> {
    let union = prop_oneof![
        Just(None),
        number().prop_map(|n| Some(TargetUnion::Version(n))),
        number().prop_map(|n| Some(TargetUnion::ModRevision(n))),
        key().prop_map(|value| Some(TargetUnion::Value(value))),
    ];
    // Numbers that no release of etcd knows are kept by its codec, too.
    (-1..6_i32, -1..6_i32, key(), union, key()).prop_map(
        |(result, target, key, target_union, range_end)| Compare {
            result,
            target,
            key,
            range_end,
            target_union,
        },
    )
}

fn txn_of(op: impl Strategy<Value = Inner> + Clone) -> impl Strategy<Value = TxnRequest> {
    let branch = || {
        let op = op.clone().prop_map(|request| RequestOp {
            request: Some(request),
        });
        prop::collection::vec(op, 0..3)
    };
    (prop::collection::vec(compare(), 0..2), branch(), branch()).prop_map(
        |(compare, success, failure)| TxnRequest {
            compare,
            success,
            failure,
        },
    )
}

/// Transactions of any shape; some stand in a chain of others, as long as is allowed and longer.
fn txn() -> impl Strategy<Value = TxnRequest> {
    let leaf = prop_oneof![
        put().prop_map(Inner::RequestPut),
        delete().prop_map(Inner::RequestDeleteRange),
        range().prop_map(Inner::RequestRange),
    ];
    let op = leaf.prop_recursive(4, 20, 3, |inner| txn_of(inner).prop_map(Inner::RequestTxn));
    let chain = prop_oneof![2 => Just(0), 1 => 0..130_usize];
    (txn_of(op.boxed()), chain, any::<bool>()).prop_map(|(txn, chain, succeeds)| {
        (0..chain).fold(txn, |inner, _| {
            let ops = vec![RequestOp {
                request: Some(Inner::RequestTxn(inner)),
            }];
            // Without comparisons the first branch runs.
            let (success, failure) = if succeeds {
                (ops, Vec::new())
            } else {
                (Vec::new(), ops)
            };
            TxnRequest {
                success,
                failure,
                ..TxnRequest::default()
            }
        })
    })
}

fn request() -> impl Strategy<Value = (RequestKind, Bytes)> {
    let request = prop_oneof![
        3 => put().prop_map(|m| (RequestKind::Put, m.encode_to_vec())),
        2 => delete().prop_map(|m| (RequestKind::DeleteRange, m.encode_to_vec())),
        6 => txn().prop_map(|m| (RequestKind::Txn, m.encode_to_vec())),
        1 => (number(), any::<bool>()).prop_map(|(revision, physical)| {
            let m = CompactionRequest { revision, physical };
            (RequestKind::Compaction, m.encode_to_vec())
        }),
        2 => (number(), number()).prop_map(|(id, ttl)| {
            (RequestKind::LeaseGrant, LeaseGrantRequest { ttl, id }.encode_to_vec())
        }),
        1 => number().prop_map(|id| {
            (RequestKind::LeaseRevoke, LeaseRevokeRequest { id }.encode_to_vec())
        }),
        1 => (number(), number()).prop_map(|(id, remaining_ttl)| {
            let checkpoints = vec![LeaseCheckpoint { id, remaining_ttl }];
            let m = LeaseCheckpointRequest { checkpoints };
            (RequestKind::LeaseCheckpoint, m.encode_to_vec())
        }),
        // Without the alarms that exist, which refuse all that follows.
        1 => (0..4_i32, any::<u64>(), 3..9_i32).prop_map(|(action, member_id, alarm)| {
            let m = AlarmRequest { action, member_id, alarm };
            (RequestKind::Alarm, m.encode_to_vec())
        }),
    ];
    // Fields that nobody knows: a group in others, up to more than prost reads.
    let unknown = prop_oneof![5 => Just(0), 1 => 1..200_usize];
    (request, unknown).prop_map(|((kind, mut message), groups)| {
        message.extend(std::iter::repeat_n(15 << 3 | 3, groups));
        message.extend(std::iter::repeat_n(15 << 3 | 4, groups));
        (kind, message.into())
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn what_is_accepted_is_applied_and_replayed_at_every_start(
        requests in prop::collection::vec(request(), 1..25),
    ) {
        let fs = SimFs::new();
        let mut member = open(&fs, &settings());
        for (kind, message) in &requests {
            if let Some(request) = decoded(*kind, message) {
                propose(&mut member, &*request);
            }
        }
        let held = look(&member);
        // Nothing was committed to the database, so each start applies the whole log.
        for _ in 0..2 {
            drop(member);
            member = open(&fs, &settings());
            prop_assert_eq!(&look(&member), &held);
        }
    }
}
