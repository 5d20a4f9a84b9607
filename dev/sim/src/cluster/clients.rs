//! Clients: what they ask, what they are told, and the record of both.

use std::collections::BTreeMap;

use bytes::Bytes;
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use varve_server::stepped::{Call as Future, Request};
use varve_v2store::Text;

use super::ledger::VALUE;
use super::plan::{Op, V2Write};
use super::v2;
use crate::history::lease::{Look, Renewal};
use crate::history::{Call, LeaseRun, Operation, Outcome, Seen, Span, Stored, Write};

/// What keys of clients begin with; those that hang on leases begin with another letter, so that nothing
/// but the end of the lease removes them.
const PREFIX: &str = "k";

/// How many transactions stand in each other where a client asks for one; etcd takes up to 128.
const DEPTHS: [usize; 7] = [0, 0, 1, 0, 3, 49, 126];

/// What is waited for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    /// Something that histories hold.
    Operation(Call),
    /// A compaction.
    Compact,
    /// A lease, by its place in the list.
    Grant(usize),
    /// Its renewal.
    KeepAlive(usize),
    /// Its end.
    Revoke,
    /// A member in this slot.
    Join(u64),
    /// A learner at the address of this number that is never started and, once it is there, its removal at the second member.
    Visit(u64, u64),
    /// The removal of such a learner.
    Farewell(u64),
    /// A change of users, roles and permissions, by the user of this number.
    Account(u64),
    /// A write through the v2 API.
    V2(V2Write),
    /// An invalid request.
    Malformed,
    /// Something else an operator wants.
    Other,
}

/// A request under way.
pub(super) struct Pending {
    /// At whom.
    pub(super) slot: u64,
    pub(super) history: usize,
    pub(super) asked: Asked,
    pub(super) invoked: u64,
    /// Who led then, behind the term.
    pub(super) reign: Option<(u64, u64)>,
    /// Who asks.
    pub(super) user: &'static str,
    /// What was applied by then, as far as an answer has to know of it.
    pub(super) since: u64,
    pub(super) call: Future,
}

/// A lease that somebody took, or tried to.
#[derive(Clone, Debug)]
pub(super) struct Lease {
    pub(super) run: LeaseRun,
    pub(super) key: Bytes,
    /// The history that granted it. Its life in others is not checked.
    history: usize,
    /// When the key was known to hang on it.
    attached: Option<u64>,
}

/// All clients.
#[derive(Default)]
pub(super) struct Clients {
    pub(super) pending: BTreeMap<u64, Pending>,
    next: u64,
    pub(super) leases: Vec<Lease>,
    /// The revision at which keys were last seen to be changed.
    seen: BTreeMap<Bytes, i64>,
    /// The index of the last change of keys of the v2 API.
    pub(super) seen_v2: BTreeMap<Text, u64>,
    revision: i64,
    values: u64,
}

impl Clients {
    /// A number for the next request.
    pub(super) fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn value(&mut self) -> Bytes {
        self.values += 1;
        // Of many lengths, so that pages of the database split in many ways.
        let fill = usize::try_from(self.values * 37 % 90).unwrap_or(0);
        Bytes::from(format!("{VALUE}={}{}", self.values, ".".repeat(fill)))
    }

    /// What an operation of a plan asks for now; `None` where it cannot be done.
    pub(super) fn ask(&mut self, op: &Op, now: u64) -> Option<(Asked, Request)> {
        let call = match *op {
            Op::Put { key } => {
                let (key, value) = (name(key), self.value());
                Call::Write(Write::Put {
                    key,
                    value,
                    lease: 0,
                })
            }
            Op::Delete { key, all } => Call::Write(Write::Delete(if all {
                Span::Prefix(Bytes::from_static(PREFIX.as_bytes()))
            } else {
                Span::Key(name(key))
            })),
            Op::Read {
                key,
                all,
                serializable,
                back,
            } => Call::Range {
                span: if all {
                    Span::Prefix(Bytes::new())
                } else {
                    Span::Key(name(key))
                },
                serializable,
                at: if back == 0 {
                    0
                } else {
                    (self.revision - back).max(0)
                },
            },
            Op::Swap { key, wrong } => {
                let key = name(key);
                let revision = self.expected(&key) + i64::from(wrong) * 1_000_000;
                let put = self.put(&key);
                Call::Txn {
                    compare: vec![(key, revision)],
                    then: vec![put],
                }
            }
            Op::Several { keys } => {
                let [first, second, third] = keys.map(name);
                let compare = vec![(first.clone(), self.expected(&first))];
                let then = vec![
                    self.put(&first),
                    self.put(&second),
                    Write::Delete(Span::Key(third)),
                ];
                Call::Txn { compare, then }
            }
            Op::Compact { keep } => {
                let revision = self.revision - keep;
                return (revision > 0).then_some((
                    Asked::Compact,
                    Request::Compact(CompactionRequest {
                        revision,
                        physical: false,
                    }),
                ));
            }
            Op::Grant { ttl } => return Some(self.grant(ttl)),
            Op::KeepAlive { lease } => {
                let number = self.pick(lease)?;
                let id = self.leases[number].run.id;
                return Some((Asked::KeepAlive(number), Request::LeaseKeepAlive(id)));
            }
            Op::Revoke { lease } => {
                let number = self.pick(lease)?;
                let run = &mut self.leases[number].run;
                run.revoked.get_or_insert(now);
                let id = run.id;
                return Some((
                    Asked::Revoke,
                    Request::LeaseRevoke(LeaseRevokeRequest { id }),
                ));
            }
            Op::V2 { write, key, ttl } => {
                let (path, value) = (v2::path(write, key), self.value());
                let seen = self.seen_v2.get(&path).copied().unwrap_or(0);
                let request = v2::request(write, path, &value, ttl, now, seen);
                return Some((Asked::V2(write), Request::V2(request)));
            }
        };
        let request = match request(&call) {
            Request::Txn(txn) => Request::Txn(nested(txn, self.depth())),
            other => other,
        };
        Some((Asked::Operation(call), request))
    }

