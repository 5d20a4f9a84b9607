//! What clients ask members, and what they get.

use varve_proto::etcdserverpb::{TxnResponse, response_op};
use varve_server::rpc::{RpcError, Status};
use varve_server::stepped::{self, Member, Reply, Request, Response, poll};

use super::rejoin::REPLACEMENT;
use super::{Event, WATCH_INTERVAL, World, at};
use crate::check::{Checked, Property, Violation};
use crate::cluster::clients::{Asked, Pending, pairs};
use crate::cluster::plan::V2Write;
use crate::cluster::slot::Standing;
use crate::cluster::{SLOTS, TICK, malformed};
use crate::history::{Answer, Call, Outcome, Seen};

impl World<'_> {
    /// A client asks a member.
    pub(super) fn call(&mut self, id: u64, asked: Asked, request: Request) -> Checked {
        let now = self.queue.now();
        self.stats.requests += 1;
        // A process that stands still, or is not there, does not answer: the client gives up.
        let start = self.slots[at(id)].start;
        let awake = self.slots[at(id)].paused_until <= now && self.wake(id, start);
        if !awake {
            return self.outcome(asked, now, Err(RpcError::NoLeader.into()), id);
        }
        if let Some(running) = &self.slots[at(id)].running {
            malformed::send(&running.member, self.stats.requests, self.plan.bug)?;
        }
        self.ask(id, asked, request);
        self.settle(id)
    }

    /// A member that runs gets a request.
    fn ask(&mut self, id: u64, asked: Asked, request: Request) {
        self.begin_call(id, asked, |member, user| member.call_as(user, request));
    }

    pub(super) fn begin_call(
        &mut self,
        id: u64,
        asked: Asked,
        begin: impl FnOnce(&Member, &str) -> stepped::Call,
    ) {
        let number = self.clients.number();
        let (user, since) = (self.user_of(&asked, number), self.known_to(id, &asked));
        let Some(running) = &self.slots[at(id)].running else {
            return;
        };
        let pending = Pending {
            slot: id,
            asked,
            invoked: self.queue.now(),
            reign: self.reign(),
            user,
            since,
            call: begin(&running.member, user),
        };
        self.clients.pending.insert(number, pending);
        let patience = self.plan.settings.patience;
        self.queue.after(patience, Event::GiveUp(number));
    }

    /// Goes on with the requests at a member.
    pub(super) fn answer_clients(&mut self, id: u64) -> Checked {
        let numbers: Vec<u64> = self
            .clients
            .pending
            .iter()
            .filter(|(_, pending)| pending.slot == id)
            .map(|(number, _)| *number)
            .collect();
        for number in numbers {
            let Some(pending) = self.clients.pending.get_mut(&number) else {
                continue;
            };
            if let Some(reply) = poll(&mut pending.call)
                && let Some(pending) = self.clients.pending.remove(&number)
            {
                self.check_permission(&pending, &reply)?;
                self.outcome(pending.asked, pending.invoked, reply, id)?;
            }
        }
        Ok(())
    }

    pub(super) fn give_up(&mut self, number: u64) -> Checked {
        if let Some(pending) = self.clients.pending.remove(&number) {
            self.stats.given_up += 1;
            // What was asked while there were faults may have met one.
            let asked_since = self.healing.is_some_and(|since| pending.invoked >= since);
            // An election takes longer than clients wait. One can still come of a message that strayed before.
            let leader = pending.reign.filter(|_| self.reign() == pending.reign);
            // Nobody talks to a member that was removed, so it may not know.
            let is_due = leader.is_some_and(|(_, leader)| {
                let mut members = self.members_of(leader);
                members.any(|(id, _)| id == pending.slot)
            });
            // A leader that hands over takes nothing in meanwhile, and what comes with a database is answered by nobody.
            let received = self.slots[at(pending.slot)].received;
            let is_due = is_due && pending.invoked >= self.handing_over.max(received);
            if asked_since && is_due && matches!(pending.asked, Asked::Farewell(_)) {
                let what = format!("{:?} at {} got no response", pending.asked, pending.slot);
                return Err(Violation::new(Property::Progress, what));
            }
            self.give_up_on(pending);
        }
        Ok(())
    }

    /// A member is gone, and with it what was asked of it.
    pub(super) fn lose_clients(&mut self, id: u64) {
        let lost: Vec<u64> = self
            .clients
            .pending
            .iter()
            .filter(|(_, pending)| pending.slot == id)
            .map(|(number, _)| *number)
            .collect();
        for number in lost {
            if let Some(pending) = self.clients.pending.remove(&number) {
                self.give_up_on(pending);
            }
        }
    }

    /// Nobody waits for a request any more. It may take effect, unless the member had no leader to send it to
    /// from its beginning on: then it must have vanished.
    fn give_up_on(&mut self, pending: Pending) {
        let Asked::Operation(call) = pending.asked else {
            return;
        };
        let running = self.slots[at(pending.slot)].running.as_ref();
        let only_waited = running.is_some_and(|r| r.led.is_none_or(|led| led < pending.invoked));
        let outcome = if only_waited {
            self.stats.vanished += 1;
            Outcome::Failed
        } else {
            Outcome::Unknown
        };
        let now = self.queue.now();
        self.clients.done(call, pending.invoked, now, outcome);
    }

    /// Records an answer, and does what follows from it.
    fn outcome(&mut self, asked: Asked, invoked: u64, reply: Reply, id: u64) -> Checked {
        let now = self.queue.now();
        if self.trace.is_recording() {
            self.trace
                .line(now, format_args!("{id} responds to {asked:?}: {reply:?}"));
        }
        self.trace.note(&[7, now, id, u64::from(reply.is_ok())]);
        self.stats.answered += u64::from(reply.is_ok());
        match (asked, reply) {
            (Asked::Operation(call), reply) => {
                let outcome = outcome_of(&call, reply)?;
                let running = self.slots[at(id)].running.as_ref();
                let at_learner =
                    running.is_some_and(|r| r.member.node().published().is_serving_learner());
                self.stats.learner_operations +=
                    u64::from(at_learner && matches!(outcome, Outcome::Ok(_)));
                let late = self.healing.is_some() && matches!(outcome, Outcome::Ok(_));
                self.late_acknowledged |= late && !call.writes().is_empty();
                self.clients.done(call, invoked, now, outcome);
                Ok(())
            }
            (Asked::Compact, Ok(_)) => {
                self.stats.compactions += 1;
                Ok(())
            }
            (Asked::Grant(number), Ok(Response::LeaseGrant(granted))) => {
                self.stats.grants += 1;
                self.clients.renewed(number, granted.ttl, invoked, now);
                let (asked, request) = self.clients.attach(number);
                // Asked later: this is the middle of a member's turn.
                self.ask(id, asked, request);
                Ok(())
            }
            (Asked::KeepAlive(number), Ok(Response::LeaseKeepAlive(renewed))) => {
                self.stats.renewals += 1;
                self.clients.renewed(number, renewed.ttl, invoked, now);
                Ok(())
            }
            (Asked::Visit(id, next), Ok(_)) => {
                let request = Request::Remove(id);
                self.ask(next, Asked::Farewell(id), request);
                Ok(())
            }
            // Another learner has the place.
            (Asked::Visit(..), Err(error)) if error == RpcError::TooManyLearners.into() => {
                self.visits += u64::from(self.healing.is_some());
                Ok(())
            }
            (Asked::Farewell(_), Ok(_)) => {
                self.stats.visits += 1;
                self.visits += u64::from(self.healing.is_some());
                Ok(())
            }
            (Asked::Account(_), Ok(_)) => {
                self.stats.account_changes += 1;
                Ok(())
            }
            (Asked::V2(write), Ok(Response::V2 { key, value, index })) => {
                self.stats.v2_writes += 1;
                let is_gone = matches!(write, V2Write::Delete | V2Write::DeleteDir);
                let left = (!is_gone).then_some(&value);
                self.ledger.lock().v2.was_written(index, &key, left)?;
                self.clients.seen_v2.insert(key, index);
                Ok(())
            }
            (Asked::Rejoin, Ok(_)) => self.arrive(REPLACEMENT, id),
            (Asked::Join(slot), reply) => {
                let known = |error: &Status| {
                    [RpcError::MemberExist, RpcError::PeerUrlExist]
                        .iter()
                        .any(|known| known.text() == error.message())
                };
                if reply.as_ref().map_or_else(known, |_| true) {
                    self.arrive(slot, id)?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// A member that was added, as another one knows, starts.
    pub(super) fn arrive(&mut self, id: u64, host: u64) -> Checked {
        let release = self.release_joining(host)?;
        let slot = &mut self.slots[at(id)];
        if slot.standing == Standing::Empty {
            slot.standing = Standing::Taken;
            slot.release = Some(release);
            self.stats.joins += 1;
            self.queue.after(TICK, Event::Start(id));
        }
        Ok(())
    }

    /// A watching client takes what has come, or turns to another member.
    pub(super) fn look_at_watch(&mut self, number: usize) -> Checked {
        if self.healing.is_some() {
            return Ok(());
        }
        self.queue.after(WATCH_INTERVAL, Event::Watch(number));
        let now = self.queue.now();
        let is_open = self.keeps_watch(self.watches[number].slot)?;
        let session = &mut self.watches[number];
        let slot = &self.slots[at(session.slot)];
        match &slot.running {
            // Nobody answers; the client waits.
            Some(_) if slot.paused_until > now => {}
            Some(running) if is_open => {
                self.stats.events_seen += session.take(&running.member)? as u64;
            }
            _ => {
                session.leave();
                let next = (0..SLOTS)
                    .map(|step| (session.slot + step) % SLOTS + 1)
                    .find(|id| self.slots[at(*id)].running.is_some());
                if let Some(next) = next {
                    session.slot = next;
                }
            }
        }
        Ok(())
    }
}

/// What an answer means for the history.
fn outcome_of(call: &Call, reply: Reply) -> Result<Outcome, Violation> {
    let response = match reply {
        Ok(response) => response,
        Err(status) if status.message() == RpcError::Stopped.text() => return Ok(Outcome::Unknown),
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
