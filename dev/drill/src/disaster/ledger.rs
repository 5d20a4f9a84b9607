//! Changes keys, users and leases one at a time, and records the state after each acknowledged change.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fastrand::Rng;
use serde_json::{Value, json};

use super::Check;
use super::cluster::DEADLINE;
use crate::api::{Api, PASSWORD, ROOT, items, number};

/// Long enough for a leader to append a request to its WAL.
const UNCOMMITTED_TIMEOUT: Duration = Duration::from_millis(300);
const UNCOMMITTED_PREFIX: &str = "uncommitted/";

/// Lua prints 14 digits.
const REVISION_LIMIT: u64 = 10_u64.pow(14);

/// A term and an index.
pub(super) type Position = (u64, u64);

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    /// Each key's value and modification revision.
    pub(super) keys: BTreeMap<String, (String, u64)>,
    users: BTreeSet<String>,
    leases: BTreeSet<u64>,
    has_auth: bool,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) state: State,
    pub(super) revision: u64,
    /// The end of the committed log after the change, and before the next.
    pub(super) position: Position,
}

/// The history of one cluster.
#[derive(Debug)]
pub(super) struct Ledger {
    /// The first is the state with which the cluster began.
    pub(super) entries: Vec<Entry>,
    /// The keys of the puts with unknown outcomes. Each is also its value.
    unknown: BTreeSet<String>,
    /// Makes every value and name unique, across clusters.
    counter: u32,
    pub(super) rng: Rng,
}

fn call(api: &Api, method: &str, request: Value) -> Result<Value> {
    api.call(method, &request, DEADLINE)
}

impl State {
    pub(super) fn read(api: &Api) -> Result<Self> {
        // The linearizable read comes first, so that the member has also applied the other changes.
        let keys = api.read_all(DEADLINE)?.into_iter();
        let users = call(api, "auth/user/list", json!({}))?["users"].take();
        let leases = call(api, "lease/leases", json!({}))?["leases"].take();
        Ok(Self {
            keys: keys.map(|it| (it.key, (it.value, it.revision))).collect(),
            users: items(&users)
                .iter()
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
            leases: items(&leases).iter().map(|it| number(&it["ID"])).collect(),
            has_auth: call(api, "auth/status", json!({}))?["enabled"] == true,
        })
    }
}

impl Entry {
    fn at_end(api: &Api, state: State) -> Result<Self> {
        let status = call(api, "maintenance/status", json!({}))?;
        let index = number(&status["raftIndex"]).max(number(&status["raftAppliedIndex"]));
        let revision = number(&status["header"]["revision"]);
        Check::Revisions.require(
            revision < REVISION_LIMIT,
            format!("revision {revision} has over 14 digits"),
        )?;
        Ok(Self {
            state,
            revision,
            position: (number(&status["raftTerm"]), index),
        })
    }
}

impl Ledger {
    /// Enables authentication in a new cluster.
    pub(super) fn create(api: &Api, seed: u64) -> Result<Self> {
        call(
            api,
            "auth/user/add",
            json!({"name": ROOT, "password": PASSWORD}),
        )?;
        call(api, "auth/role/add", json!({"name": ROOT}))?;
        call(api, "auth/user/grant", json!({"user": ROOT, "role": ROOT}))?;
        call(api, "auth/enable", json!({}))?;
        let state = State::read(api)?;
        ensure!(state.has_auth, "authentication is still off");
        Ok(Self {
            entries: vec![Entry::at_end(api, state)?],
            unknown: BTreeSet::new(),
            counter: 0,
            rng: Rng::with_seed(seed),
        })
    }

    /// The ledger of the recovered cluster, which has `state`. Revisions rise from each ledger to the next, so this one's
    /// last is the highest that any client has seen.
    pub(super) fn successor(&self, api: &Api, state: State) -> Result<Self> {
        let (first, seen) = (Entry::at_end(api, state)?, self.last().revision);
        Check::Revisions.require(
            first.revision > seen,
            format!(
                "the cluster continues at revision {}, but clients have seen {seen}",
                first.revision
            ),
        )?;
        Check::Revisions.require(
            !api.serves_revision(seen, DEADLINE),
            format!("the new cluster serves revision {seen} of the old one"),
        )?;
        Ok(Self {
            entries: vec![first],
            unknown: BTreeSet::new(),
            counter: self.counter,
            rng: self.rng.clone(),
        })
    }

    pub(super) fn changes(&self) -> usize {
        self.entries.len() - 1
    }

    pub(super) fn last(&self) -> &Entry {
        &self.entries[self.changes()]
    }

