//! Applies one entry at a time, and reports its outcome.
//!
//! The state machine follows etcd's newest patch releases. Where an older one would have accepted a rejected request,
//! or the base is imprecise, a step has a [`Doubt`] that only a database can resolve.
use bytes::Bytes;
use varve_machine::CompatVersion;
use varve_machine::apply::access::{Access, identity};
use varve_machine::apply::entry::{Asked, Request, v3_in};
use varve_machine::apply::txn::check_put;
use varve_machine::apply::txn::{Level, Op};
use varve_machine::apply::v2::request_in;
use varve_machine::apply::{Applied, Applier, OpApplied, conf_change};
use varve_mvcc::store::Store;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{AlarmType, InternalRaftRequest, RangeRequest};
use varve_proto::raftpb::{Entry, EntryType};
use varve_proto::rpc::{RpcError, Status as RpcStatus};
use varve_raftnode::Fatal;
use varve_v2store::Action;

use super::error::Error;
use super::offline::{applier_without_log, apply_entry, finish_compaction};
use super::outcome::{Change, Outcome, Status};
use super::request::{At, as_txn, strip_put_options, strip_ranges};
use super::stored::Stored;

/// The revisions that a machine without history keeps.
const KEPT_REVISIONS: i64 = 4096;
/// A revision that every store reports as compacted.
const COMPACTED: i64 = i64::MIN;

const RELEASES_DIFFER: &str = "etcd's patch releases decide it differently";
const BASE_IS_AHEAD: &str = "an etcd 3.4 database may already contain its effect";

/// The checks that etcd before 3.7 skips. Each variant also skips those of the previous ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rules {
    #[default]
    Newest,
    /// A transaction's ranges on members that did not receive it, and up to 3.5, all permissions during an alarm.
    UncheckedRanges,
    /// The permissions for `lease` and `prev_kv` in a transaction's puts.
    UncheckedPutOptions,
    /// All permissions in nested transactions.
    UncheckedNesting,
}

const OLDER_RULES: [Rules; 3] = [
    Rules::UncheckedRanges,
    Rules::UncheckedPutOptions,
    Rules::UncheckedNesting,
];

/// Why the state may differ from the member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// The member may have applied this rejected entry.
    Rules,
    /// The base may contain effects of entries after its index, which changed the outcome of earlier ones.
    Base,
    /// `--force-new-cluster` dropped entries here.
    Forced,
}

#[derive(Default)]
pub(super) struct Step {
    pub(super) outcome: Outcome,
    pub(super) doubt: Option<Doubt>,
    pub(super) v2_change: Option<Change>,
}

/// See [`Stored::may_be_ahead_of_index`].
#[derive(Default)]
struct Lag {
    writes: u64,
    /// The leases of the first write, which would have failed if they were granted later.
    leases: Vec<i64>,
    has_seen_alarm: bool,
}

pub(super) struct Machine {
    pub(super) applier: Applier,
    pub(super) rules: Rules,
    /// The newest older rules that would have changed the state.
    pub(super) older_rules: Option<Rules>,
    member_id: u64,
    /// Without history, the store is compacted on its own schedule, which bounds its key index.
    keeps_history: bool,
    /// The member's compaction revision.
    pub(super) compacted: i64,
    /// Whether clients have written v2 keys.
    pub(super) has_v2_writes: bool,
    knows_v2: bool,
    knows_members: bool,
    had_two_alarms: bool,
    lag: Option<Lag>,
}

impl Machine {
    /// The machine changes `base`.
    pub(super) fn open(
        base: &Stored,
        member_id: u64,
        rules: Rules,
        keeps_history: bool,
    ) -> Result<Self, Error> {
        let applier = applier_without_log(base.backend.clone(), None, base.index)?;
        Ok(Self {
            rules,
            older_rules: None,
            member_id,
            keeps_history,
            compacted: base.compacted,
            has_v2_writes: false,
            knows_v2: base.index == 0,
            knows_members: base.index == 0 || applier.rows_are_authoritative,
            had_two_alarms: false,
            lag: base.may_be_ahead_of_index().then(Lag::default),
            applier,
        })
    }

    pub(super) fn store(&self) -> &Store {
        &self.applier.parts.store
    }

