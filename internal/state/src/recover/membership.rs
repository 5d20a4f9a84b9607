//! Finds the latest membership in the sources, without building the data.
//!
//! An archive's base records the members beside its database, so only that record and the later entries are read.
use std::error::Error;
use std::fmt::Display;

use varve_archive::{Chain, Target};
use varve_machine::apply::conf_change::{preview, promoted};
use varve_machine::apply::v2::{changes_v2, request_in};
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;
use varve_raftnode::membership::{Attributes, Cluster};

use super::candidate::Method;
use super::{Chosen, Served, Survey};
use crate::archive_replay::replay::parse_extra;
use crate::stored_log::is_conf_change;

type Failure = Box<dyn Error>;

/// A membership, and where the data that has it ends.
struct Dated(Cluster, Served);

/// A membership, and the changes in the entries that follow it.
#[derive(Default)]
struct Replay {
    base: Option<Cluster>,
    conf_changes: Vec<Entry>,
    published: Vec<(u64, Attributes)>,
}

impl Chosen<'_> {
    /// The members that the cluster had last, or `None` if only a version 1 archive has them.
    ///
    /// Going back to earlier data does not bring back earlier hosts. If the operator has chosen the data, a later
    /// membership in the member's own files or in the archive therefore takes precedence. Each of those that is
    /// unreadable adds to `warnings`.
    pub fn latest_members(&self, warnings: &mut Vec<String>) -> Result<Option<Cluster>, Failure> {
        let survey = self.survey;
        let members = self.members_at_end()?;
        if !survey.is_deliberate() {
            return Ok(members.or_else(|| survey.own_members().cloned()));
        }
        let chosen = members.map(|members| Dated(members, self.served()));
        let base = self.base();
        let used = base.archive.as_ref().map(|_| &base.name);
        let mut skip = |name: &str, cause: &dyn Display| {
            warnings.push(format!(
                "Warning: the old voters may be out of date, because the members in {name} are unknown: {cause}."
            ));
        };
        // `--use` may be the way around an unreadable archive.
        let archived = (used.or(survey.request.archive.as_ref())).and_then(|url| {
            let read = survey.archived_membership(url);
            read.inspect_err(|error| skip(url, error)).ok()?
        });
        let (own, dir) = (survey.own_members(), &survey.sources[0]);
        let own = own.map(|members| Dated(members.clone(), survey.own_end()));
        if own.is_none() && !dir.is_empty() && self.candidate.sources().all(|at| at != 0) {
            skip(&dir.name, &"it has no readable database");
        }
        let latest = [chosen, archived, own]
            .into_iter()
            .flatten()
            .reduce(|best, next| if next.replaces(&best) { next } else { best });
        Ok(latest.map(|it| it.0))
    }

    fn members_at_end(&self) -> Result<Option<Cluster>, Failure> {
        let base = self.base();
        let is_replayed = self.candidate.method == Method::Member && base.database.is_some();
        if is_replayed || base.unserved.is_some() {
            return Ok(base.members().cloned());
        }
        let mut replay = Replay::default();
        let applied = if let Some(archived) = &base.archive {
            let mut chain = archived.chain.borrow_mut();
            if !replay.add_chain(&mut chain)? {
                return Ok(None);
            }
            chain.position().index
        } else {
            replay.base = base.members().cloned();
            base.database.as_ref().map_or(0, |it| it.position.index)
        };
        if let Some(wal) = self.candidate.wal_in(&self.survey.sources) {
            let last = match self.survey.request.target {
                Target::Latest => self.candidate.log_end.1,
                _ => wal.outline.reach(applied),
            };
            for entry in wal.log()?.between(applied, last) {
                replay.add(entry?);
            }
        }
        Ok(Some(replay.finish()))
    }
}

impl Survey<'_> {
    fn archived_membership(&self, url: &str) -> Result<Option<Dated>, Failure> {
        let archive = self.request.read_archive(url)?;
        if archive.histories().is_empty() {
            return Ok(None);
        }
        let timeline = self.request.timeline.as_deref();
        let mut chain = archive.plan(Target::Latest, timeline)?;
        let mut replay = Replay::default();
        let is_known = replay.add_chain(&mut chain)?;
        let (revision, end) = (chain.history().latest.revision, chain.position());
        let served = Served {
            cluster_id: None,
            end: (end.term, end.index),
            revisions: (revision, revision),
        };
        Ok(is_known.then(|| Dated(replay.finish(), served)))
    }
}

impl Dated {
    /// Whether `other` is earlier, or is from a cluster on other hosts. Terms and indexes begin again with a recovery, so
    /// the revisions come first.
    fn replaces(&self, Self(others, other): &Self) -> bool {
        let Self(members, own) = self;
        let urls: Vec<_> = members.members().flat_map(|it| &it.peer_urls).collect();
        let mut other_urls = others.members().flat_map(|it| &it.peer_urls);
        if own.revisions.0 > other.revisions.1 || !other_urls.any(|url| urls.contains(&url)) {
            return true;
        }
        own.revisions.1 >= other.revisions.0 && own.end > other.end
    }
}

impl Replay {
    /// Reads `chain` up to its target or its first gap. Returns `false` for a version 1 archive.
    fn add_chain(&mut self, chain: &mut Chain) -> Result<bool, Failure> {
        let Some(extra) = chain.fetch_extra()? else {
            return Ok(false);
        };
        self.base = Some(Cluster::from_v2(&parse_extra(&extra)?.0, 0, 0)?);
        loop {
            let frame = match chain.next_frame() {
                Err(error) if error.is_data_loss() => None,
                frame => frame?,
            };
            let Some(frame) = frame else {
                return Ok(true);
            };
            for entry in frame.entries {
                self.add(entry);
            }
        }
    }

    fn add(&mut self, entry: Entry) {
        if is_conf_change(&entry) {
            self.conf_changes.push(entry);
        } else if changes_v2(&entry) {
            self.published.extend(published_in(&entry));
        }
    }

    fn finish(self) -> Cluster {
        // etcd's entries do not show whether it has accepted a learner, but a rejected one neither runs nor is promoted.
        let publishers = self.published.iter().map(|(id, _)| *id);
        let accepted: Vec<_> = promoted(&self.conf_changes).chain(publishers).collect();
        let was_accepted = |id: u64| accepted.contains(&id);
        let base = self.base.unwrap_or_else(|| Cluster::new(0, 0));
        let mut members = preview(base, &self.conf_changes, Some(&was_accepted));
        for (id, attributes) in self.published {
            members.set_attributes(id, attributes);
        }
        members
    }
}

/// The member that publishes its name and client URLs in `entry`, as a v2 or a v3 request.
fn published_in(entry: &Entry) -> Option<(u64, Attributes)> {
    if let Some(request) = request_in(entry) {
        let path = request.path.to_str()?.strip_prefix("/0/members/")?;
        let id = u64::from_str_radix(path.strip_suffix("/attributes")?, 16).ok()?;
        return Some((id, serde_json::from_slice(request.value.as_bytes()).ok()?));
    }
    let request = InternalRaftRequest::decode(entry.data.clone()?).ok()?;
    let set = request.cluster_member_attr_set?;
    let published = set.member_attributes?;
    let attributes = Attributes {
        name: published.name,
        client_urls: published.client_urls,
    };
    Some((set.member_id, attributes))
}
