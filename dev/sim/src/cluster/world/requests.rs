//! What clients ask members, and what they get.

use varve_proto::etcdserverpb::{TxnResponse, response_op};
use varve_proto::rpc::RpcError;
use varve_server::stepped::{Reply, Request, Response, poll};

use super::{Event, WATCH_INTERVAL, World};
use crate::check::{Checked, Property, Violation};
use crate::cluster::clients::{Asked, Pending, pairs};
use crate::cluster::plan::V2Write;
use crate::cluster::slot::{Standing, url};
use crate::cluster::{FaultBug, SLOTS, TICK, malformed};
use crate::history::{Answer, Call, Outcome, Seen};

/// After these errors, a write may still take effect.
const UNDECIDED: [RpcError; 4] = [
    RpcError::Stopped,
    RpcError::Timeout,
    RpcError::TimeoutDueToLeaderFail,
    RpcError::TimeoutDueToConnectionLost,
];

impl World<'_> {
    /// A client asks a member. One that is paused or does not serve accepts no connection.
    pub(super) fn call(&mut self, id: u64, asked: Asked, request: Request) -> Checked {
        self.stats.requests += 1;
        if self.wake(id)
            && let Some(member) = self.slot(id).serving()
        {
            if self.stats.requests.is_multiple_of(5)
                && let Some(call) = malformed::send(member, self.stats.requests, self.plan.bug)
            {
                let number = self.clients.number();
                self.track(number, id, Asked::Malformed, call, 20 * TICK);
            }
            self.ask(id, asked, request);
            self.settle(id)?;
        }
        Ok(())
    }

    /// Sends a request as root, and runs the world until it has a response or times out.
    pub(super) fn complete(
        &mut self,
        id: u64,
        request: Request,
    ) -> Result<Option<Reply>, Violation> {
        self.wake(id);
        let (start, Some(member)) = (self.slot(id).start, self.slot(id).serving()) else {
            return Ok(None);
        };
        // The call holds the member's files, so it has to end with the process.
        let call = member.call(request);
        let number = self.clients.number();
        let (sender, reply) = std::sync::mpsc::channel();
        let call = Box::pin(async move {
            let _gave_up = sender.send(call.await);
            Ok(Response::Done)
        });
        self.track(number, id, Asked::Other, call, 20 * TICK);
        self.settle(id)?;
        self.run_until(20 * TICK, |world| {
            reply
                .try_recv()
                .ok()
                .or_else(|| (world.slot(id).start != start).then(|| Err(RpcError::Stopped.into())))
        })
    }

    fn ask(&mut self, id: u64, asked: Asked, request: Request) {
        let number = self.clients.number();
        if let Some(member) = self.slot(id).serving() {
            let call = member.call_as(self.user_of(&asked, number), request);
            self.track(number, id, asked, call, self.plan.settings.patience);
        }
    }

    fn track(
        &mut self,
        number: u64,
        id: u64,
        asked: Asked,
        call: varve_server::stepped::Call,
        patience: u64,
    ) {
        let pending = Pending {
            slot: id,
            history: self.slot(id).history,
            invoked: self.now(),
            reign: self.reign(id),
            user: self.user_of(&asked, number),
            since: self.known_to(id, &asked),
            asked,
            call,
        };
        self.clients.pending.insert(number, pending);
        self.queue.after(patience, Event::GiveUp(number));
    }

    /// Goes on with the requests at a member, including those that follow from their responses.
    pub(super) fn answer_clients(&mut self, id: u64) -> Checked {
        loop {
            let mut at_member = self
                .clients
                .pending
                .iter_mut()
                .filter(|(_, pending)| pending.slot == id);
            let answered =
                at_member.find_map(|(number, pending)| Some((*number, poll(&mut pending.call)?)));
            let Some((number, reply)) = answered else {
                return Ok(());
            };
            if let Some(pending) = self.clients.pending.remove(&number) {
                self.check_permission(&pending, &reply)?;
                self.check_forgery(id, &reply)?;
                self.outcome(&pending, reply)?;
            }
        }
    }

    pub(super) fn give_up(&mut self, number: u64) -> Checked {
        if let Some(pending) = self.clients.pending.remove(&number) {
            self.stats.given_up += 1;
            // What was asked while there were faults may have met one.
            let asked_since = self.healing.is_some_and(|since| pending.invoked >= since);
            // An election takes longer than clients wait. One can still come of a message that strayed before.
            let is_stable = pending.reign.is_some() && self.reign(pending.slot) == pending.reign;
            // Nobody talks to a member that was removed, so it may not know.
            let is_due = is_stable && self.listed_id(pending.slot).is_some();
            // A leader that hands over takes nothing in meanwhile, and what comes with a database is answered by nobody.
            let received = self.slot(pending.slot).received;
            let is_due = is_due && pending.invoked >= self.handing_over.max(received);
            if asked_since
                && is_due
                && matches!(pending.asked, Asked::Farewell(_) | Asked::Malformed)
            {
                let what = format!("{:?} at {} got no response", pending.asked, pending.slot);
                return Err(Violation::new(Property::Progress, what));
            }
            self.abandon(&pending);
        }
        Ok(())
    }

    pub(super) fn abandon_requests(&mut self, is_lost: impl Fn(&Pending) -> bool) {
        let lost: Vec<_> = self
            .clients
            .pending
            .extract_if(.., |_, pending| is_lost(pending))
            .collect();
        for (_, pending) in lost {
            self.abandon(&pending);
        }
    }

    /// Nobody waits for a request any more. It may take effect, unless the member had no leader to send it to
    /// from its beginning on: then it must have vanished.
    fn abandon(&mut self, pending: &Pending) {
        let running = self.slot(pending.slot).running.as_ref();
        let only_waited = running.is_some_and(|r| r.led.is_none_or(|led| led < pending.invoked));
        if let Asked::Operation(call) = &pending.asked {
            self.stats.vanished += u64::from(only_waited);
            self.record(
                call,
                pending,
                if only_waited {
                    Outcome::Failed
                } else {
                    Outcome::Unknown
                },
            );
        }
    }

    fn record(&mut self, call: &Call, pending: &Pending, outcome: Outcome) {
        let operation = self
            .clients
            .done(call.clone(), pending, self.queue.now(), outcome);
        self.histories[pending.history].operations.push(operation);
    }

    /// Records an answer, and does what follows from it.
    fn outcome(&mut self, pending: &Pending, reply: Reply) -> Checked {
        let (now, id, asked) = (self.now(), pending.slot, &pending.asked);
        self.log(format_args!("{id} responds to {asked:?}: {reply:?}"));
        self.trace.note(&[7, now, id, u64::from(reply.is_ok())]);
        self.stats.answered += u64::from(reply.is_ok());
        match (asked, reply) {
            (Asked::Operation(call), reply) => {
                let outcome = outcome_of(call, reply)?;
                let is_ok = matches!(outcome, Outcome::Ok(_));
                let at_learner = self
                    .member(id)
                    .is_some_and(|member| member.node().published().is_serving_learner());
                self.stats.learner_operations += u64::from(at_learner && is_ok);
                self.late_acknowledged |=
                    self.healing.is_some() && is_ok && !call.writes().is_empty();
                self.record(call, pending, outcome);
            }
            (Asked::Malformed, reply) => {
                let mut timeouts = UNDECIDED.iter().filter(|e| **e != RpcError::Stopped);
                if !reply.is_err_and(|error| timeouts.all(|e| e.text() != error.message())) {
                    return Err(super::failure(id, "did not reject an invalid request"));
                }
            }
            (Asked::Compact, Ok(_)) => self.stats.compactions += 1,
            (&Asked::Grant(number), Ok(Response::LeaseGrant(granted))) => {
                self.stats.grants += 1;
                self.clients.renewed(number, granted.ttl, pending, now);
                let (asked, request) = self.clients.attach(number);
                self.ask(id, asked, request);
            }
            (&Asked::KeepAlive(number), Ok(Response::LeaseKeepAlive(renewed))) => {
                self.stats.renewals += 1;
                self.clients.renewed(number, renewed.ttl, pending, now);
            }
            (&Asked::Visit(address, next), Ok(_)) => {
                if let Some(visitor) = self
                    .members_of(id)
                    .iter()
                    .find(|member| member.url == url(address))
                    && self.wake(next)
                {
                    self.ask(next, Asked::Farewell(address), Request::Remove(visitor.id));
                }
            }
            // Another learner has the place.
            (Asked::Visit(..), Err(error)) if error == RpcError::TooManyLearners.into() => {
                self.visits += u64::from(self.healing.is_some());
            }
            (Asked::Farewell(_), Ok(_)) => {
                self.stats.visits += 1;
                self.visits += u64::from(self.healing.is_some());
            }
            (Asked::Account(_), Ok(_)) => self.stats.account_changes += 1,
            (Asked::V2(write), Ok(Response::V2 { key, value, index })) => {
                self.stats.v2_writes += 1;
                let is_gone = matches!(write, V2Write::Delete | V2Write::DeleteDir);
                if pending.history == 0 {
                    self.ledger(id)
                        .v2
                        .was_written(index, &key, (!is_gone).then_some(&value))?;
                }
                self.clients.seen_v2.insert(key, index);
            }
            (&Asked::Join(slot), Ok(_)) => self.arrive(slot),
            (&Asked::Join(slot), Err(error)) if error == RpcError::PeerUrlExist.into() => {
                self.arrive(slot);
            }
            _ => {}
        }
        Ok(())
    }

    /// A member that was added starts.
    pub(super) fn arrive(&mut self, id: u64) {
        if self.slot(id).standing == Standing::Empty {
            self.slot_mut(id).standing = Standing::Joining;
            self.stats.joins += 1;
            self.start_after(id, TICK);
        }
    }

    /// A watching client takes what has come, or turns to another member.
    pub(super) fn look_at_watch(&mut self, number: usize) -> Checked {
        self.queue.after(WATCH_INTERVAL, Event::Watch(number));
        let id = self.watches[number].slot;
        if self.slot(id).paused_until > self.now() {
            return Ok(());
        }
        if self.wake(id) {
            self.settle(id)?;
        }
        let requires_leader = self.plan.bug != Some(FaultBug::WatchOutlivesPartition);
        let (session, slot) = (&mut self.watches[number], &self.slots[super::at(id)]);
        match slot
            .serving()
            .map(|member| session.take(member, requires_leader))
            .transpose()?
            .flatten()
        {
            Some(0) if session.is_open() => return self.check_watch_lag(id),
            Some(_) => {}
            None => {
                self.stats.stale_watches += u64::from(
                    slot.member()
                        .is_some_and(varve_server::stepped::Member::is_stale),
                );
                session.leave();
                let mut others = (0..SLOTS).map(|step| (id + step) % SLOTS + 1);
                session.slot = others
                    .find(|id| self.slots[super::at(*id)].serving().is_some())
                    .unwrap_or(id);
            }
        }
        self.sites.last_watch_activity = self.now();
        Ok(())
    }
}