    /// Whether the WAL's member is the cluster's only one, so that it commits every entry that it has logged.
    pub(super) fn is_alone(&self) -> bool {
        let cluster = self.applier.parts.cluster.read();
        cluster.members().map(|it| it.id).eq([self.member_id])
    }

    pub(super) fn step(&mut self, entry: &Entry) -> Result<Step, Error> {
        let stepped = match v3_in(entry) {
            Some(asked) => self.v3(entry, &asked),
            None => self.other(entry),
        };
        let index = entry.index;
        let mut step = stepped.map_err(|error| match self.store().failure() {
            Some(failure) => failure.into(),
            None => Error::Entry { index, error },
        })?;
        step.outcome.index = index;
        Ok(step)
    }

    /// Runs compactions. The revision before the last step is unreadable afterwards.
    pub(super) fn settle(&self) -> Result<(), Error> {
        let store = self.store();
        if !self.keeps_history && store.revision() - store.compact_revision() > KEPT_REVISIONS {
            let mut write = store.write();
            write.compact(write.revision())?;
            write.end();
        }
        Ok(finish_compaction(store)?)
    }

    /// Runs `apply`, and returns the response for the client of request `id`.
    fn respond(
        &mut self,
        id: u64,
        apply: impl FnOnce(&mut Applier) -> Result<(), Fatal>,
    ) -> Result<Result<Applied, RpcStatus>, Fatal> {
        let mut response = self.applier.parts.waiters.register(id);
        apply(&mut self.applier)?;
        self.applier.parts.waiters.forget(id);
        Ok(response.try_recv().unwrap_or(Ok(Applied::Empty)))
    }

    /// Applies an empty entry, a conf change or a v2 request.
    fn other(&mut self, entry: &Entry) -> Result<Step, Fatal> {
        let v2 = request_in(entry);
        let is_change = entry.r#type() == EntryType::EntryConfChange;
        let change = is_change.then(|| conf_change::decode(entry)).transpose()?;
        if let Some(change) = &change {
            // etcd does not log its limit for learners.
            self.knows_members &= !conf_change::adds_learner(change)
                || conf_change::limit(change).is_some()
                || conf_change::learner_count(&self.applier.parts.cluster.read()) == 0;
        }
        let id = v2.as_ref().map(|v2| v2.id).or(change.map(|it| it.id));
        let v2_index = self.applier.parts.v2.read().index();
        let response = self.respond(id.unwrap_or(0), |applier| apply_entry(applier, entry))?;
        let is_write = v2.is_some_and(|v2| v2.method != "QGET" && v2.method != "SYNC");
        self.has_v2_writes |= is_write && matches!(response, Ok(Applied::V2(_)));
        let mut step = Step::default();
        step.outcome = match response {
            Ok(Applied::V2(_)) if !self.knows_v2 => {
                step.outcome = Outcome::unknown("the base has no v2 keys");
                return Ok(step);
            }
            _ if is_change && !self.knows_members => {
                Outcome::unknown("the member list or the limit for learners is uncertain")
            }
            Ok(Applied::V2(Err(error))) => Outcome::rejected(Some(&error.to_string())),
            Ok(Applied::V2(Ok(Some(event)))) if is_write => {
                step.v2_change = Some(Change {
                    key: Bytes::copy_from_slice(event.node.key.as_bytes()),
                    is_delete: matches!(event.action, Action::Delete | Action::CompareAndDelete),
                    is_v2: true,
                    ..Change::default()
                });
                Outcome::new(Status::Applied)
            }
            // A SYNC does not report the keys that it expires.
            Ok(Applied::V2(_)) if self.applier.parts.v2.read().index() > v2_index => {
                step.outcome = Outcome::new(Status::Applied);
                return Ok(step);
            }
            Ok(_) => Outcome::new(Status::Applied),
            Err(error) => Outcome::rejected(Some(error.message())),
        };
        step.outcome.revision = Some(self.store().revision());
        Ok(step)
    }

