//! Waits for the members to settle after a step, and checks what they serve and store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use memchr::memmem;
use serde_json::{Value, json};
use varve_testkit::try_wait_for;

use super::{REQUEST, SHORT_DEADLINE, World, require};
use crate::files;
use crate::finding::Symptom;
use crate::member::{Harms, Member, Program};
use crate::model::{HistoryId, Role};
use crate::plan::{File, Name};
use crate::record::{self, Writes};

// These waits only pace the plan. No check fails because one of them expires.
const WITH_QUORUM: Duration = Duration::from_secs(5);
const WITHOUT_QUORUM: Duration = Duration::from_millis(600);
pub(super) const PROBE: Duration = Duration::from_millis(800);

/// The first bytes of a zstd frame.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

impl World {
    /// Returns false once the member has exited or the deadline has passed.
    pub(super) fn await_service(&mut self, name: Name, deadline: Instant) -> Result<bool> {
        let result = try_wait_for(deadline.saturating_duration_since(Instant::now()), || {
            if let Err(error) = self.reap() {
                return Some(Err(error));
            }
            match self.endpoint(name) {
                Ok(endpoint) => endpoint.api.responds(PROBE).then_some(Ok(true)),
                Err(_) => Some(Ok(false)),
            }
        });
        result.unwrap_or(Ok(false))
    }

    /// Gives members time to serve or exit. Returns those that serve.
    pub(super) fn settle(&mut self, names: &[Name]) -> Result<Vec<Name>> {
        let (began, mut serving) = (Instant::now(), Vec::new());
        for &name in names {
            self.reap()?;
            let member = &self.members[&name];
            let (is_possible, Some(running)) = (self.can_serve(member), &member.running) else {
                continue;
            };
            let deadline = if !is_possible {
                running.since + WITHOUT_QUORUM
            } else if running.is_stalled {
                began
            } else {
                began + WITH_QUORUM
            };
            let serves = if is_possible {
                self.await_service(name, deadline)?
            } else {
                self.wait(deadline.saturating_duration_since(Instant::now()));
                false
            };
            if let Some(running) = &mut self.member(name).running {
                running.is_stalled = is_possible && !serves;
            }
            serving.extend(serves.then_some(name));
        }
        Ok(serving)
    }

    /// Returns the members of the cluster of `name`. Skips the step unless all are intact voters that serve.
    pub(super) fn healthy_cluster(&mut self, name: Name) -> Result<Vec<Name>> {
        let cluster = self.cluster_of(name)?;
        let is_intact = |other: &Name| {
            let member = &self.members[other];
            member.config.program == Program::Server
                && member.history() == self.members[&name].history()
                && member.contents.is_intact()
                && member.forcing.is_none()
                && !member.disk.has_fault()
                && self.is_voter(member)
        };
        require(
            cluster.iter().all(is_intact) && self.settle(&cluster)?.len() == cluster.len(),
            "the cluster does not consist of intact voters that serve",
        )?;
        Ok(cluster)
    }

    /// Returns the other members of a healthy cluster. Skips the step unless they are a quorum.
    pub(super) fn healthy_peers(&mut self, name: Name) -> Result<Vec<Name>> {
        let mut others = self.healthy_cluster(name)?;
        others.retain(|other| *other != name);
        require(others.len() > 1, "the cluster has fewer than three members")?;
        Ok(others)
    }

    /// Whether the member is a voter, and processes run at a quorum of its voters' addresses.
    pub(super) fn can_serve(&self, member: &Member) -> bool {
        let history = self.history(member.history());
        let is_up = |address: &_| {
            self.members
                .values()
                .any(|other| other.config.address == *address && other.is_awake())
        };
        history
            .voters()
            .any(|address| address == member.config.address)
            && history.voters().filter(is_up).count() >= history.quorum()
    }

    /// Runs the checks that follow every step. Returns the members that serve.
    pub(super) fn observe(&mut self) -> Result<Vec<Name>> {
        let mut serving = self.settle(&self.select(Member::is_awake))?;
        let mut served: BTreeMap<HistoryId, Writes> = BTreeMap::new();
        for name in serving.clone() {
            self.finish_forcing(name)?;
            let mut result = self.examine(name);
            // The read may have run into damage, which the member then repairs.
            if result.is_err() && !self.settle(&[name])?.is_empty() {
                result = self.examine(name);
            }
            match result {
                Ok(writes) => served
                    .entry(self.members[&name].history())
                    .or_default()
                    .extend(writes),
                Err(error) => {
                    self.log(format_args!("   failed to examine {name}: {error}"));
                    serving.retain(|other| *other != name);
                }
            }
        }
        self.observe_standbys(&serving)?;
        self.reap()?;
        serving.retain(|name| self.members[name].is_awake());
        self.check_copies(&served);
        // A requested transfer overrides priorities.
        if self.settings.priorities.is_empty()
            || !self.programs.server.flags.contains("leader-priority")
        {
            self.place_leaders(&serving);
        }
        self.log(format_args!("   serving: {serving:?}"));
        Ok(serving)
    }

