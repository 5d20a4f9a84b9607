//! Applies consecutive requests in stages: decode and prefetch, apply in one transaction, then respond.
//!
//! Each entry keeps its own revision and its own result. The store delivers the watch events afterwards.
use std::time::Duration;

use tokio::time::Instant;
use varve_mvcc::store::{Store, WriteTxn};
use varve_proto::etcdserverpb::AlarmType;
use varve_proto::raftpb::Entry;
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::Fatal;

use super::access;
use super::dispatch::{after, name};
use super::entry::{self, Asked, Request};
use super::error::ApplyError;
use super::outcome::Applied;
use super::state::Applier;
use super::waiters::ApplyTrace;

/// The most entries that are decoded together.
const MAX_ENTRIES: usize = 64;
/// A reader may have to wait for an entry with this many operations.
const FEW_OPERATIONS: usize = 4;
/// A transaction ends after this long, because its first response waits for its last entry.
const MAX_DURATION: Duration = Duration::from_micros(250);

/// An open transaction, and the responses that must wait until it is published.
struct Group<'a> {
    write: WriteTxn<'a>,
    responses: Vec<Response>,
    began: Instant,
    /// The end of the last entry.
    now: Instant,
}

struct Response {
    id: u64,
    outcome: Result<Applied, Status>,
    trace: ApplyTrace,
    /// Whether it must also wait for the NOSPACE alarm.
    exceeds_quota: bool,
}

impl<'a> Group<'a> {
    fn begin(store: &'a Store, entries: usize) -> Self {
        // Backpressure counts as part of the first entry.
        let now = Instant::now();
        Self {
            write: store.write(),
            responses: Vec::with_capacity(entries),
            began: now,
            now,
        }
    }
}

impl Applier {
    /// Applies the new puts and transactions at the start of `entries`, and returns their number.
    pub(super) fn apply_writes(&mut self, entries: &[Entry]) -> Result<usize, Fatal> {
        let decode = |entry| entry::as_usual(entry::normal_data(entry)?);
        let new = entries
            .iter()
            .take(MAX_ENTRIES)
            .take_while(|entry| self.is_new(entry.index));
        let requests: Vec<Asked> = new.map_while(decode).collect();
        let (store, count) = (self.parts.store.clone(), requests.len());
        let reads: Vec<_> = requests
            .iter()
            .filter_map(|asked| asked.request.first_read())
            .collect();
        store.prefetch(&reads);

        let is_long = |asked: &Asked| matches!(&asked.request, Request::Txn(txn) if txn.all_operations().nth(FEW_OPERATIONS).is_some());
        let are_short = !requests.iter().any(is_long);
        let mut rest = entries.iter().zip(requests);
        while rest.len() > 0 {
            self.catch_up_index();
            let is_single =
                self.parts.observer.wants_each_entry() || self.parts.seeded.puts_index_apart();
            let mut group = Group::begin(&store, rest.len());
            if are_short {
                group.write.expect_short_entries();
            }
            for (entry, asked) in rest.by_ref() {
                self.trail.reach(entry);
                self.add(&mut group, entry, asked)?;
                self.applied = self.applied.max(entry.index);
                if is_single
                    || group.now - group.began > MAX_DURATION
                    || group.write.has_blocked_reader()
                {
                    break;
                }
            }
            self.respond(group);
            self.parts.observer.reached(self.applied);
        }
        Ok(count)
    }

    /// Applies any other request, which may also change state outside the store.
    pub(super) fn apply_alone(&mut self, entry: &Entry, asked: Asked) -> Result<(), Fatal> {
        let store = self.parts.store.clone();
        let mut group = Group::begin(&store, 1);
        self.add(&mut group, entry, asked)?;
        self.respond(group);
        Ok(())
    }

    fn add(&mut self, group: &mut Group<'_>, entry: &Entry, asked: Asked) -> Result<(), Fatal> {
        let (Asked { header, request }, write) = (asked, &mut group.write);
        let (id, op, before) = (header.id, name(&request), write.revision());
        let has_client = || self.parts.waiters.contains(id);
        let mut exceeds_quota = false;
        let outcome = match self.execute(
            write,
            entry,
            &access::identity(header),
            request,
            &has_client,
        )? {
            Ok(applied) => Ok(applied),
            Err(ApplyError::Refused(refused)) => {
                exceeds_quota = refused == RpcError::NoSpace
                    && !self.parts.alarms.is_active(AlarmType::Nospace);
                Err(refused.into())
            }
            Err(ApplyError::Broken(error)) => return Err(error),
        };
        let revision = Some(after(write)).filter(|revision| *revision != before);
        self.end_entry(write, entry);
        let began = std::mem::replace(&mut group.now, Instant::now());
        let took = group.now - began;
        self.parts.observer.applied(op, outcome.is_ok(), took);
        let queued = self.batches.ran(began, took);
        let trace = ApplyTrace {
            queued,
            began,
            took,
            revision,
        };
        group.responses.push(Response {
            id,
            outcome,
            trace,
            exceeds_quota,
        });
        Ok(())
    }

    fn respond(&mut self, mut group: Group<'_>) {
        group.write.end();
        // Admission must see the time that publishing takes, which includes small deliveries.
        if let Some(last) = group.responses.last_mut() {
            last.trace.took += group.now.elapsed();
            self.batches.ran(last.trace.began, last.trace.took);
        }
        let waiters = &self.parts.waiters;
        for Response {
            id,
            outcome,
            trace,
            exceeds_quota,
        } in group.responses
        {
            if exceeds_quota {
                waiters.complete_after_alarm(id, outcome, Some(trace));
            } else {
                waiters.complete_traced(id, outcome, Some(trace));
            }
        }
    }
}