    fn v3(&mut self, entry: &Entry, asked: &Asked) -> Result<Step, Fatal> {
        let before = self.store().revision();
        let mut response = self.run(entry, asked.clone())?;
        let (mut doubt, mut unknown) = (None, None);
        if let Err(error) = response.as_ref().map_err(Clone::clone) {
            let relaxed = |rules| Some((rules, self.relax(asked, &error, rules)?));
            if let Some(accepted) = self.relax(asked, &error, self.rules) {
                response = self.run(entry, accepted)?;
            } else if let Some((rules, accepted)) = OLDER_RULES.into_iter().find_map(relaxed) {
                if self.would_change(&accepted)? {
                    doubt = Some(Doubt::Rules);
                    self.older_rules = Some(self.older_rules.map_or(rules, |it| it.min(rules)));
                } else {
                    unknown = Some(RELEASES_DIFFER);
                }
            } else if self.is_disputed(&asked.request, &error) {
                (doubt, unknown) = (Some(Doubt::Rules), Some(RELEASES_DIFFER));
            }
        }
        let revision = self.store().revision();
        if let Some(lag) = &mut self.lag {
            if lag.contradicts(&asked.request, &response, revision > before) {
                doubt = Some(Doubt::Base);
            }
            unknown = unknown.or((lag.writes == 0).then_some(BASE_IS_AHEAD));
        }
        self.had_two_alarms |=
            self.is_active(AlarmType::Nospace) && self.is_active(AlarmType::Corrupt);
        let mut outcome = match (unknown, response) {
            (Some(reason), _) => Outcome::unknown(reason),
            (_, Err(error)) => Outcome::rejected(Some(error.message())),
            (_, Ok(Applied::Txn(txn))) => {
                let nested = txn.responses.iter().filter_map(|op| match op {
                    OpApplied::Txn { succeeded, .. } => Some(*succeeded),
                    _ => None,
                });
                Outcome::applied([txn.succeeded].into_iter().chain(nested).collect())
            }
            (_, Ok(_)) => Outcome::new(Status::Applied),
        };
        outcome.revision = Some(revision);
        Ok(Step {
            outcome,
            doubt,
            v2_change: None,
        })
    }

    /// Applies a request that has the same effect and error, but needs no history and returns no values.
    fn run(
        &mut self,
        entry: &Entry,
        mut asked: Asked,
    ) -> Result<Result<Applied, RpcStatus>, Fatal> {
        let (current, mut compacted) = (self.store().revision(), self.compacted);
        match &mut asked.request {
            Request::Put(_) => {}
            Request::Txn(txn) => {
                for op in txn.all_operations_mut() {
                    if let Op::Range(range) = op {
                        range.count_only = true;
                        range.revision = match range.revision {
                            future if future > current => future,
                            old if old != 0 && old < compacted => COMPACTED,
                            _ => 0,
                        };
                    }
                }
            }
            Request::Other(other) => {
                if let Some(login) = &mut other.authenticate {
                    // Tokens would accumulate, because nothing expires them.
                    login.simple_token.clear();
                }
                if let Some(compaction) = &mut other.compaction {
                    if compaction.revision <= compacted {
                        compaction.revision = COMPACTED;
                    } else if compaction.revision <= current {
                        compacted = compaction.revision;
                        if !self.keeps_history {
                            // A CORRUPT alarm rejects this as well.
                            **other = InternalRaftRequest {
                                range: Some(RangeRequest::default()),
                                ..InternalRaftRequest::default()
                            };
                        }
                    }
                }
            }
        }
        let id = asked.header.id;
        let response = self.respond(id, |applier| applier.apply_request(entry, asked))?;
        if response.is_ok() {
            self.compacted = compacted;
        }
        Ok(response)
    }

    fn is_active(&self, alarm: AlarmType) -> bool {
        self.applier.parts.alarms.is_active(alarm)
    }

    fn is_at_most(&self, release: CompatVersion) -> bool {
        self.applier.cluster_release() <= Some(release)
    }

