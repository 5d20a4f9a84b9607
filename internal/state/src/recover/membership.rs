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
use super::{Chosen, Survey};
use crate::archive_replay::replay::parse_extra;
use crate::stored_log::is_conf_change;

type Failure = Box<dyn Error>;

/// A membership, and where the data that has it ends.
struct Dated {
    members: Cluster,
    /// The bounds of the last revision.
    revisions: (i64, i64),
    /// The term and the index of the last entry.
    end: (u64, u64),
}

/// A membership, and the changes in the entries that follow it.
struct Replay {
    base: Cluster,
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
        let chosen = members.map(|members| Dated {
            members,
            revisions: self.revisions(),
            end: self.served().end,
        });
        let base = self.base();
        let used = base.archive.as_ref().map(|_| &base.name);
        // `--use` may be the way around an unreadable archive.
        let mut skip = |name: &str, cause: &dyn Display| {
            warnings.push(format!(
                "Warning: the old voters may be out of date, because the members in {name} are unknown: {cause}."
            ));
        };
        let archived = (used.or(survey.request.archive.as_ref())).and_then(|url| {
            let read = survey.archived_membership(url);
            read.inspect_err(|error| skip(url, error)).ok()?
        });
        let (own, dir) = (survey.own_membership(), &survey.sources[0]);
        if own.is_none() && !dir.is_empty() && self.candidate.sources().all(|at| at != 0) {
            skip(&dir.name, &"it has no readable database");
        }
        let latest = [chosen, archived, own]
            .into_iter()
            .flatten()
            .reduce(|best, next| if next.replaces(&best) { next } else { best });
        Ok(latest.map(|it| it.members))
    }

    fn members_at_end(&self) -> Result<Option<Cluster>, Failure> {
        let base = self.base();
        let is_replayed = self.candidate.method == Method::Member && base.database.is_some();
        if is_replayed || base.unserved.is_some() {
            return Ok(base.members().cloned());
        }
        let (mut replay, applied) = if let Some(archived) = &base.archive {
            let mut chain = archived.chain.borrow_mut();
            let Some(replay) = Replay::of_chain(&mut chain)? else {
                return Ok(None);
            };
            (replay, chain.position().index)
        } else {
            let members = base.members().cloned();
            (
                Replay::new(members.unwrap_or_else(|| Cluster::new(0, 0))),
                base.database.as_ref().map_or(0, |it| it.position.index),
            )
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
    fn own_membership(&self) -> Option<Dated> {
        let (end, own) = (self.own_end(), self.own());
        let highest = own.map(|it| it.unserved.as_ref().map_or(it.highest_revision(), |_| 0));
        Some(Dated {
            members: self.own_members()?.clone(),
            revisions: (end.revision, highest.fold(end.revision, i64::max)),
            end: end.entry,
        })
    }

    fn archived_membership(&self, url: &str) -> Result<Option<Dated>, Failure> {
        let archive = self.request.read_archive(url)?;
        if archive.histories().is_empty() {
            return Ok(None);
        }
        let timeline = self.request.timeline.as_deref();
        let mut chain = archive.plan(Target::Latest, timeline)?;
        let replay = Replay::of_chain(&mut chain)?;
        let (revision, end) = (chain.history().latest.revision, chain.position());
        Ok(replay.map(|replay| Dated {
            members: replay.finish(),
            revisions: (revision, revision),
            end: (end.term, end.index),
        }))
    }
}

impl Dated {
    /// Whether `other` is earlier, or is from a cluster on other hosts. Terms and indexes begin again with a recovery, so
    /// the revisions come first.
    fn replaces(&self, other: &Self) -> bool {
        let urls: Vec<_> = (self.members.members().flat_map(|it| &it.peer_urls)).collect();
        let mut other_urls = other.members.members().flat_map(|it| &it.peer_urls);
        if self.revisions.0 > other.revisions.1 || !other_urls.any(|url| urls.contains(&url)) {
            return true;
        }
        self.revisions.1 >= other.revisions.0 && self.end > other.end
    }
}

impl Replay {
    fn new(base: Cluster) -> Self {
        Self {
            base,
            conf_changes: Vec::new(),
            published: Vec::new(),
        }
    }

    /// Reads `chain` up to its target or its first gap. Returns `None` for a version 1 archive.
    fn of_chain(chain: &mut Chain) -> Result<Option<Self>, Failure> {
        let Some(extra) = chain.fetch_extra()? else {
            return Ok(None);
        };
        let mut replay = Self::new(Cluster::from_v2(&parse_extra(&extra)?.0, 0, 0)?);
        loop {
            let frame = match chain.next_frame() {
                Err(error) if error.is_data_loss() => None,
                frame => frame?,
            };
            let Some(frame) = frame else {
                return Ok(Some(replay));
            };
            for entry in frame.entries {
                replay.add(entry);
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
        let mut members = preview(self.base, &self.conf_changes, Some(&was_accepted));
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