    /// The last change is a put, so the revision shows whether a copy has all of them.
    pub(super) fn write(&mut self, api: &Api, count: usize) -> Result<()> {
        for left in (0..count).rev() {
            let kind = if left == 0 { 0 } else { self.rng.u8(..8) };
            let state = self.change(api, kind)?;
            self.append(Entry::at_end(api, state)?)?;
            let Entry {
                revision, position, ..
            } = self.last();
            println!(
                "change {}: revision {revision}, at {position:?}",
                self.changes()
            );
        }
        Ok(())
    }

    /// A change to the keys takes the next revision, and any other change takes none.
    fn append(&mut self, entry: Entry) -> Result<()> {
        let (last, keys) = (self.last(), &entry.state.keys);
        let expected = last.revision + u64::from(*keys != last.state.keys);
        let mut puts = keys
            .iter()
            .filter(|(key, it)| last.state.keys.get(*key) != Some(it));
        Check::Revisions.require(
            entry.revision == expected && puts.all(|(_, (_, revision))| *revision == expected),
            format!("{entry:?} follows revision {}", last.revision),
        )?;
        self.entries.push(entry);
        Ok(())
    }

    /// A removal applies only to what the cluster began with, so no state occurs twice.
    fn change(&mut self, api: &Api, kind: u8) -> Result<State> {
        self.counter += 1;
        let (id, first, mut state) = (
            self.counter,
            &self.entries[0].state,
            self.last().state.clone(),
        );
        let old_key = first
            .keys
            .iter()
            .find(|(key, it)| state.keys.get(*key) == Some(it));
        let old_user = first
            .users
            .intersection(&state.users)
            .find(|it| *it != ROOT)
            .cloned();
        let old_lease = first.leases.intersection(&state.leases).next().copied();
        let put = |state: &mut State, key: String, lease| {
            let value = format!("value-{id:06}");
            let revision = api.put(&key, &value, lease, DEADLINE)?;
            state.keys.insert(key, (value, revision));
            anyhow::Ok(())
        };
        match (
            kind,
            old_key,
            old_user,
            old_lease,
            state.leases.last().copied(),
        ) {
            (1, Some((key, _)), ..) => {
                call(
                    api,
                    "kv/deleterange",
                    json!({"key": BASE64_STANDARD.encode(key)}),
                )?;
                state.keys.remove(key);
            }
            (2, _, Some(name), ..) => {
                call(api, "auth/user/delete", json!({"name": name}))?;
                state.users.remove(&name);
            }
            (2 | 3, ..) => {
                let name = format!("user-{id}");
                call(
                    api,
                    "auth/user/add",
                    json!({"name": name, "password": PASSWORD}),
                )?;
                state.users.insert(name);
            }
            (4, _, _, Some(lease), _) => {
                call(api, "lease/revoke", json!({"ID": lease}))?;
                state.leases.remove(&lease);
                state.keys.remove(&format!("leased/{lease}"));
            }
            (4 | 5, ..) => {
                call(api, "lease/grant", json!({"ID": id, "TTL": 3600}))?;
                state.leases.insert(id.into());
            }
            (6, .., Some(lease)) => put(&mut state, format!("leased/{lease}"), lease.try_into()?)?,
            _ => put(&mut state, format!("key/{}", id % 16), 0)?,
        }
        Ok(state)
    }

    /// Sends puts to a leader that has just lost its followers.
    pub(super) fn write_uncommitted(&mut self, api: &Api, count: u32) -> Result<()> {
        let ids = self.counter + 1..=self.counter + count;
        let keys: Vec<_> = ids.map(|id| format!("{UNCOMMITTED_PREFIX}{id}")).collect();
        self.counter += count;
        let acknowledged = thread::scope(|scope| {
            let put = |key| scope.spawn(move || api.put(key, key, 0, UNCOMMITTED_TIMEOUT).is_ok());
            let puts: Vec<_> = keys.iter().map(String::as_str).map(put).collect();
            puts.into_iter().any(|put| put.join().unwrap_or(true))
        });
        ensure!(
            !acknowledged,
            "a member acknowledged a write without a quorum"
        );
        self.unknown.extend(keys);
        Ok(())
    }

    /// The numbers of acknowledged changes and of puts with unknown outcomes that give `state`.
    pub(super) fn explain(&self, state: &State) -> Option<(usize, u64)> {
        let mut known = state.clone();
        known
            .keys
            .retain(|key, (value, _)| key != value || !self.unknown.contains(key));
        let changes = self.entries.iter().position(|it| it.state == known)?;
        Some((changes, (state.keys.len() - known.keys.len()) as u64))
    }
}