    /// How deep the next transaction is nested.
    fn depth(&self) -> usize {
        let at = usize::try_from(self.values).unwrap_or(0);
        DEPTHS[at % DEPTHS.len()]
    }

    fn put(&mut self, key: &Bytes) -> Write {
        Write::Put {
            key: key.clone(),
            value: self.value(),
            lease: 0,
        }
    }

    fn expected(&self, key: &Bytes) -> i64 {
        self.seen.get(key).copied().unwrap_or(0)
    }

    fn grant(&mut self, ttl: i64) -> (Asked, Request) {
        let number = self.leases.len();
        let id = 1000 + i64::try_from(number).unwrap_or(0);
        self.leases.push(Lease {
            run: LeaseRun {
                id,
                ttl: 0,
                renewals: Vec::new(),
                revoked: None,
                looks: Vec::new(),
            },
            key: Bytes::from(format!("l{id}")),
            history: 0,
            attached: None,
        });
        (
            Asked::Grant(number),
            Request::LeaseGrant(LeaseGrantRequest { id, ttl }),
        )
    }

    /// One of the leases that were granted lately.
    fn pick(&self, draw: u64) -> Option<usize> {
        let granted: Vec<usize> = (0..self.leases.len())
            .filter(|number| self.leases[*number].run.ttl > 0)
            .collect();
        let recent = &granted[granted.len().saturating_sub(3)..];
        if recent.is_empty() {
            return None;
        }
        let at = usize::try_from(draw % recent.len() as u64).unwrap_or(0);
        Some(recent[at])
    }

    /// The put that hangs a lease's key on it.
    pub(super) fn attach(&mut self, number: usize) -> (Asked, Request) {
        let value = self.value();
        let lease = &self.leases[number];
        let call = Call::Write(Write::Put {
            key: lease.key.clone(),
            value,
            lease: lease.run.id,
        });
        let request = request(&call);
        (Asked::Operation(call), request)
    }

    /// A lease was granted for so many seconds, or renewed.
    pub(super) fn renewed(&mut self, number: usize, ttl: i64, pending: &Pending, now: u64) {
        let Lease { run, history, .. } = &mut self.leases[number];
        if run.ttl == 0 {
            (run.ttl, *history) = (ttl.cast_unsigned() * 1000, pending.history);
        }
        if *history != pending.history {
            return;
        }
        run.renewals.push(Renewal {
            invoked: pending.invoked,
            completed: now,
            acknowledged: true,
        });
    }

    /// Notes what came of an operation, and returns its record.
    pub(super) fn done(
        &mut self,
        call: Call,
        pending: &Pending,
        now: u64,
        outcome: Outcome,
    ) -> Operation {
        let invoked = pending.invoked;
        if let Outcome::Ok(answer) = &outcome {
            self.revision = self.revision.max(answer.revision);
            match &answer.seen {
                Seen::Put | Seen::Then(_) | Seen::Deleted(_) => {
                    for write in call.writes() {
                        match write {
                            Write::Put { key, .. } => self.note(key, answer.revision),
                            Write::Delete(span) => self.seen.retain(|key, _| !span.contains(key)),
                        }
                    }
                }
                Seen::Pairs(pairs) | Seen::Else(pairs) => {
                    for pair in pairs {
                        self.note(&pair.key.clone(), pair.mod_revision);
                    }
                }
            }
            self.look_for_leases(&call, pending, now, &answer.seen);
        }
        Operation {
            client: self.number(),
            call,
            invoked,
            completed: now,
            outcome,
        }
    }