    /// If `rules` skip the check that failed with `error`, returns an equivalent request that passes it.
    fn relax(&self, asked: &Asked, error: &RpcStatus, rules: Rules) -> Option<Asked> {
        use RpcError::{AuthOldRevision, PermissionDenied, UserEmpty, UserNotFound};
        if rules == Rules::Newest || !self.is_at_most(CompatVersion::V36) {
            return None;
        }
        let is_denied = is_any(error, &[PermissionDenied, UserEmpty, AuthOldRevision]);
        let skips_auth = self.is_at_most(CompatVersion::V35)
            && (self.is_active(AlarmType::Nospace) || self.is_active(AlarmType::Corrupt));
        let mut relaxed = asked.clone();
        let parts = &self.applier.parts;
        if let Request::Txn(txn) = &mut relaxed.request {
            // A request's ID starts with the last 16 bits of the receiving member's.
            let is_receiver = asked.header.id >> 48 == self.member_id & 0xffff;
            let lost_ranges = !is_receiver && strip_ranges(txn);
            let has_bad_range = is_any(error, &[RpcError::Compacted, RpcError::FutureRev]);
            let mut checked = txn.clone();
            if rules >= Rules::UncheckedPutOptions {
                strip_put_options(&mut checked, true);
            }
            if rules >= Rules::UncheckedNesting {
                checked.nested_mut().fill(Level::default());
            }
            let who = identity(asked.header.clone());
            let access = Access::new(&parts.auth, parts.store.lessor(), &who);
            if !(is_denied || has_bad_range && lost_ranges)
                || !skips_auth && access.txn(&checked).is_err()
            {
                return None;
            }
        } else if !skips_auth || !(is_denied || is_any(error, &[UserNotFound])) {
            return None;
        }
        let root = parts.auth.own_identity();
        (relaxed.header.username, relaxed.header.auth_revision) = (root.user, root.revision);
        Some(relaxed)
    }

    /// Whether a permitted request may change the state.
    fn would_change(&self, asked: &Asked) -> Result<bool, Error> {
        let Some(txn) = as_txn(&asked.request) else {
            return Ok(true);
        };
        let (view, lessor) = (&self.store().read(), self.store().lessor());
        let revision = view.revision();
        let chosen = At { view, revision }.choose(&txn)?;
        let fails = |op: &Op| match op {
            Op::Put(put) => check_put(view, put, lessor).is_err(),
            Op::Range(range) => {
                range.revision != 0 && !(self.compacted..=revision).contains(&range.revision)
            }
            _ => false,
        };
        Ok(chosen.writes && !chosen.operations.iter().any(fails))
    }

    /// Whether some releases of etcd 3.4 or 3.5 accept a request in a way that the state machine cannot reproduce.
    fn is_disputed(&self, request: &Request, error: &RpcStatus) -> bool {
        let is_alarm = is_any(error, &[RpcError::NoSpace, RpcError::Corrupt]);
        self.is_at_most(CompatVersion::V35)
            && match request {
                _ if is_alarm && self.had_two_alarms => true,
                Request::Put(_) => false,
                Request::Txn(txn) => {
                    is_any(error, &[RpcError::NoSpace])
                        && !txn.operations().any(|op| matches!(op, Op::Put(_)))
                }
                Request::Other(other) => {
                    is_any(error, &[RpcError::NoPasswordUser])
                        || other.auth_role_grant_permission.is_some()
                            && is_any(error, &[RpcError::InvalidAuthMgmt])
                }
            }
    }
}

impl Lag {
    /// Whether the base already had the effect of this request, on which an earlier write depended.
    fn contradicts(
        &mut self,
        request: &Request,
        response: &Result<Applied, RpcStatus>,
        has_written: bool,
    ) -> bool {
        if has_written {
            self.writes += 1;
            self.leases.clear();
            if let Some(txn) = as_txn(request).filter(|_| self.writes == 1) {
                self.leases
                    .extend(txn.all_operations().filter_map(|op| match op {
                        Op::Put(put) => Some(put.lease),
                        _ => None,
                    }));
            }
        }
        let Request::Other(other) = request else {
            return false;
        };
        match (
            &other.lease_grant,
            other.alarm.map(|it| it.action()),
            response,
        ) {
            (Some(grant), _, Err(error)) => {
                self.leases.contains(&grant.id) && is_any(error, &[RpcError::LeaseExist])
            }
            (_, Some(AlarmAction::Activate), _) => {
                self.has_seen_alarm = true;
                false
            }
            (_, Some(AlarmAction::Deactivate), Ok(Applied::Alarm { alarms, .. })) => {
                alarms.is_empty() && self.writes > 0 && !self.has_seen_alarm
            }
            _ => false,
        }
    }
}

fn is_any(status: &RpcStatus, errors: &[RpcError]) -> bool {
    errors.iter().any(|error| status.message() == error.text())
}