/// What an answer means for the history.
fn outcome_of(call: &Call, reply: Reply) -> Result<Outcome, Violation> {
    let response = match reply {
        Ok(response) => response,
        Err(status)
            if UNDECIDED
                .iter()
                .any(|error| error.text() == status.message()) =>
        {
            return Ok(Outcome::Unknown);
        }
        Err(_) => return Ok(Outcome::Failed),
    };
    let revision_of = |header: &Option<varve_proto::etcdserverpb::ResponseHeader>| {
        header.as_ref().map_or(0, |header| header.revision)
    };
    let (revision, seen) = match response {
        Response::Put(put) => (revision_of(&put.header), Seen::Put),
        Response::DeleteRange(delete) => (
            revision_of(&delete.header),
            Seen::Deleted(delete.deleted.cast_unsigned()),
        ),
        Response::Range(range) => (revision_of(&range.header), Seen::Pairs(pairs(range.kvs))),
        Response::Txn(txn) => (revision_of(&txn.header), seen_in(txn)),
        other => {
            let what = format!("unexpected response to {call}: {other:?}");
            return Err(Violation::new(Property::Atomicity, what));
        }
    };
    Ok(Outcome::Ok(Answer { revision, seen }))
}

fn seen_in(txn: TxnResponse) -> Seen {
    let succeeded = txn.succeeded;
    let (mut deleted, mut found) = (0, Vec::new());
    let mut responses = txn.responses;
    responses.reverse();
    // The next one is last; those of a nested transaction take its place.
    while let Some(op) = responses.pop() {
        match op.response {
            Some(response_op::Response::ResponseDeleteRange(delete)) => {
                deleted += delete.deleted.cast_unsigned();
            }
            Some(response_op::Response::ResponseRange(range)) => found.extend(pairs(range.kvs)),
            Some(response_op::Response::ResponseTxn(inner)) => {
                responses.extend(inner.responses.into_iter().rev());
            }
            _ => {}
        }
    }
    if succeeded {
        Seen::Then(deleted)
    } else {
        Seen::Else(found)
    }
}