    pub(super) fn examine(&mut self, name: Name) -> Result<Writes> {
        let endpoint = self.endpoint(name)?;
        let writes = self.clients.read(&endpoint, REQUEST)?;
        let (own_id, listed) = self.list_members(&endpoint)?;
        if self.members[&name].forcing.is_none() {
            let roles: Vec<_> = listed
                .iter()
                .map(|entry| (entry.address, entry.role))
                .collect();
            self.clients
                .model
                .lock()
                .check_members(endpoint.source, &roles);
        }
        // A full disk can reject the write while reads still work.
        if self.clients.write(&endpoint, PROBE).is_ok() && !self.has_failed() {
            self.clients.check_watch(&endpoint, SHORT_DEADLINE);
            // A soak deletes old keys.
            if !self.is_soak {
                drop(self.clients.ensure_long_lease(&endpoint, PROBE));
            }
        }
        self.clients.watch(&endpoint);

        let member = self.member(name);
        let is_voter = listed
            .iter()
            .any(|entry| entry.id == own_id && entry.role == Role::Voter);
        let contents = &mut member.contents;
        if is_voter {
            if contents.member_id != 0 && contents.member_id != own_id {
                // The member has rejoined, with all its files replaced.
                contents.harm = Harms::default();
            }
            contents.member_id = own_id;
        }
        if member.has_deleted_files {
            return Ok(writes);
        }
        contents.established = true;
        contents.checksummed = member.config.program == Program::Server && !contents.harm.auxiliary;
        if !member.disk.has_fault() {
            contents.record_read(writes.clone());
        }
        if let Some(running) = &mut member.running {
            running.served.clone_from(&writes);
        }
        Ok(writes)
    }

    /// Learns what a member has just before its clean stop, so that a history that continues from its files must keep it.
    pub(super) fn note_served(&mut self, name: Name) {
        // A lease counts as stored once a later write is.
        if let Ok(endpoint) = self.endpoint(name)
            && self.can_serve(&self.members[&name])
            && self.clients.write(&endpoint, PROBE).is_ok()
            && let Ok(writes) = self.clients.read(&endpoint, PROBE)
            && let Some(running) = &mut self.member(name).running
        {
            running.served = writes;
        }
    }

    /// Writes through any member of the same history that accepts the writes.
    pub(super) fn write_keys(&self, name: Name, count: usize) {
        let history = self.members[&name].history();
        let mut names = self.select(|member| member.history() == history && self.can_serve(member));
        names.sort_by_key(|other| *other != name);
        let mut remaining = count;
        for endpoint in names.iter().filter_map(|name| self.endpoint(*name).ok()) {
            while remaining > 0 && self.clients.write(&endpoint, REQUEST).is_ok() {
                remaining -= 1;
            }
        }
    }

    pub(super) fn status(&self, name: Name) -> Option<Value> {
        self.endpoint(name)
            .ok()?
            .api
            .call("maintenance/status", &json!({}), PROBE)
            .ok()
    }

    pub(super) fn is_leader(&self, name: Name) -> bool {
        self.status(name)
            .is_some_and(|status| status["leader"] == status["header"]["member_id"])
    }

    fn place_leaders(&self, serving: &[Name]) {
        let histories: BTreeSet<_> = serving
            .iter()
            .map(|name| self.members[name].history())
            .collect();
        let preferred = self.settings.members()[self.settings.leader % self.settings.size];
        for history in histories {
            let mut names = serving.to_vec();
            names.retain(|name| self.members[name].history() == history);
            names.sort_by_key(|name| *name < preferred);
            if let Some(leader) = names.iter().find(|name| self.is_leader(**name))
                && *leader != names[0]
            {
                self.move_leader(*leader, names[0]);
            }
        }
    }

    /// The writes that occur in undamaged files of each history.
    pub(super) fn intact_copies(&self) -> BTreeMap<HistoryId, Writes> {
        let mut copies: BTreeMap<_, Writes> = BTreeMap::new();
        for member in self.members.values() {
            let harm = member.contents.harm;
            for (kind, is_damaged) in [(File::Wal, harm.log), (File::Database, harm.database)] {
                for path in member.disk.files(kind).iter().filter(|_| !is_damaged) {
                    copies
                        .entry(member.history())
                        .or_default()
                        .extend(record::writes_in(&files::read(path)));
                }
            }
        }
        copies
    }

    /// Check 3. A copy in a quarantine directory counts, and so does one that is served.
    fn check_copies(&mut self, served: &BTreeMap<HistoryId, Writes>) {
        let now = self.intact_copies();
        let mut before = self.copies.replace(now.clone()).unwrap_or_default();
        let mut remaining: Writes = now
            .values()
            .chain(served.values())
            .flatten()
            .copied()
            .collect();
        let mut deleted = None;
        // A search can miss a file that is being renamed.
        for _ in 0..3 {
            deleted = self
                .clients
                .model
                .lock()
                .deleted_copies(&before, &remaining);
            if deleted.is_none() || self.members.values().any(|member| member.disk.is_hidden()) {
                return;
            }
            for path in self
                .members
                .values()
                .flat_map(|member| files::list(&member.disk.root))
            {
                let bytes = files::read(&path);
                remaining.extend(record::writes_in(&bytes));
                // A compressed block can hide a value, so the check waits until a member of the history serves.
                if self.settings.lsm && memmem::find(&bytes, &ZSTD_MAGIC).is_some() {
                    let copies = self.copies.get_or_insert_default();
                    for (id, writes) in before.extract_if(.., |id, _| !served.contains_key(id)) {
                        copies.entry(id).or_default().extend(writes);
                    }
                }
            }
        }
        if let Some((history, writes)) = deleted {
            let first = writes.first().copied().map_or_default(record::key);
            let text = format!(
                "the last copy of {} acknowledged writes was deleted, such as {first}",
                writes.len()
            );
            self.report(3, Symptom::LastCopyDeleted, history, text);
        }
    }
}