    fn note(&mut self, key: &Bytes, revision: i64) {
        let seen = self.seen.entry(key.clone()).or_default();
        *seen = revision.max(*seen);
    }

    /// What a put or a linearizable read says of leases.
    fn look_for_leases(&mut self, call: &Call, pending: &Pending, now: u64, seen: &Seen) {
        let invoked = pending.invoked;
        let leases = self
            .leases
            .iter_mut()
            .filter(|lease| lease.history == pending.history);
        match call {
            Call::Write(Write::Put { key, lease, .. }) if *lease != 0 => {
                for lease in leases.filter(|l| l.key == key) {
                    lease.attached.get_or_insert(now);
                }
            }
            Call::Range {
                span,
                serializable: false,
                at: 0,
            } => {
                let Seen::Pairs(pairs) = seen else { return };
                for lease in leases.filter(|l| span.contains(&l.key)) {
                    let alive = pairs.iter().any(|pair| pair.key == lease.key);
                    if alive || lease.attached.is_some_and(|at| at < invoked) {
                        lease.run.looks.push(Look {
                            invoked,
                            completed: now,
                            alive,
                        });
                    }
                }
            }
            _ => {}
        }
    }
}

/// The key of this number.
pub(super) fn name(key: u64) -> Bytes {
    Bytes::from(format!("{PREFIX}{key}"))
}

/// First key and end of a span, as requests have them.
pub(super) fn range_of(span: &Span) -> (Bytes, Bytes) {
    match span {
        Span::Key(key) => (key.clone(), Bytes::new()),
        Span::Prefix(prefix) => match prefix.split_last() {
            None => (Bytes::from_static(b"\0"), Bytes::from_static(b"\0")),
            Some((last, head)) => {
                let end = [head, &[last.saturating_add(1)]].concat();
                (prefix.clone(), Bytes::from(end))
            }
        },
    }
}

fn put_request(write: &Write) -> Option<PutRequest> {
    match write {
        Write::Put { key, value, lease } => Some(PutRequest {
            key: key.clone(),
            value: value.clone(),
            lease: *lease,
            ..PutRequest::default()
        }),
        Write::Delete(_) => None,
    }
}

fn delete_request(span: &Span) -> DeleteRangeRequest {
    let (key, range_end) = range_of(span);
    DeleteRangeRequest {
        key,
        range_end,
        ..DeleteRangeRequest::default()
    }
}

fn op_of(write: &Write) -> RequestOp {
    let request = match write {
        Write::Delete(span) => request_op::Request::RequestDeleteRange(delete_request(span)),
        put @ Write::Put { .. } => {
            request_op::Request::RequestPut(put_request(put).unwrap_or_default())
        }
    };
    RequestOp {
        request: Some(request),
    }
}

/// The same transaction with all but its first operations in so many others, one in the other. What they
/// compare was compared before, so the same branch runs.
fn nested(txn: TxnRequest, depth: usize) -> TxnRequest {
    let wrap = |mut ops: Vec<RequestOp>| {
        let mut inner = ops.split_off(ops.len().min(1));
        for _ in 0..depth {
            let txn = TxnRequest {
                success: inner,
                ..TxnRequest::default()
            };
            inner = vec![RequestOp {
                request: Some(request_op::Request::RequestTxn(txn)),
            }];
        }
        ops.append(&mut inner);
        ops
    };
    TxnRequest {
        compare: txn.compare,
        success: wrap(txn.success),
        failure: wrap(txn.failure),
    }
}

/// A call as a request.
fn request(call: &Call) -> Request {
    match call {
        Call::Write(Write::Delete(span)) => Request::DeleteRange(delete_request(span)),
        Call::Write(put) => Request::Put(put_request(put).unwrap_or_default()),
        Call::Range {
            span,
            serializable,
            at,
        } => {
            let (key, range_end) = range_of(span);
            Request::Range(RangeRequest {
                key,
                range_end,
                serializable: *serializable,
                revision: *at,
                ..RangeRequest::default()
            })
        }
        Call::Txn { compare, then } => {
            let comparisons = compare.iter().map(|(key, revision)| Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(*revision)),
                ..Compare::default()
            });
            let reads = compare.iter().map(|(key, _)| RequestOp {
                request: Some(request_op::Request::RequestRange(RangeRequest {
                    key: key.clone(),
                    ..RangeRequest::default()
                })),
            });
            Request::Txn(TxnRequest {
                compare: comparisons.collect(),
                success: then.iter().map(op_of).collect(),
                failure: reads.collect(),
            })
        }
    }
}

/// Pairs of a response.
pub(super) fn pairs(kvs: Vec<varve_proto::mvccpb::KeyValue>) -> Vec<Stored> {
    kvs.into_iter().map(super::ledger::stored).collect()
}
