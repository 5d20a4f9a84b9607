//! Carries a stepped member's requests to its peers: it calls their handlers without HTTP.
use std::cell::{Cell, RefCell};
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use varve_proto::raftpb::Snapshot;
use varve_raftnode::StateExport;
use varve_raftnode::membership::Cluster;
use varve_snap::Snapshotter;
use varve_state::database::check_received;
use varve_vfs::DynFs;

use super::{Call, Member, Reply, Response};
use crate::config::Config;
use crate::duties::comparison::{Comparison, State};
use crate::member::digest::Pinned;
use crate::member::replace::{Host, next_changes};
use crate::member::{copy, history};
use crate::peers::routes::{Early, RejoinRequest, RejoinResponse, Standing};
use crate::start::join::Remote;
use crate::start::repair::Repair;
use crate::start::repair::survey::{self, Network, Reached};

const UNREACHABLE: &str = "unreachable";

/// What a process that is not running yet tells its peers.
#[derive(Clone, Copy, Debug)]
pub struct Announcement(pub(super) Early);

/// How a member that is recovering reaches the others. The default methods describe peers that do no work meanwhile.
pub trait Peers {
    /// The member at `url`, if it is running and reachable.
    fn member(&self, url: &str) -> Option<&Member>;

    /// An export of that member's database, if one is ready.
    fn export(&mut self, url: &str) -> Option<(Snapshot, StateExport)>;

    /// The response of the process at `url`, if it is starting and reachable.
    fn announcement(&self, _url: &str) -> Option<Announcement> {
        None
    }

    /// Runs the other members until `call` completes. Returns `None` after a timeout.
    fn complete(&mut self, _call: Call) -> Option<Reply> {
        None
    }

    /// Whether the member at `url` is connected to the member `id`.
    fn is_connected(&self, _url: &str, _id: u64) -> bool {
        false
    }

    /// How long the process at `url` has known the member `id`.
    fn listed_for(&self, _url: &str, _id: u64) -> Duration {
        Duration::ZERO
    }
}

pub(super) struct Direct<'a> {
    repair: &'a Repair<'a>,
    peers: RefCell<&'a mut dyn Peers>,
    pub(super) early: Cell<Early>,
}

impl<'a> Direct<'a> {
    pub(super) fn new(repair: &'a Repair<'a>, peers: &'a mut dyn Peers) -> Self {
        Self {
            repair,
            peers: RefCell::new(peers),
            early: Cell::new(Early::Unknown),
        }
    }

    fn call(&self, url: &str, begin: impl FnOnce(&Member) -> Call) -> Result<(), String> {
        let mut peers = self.peers.borrow_mut();
        let call = begin(peers.member(url).ok_or(UNREACHABLE)?);
        let reply = peers.complete(call).ok_or("timed out")?;
        reply.map(drop).map_err(|error| error.to_string())
    }

    fn has_quorum(&self, url: &str) -> bool {
        let status = |peer: &Member| {
            let published = peer.node().published();
            (
                published.reads_are_linearizable(),
                published.status().leader,
            )
        };
        let read = |peer: &Member| {
            let shared = Arc::clone(&peer.shared);
            Box::pin(async move { shared.linearizable_read().await.map(|()| Response::Done) }) as _
        };
        let status = self.peers.borrow().member(url).map(status);
        status
            .is_some_and(|(is_sole, leader)| is_sole || leader != 0 && self.call(url, read).is_ok())
    }

    fn ask_at(&self, url: &str, commit: u64) -> Option<survey::Response> {
        let is_current = self.has_quorum(url);
        let peers = self.peers.borrow();
        let Some(peer) = peers.member(url) else {
            return Some(survey::Response::Early(peers.announcement(url)?.0));
        };
        let cluster = peer.cluster();
        if cluster.members().next().is_none() {
            return Some(survey::Response::Early(Early::NoData));
        }
        let history = history::report(
            (&peer.fs, &peer.dir.wal),
            peer.node(),
            (|| cluster.clone(), &peer.token),
            commit,
            is_current,
        );
        let history = history.ok()?;
        Some(survey::Response::Running(Box::new(Reached {
            url: url.to_owned(),
            cluster_id: cluster.cluster_id,
            listed: survey::listed_at(&history.members, &self.repair.own_urls()),
            members: history.members.clone(),
            history: Some(history),
        })))
    }
}

impl Network for Direct<'_> {
    fn announce(&self, early: Early) {
        self.early.set(early);
    }

    fn ask(&self, peers: &[Vec<String>], commit: u64) -> Vec<survey::Response> {
        let ask = |urls: &Vec<String>| {
            let response = urls.iter().find_map(|url| self.ask_at(url, commit));
            response.unwrap_or_else(|| survey::Response::Failed(UNREACHABLE.to_owned()))
        };
        peers.iter().map(ask).collect()
    }

    fn confirm(&self, peer: &Reached, id: u64) -> Result<Standing, String> {
        let peers = self.peers.borrow();
        let donor = peers.member(&peer.url).ok_or(UNREACHABLE)?;
        let compared = donor.compare(&**peers, Some(id));
        Ok(compared.ok_or("its database is unreadable")?.standing())
    }

    fn download(&self, peer: &Reached, _: u64) -> Result<Snapshot, String> {
        let export = self.peers.borrow_mut().export(&peer.url);
        let (snapshot, state) = export.ok_or("no export yet")?;
        let Repair { fs, dir, .. } = self.repair;
        receive(
            (fs, &dir.snap),
            snapshot.metadata.index,
            state,
            check_received,
        )?;
        Ok(snapshot)
    }

    fn rejoin(&self, peer: &Reached, request: &RejoinRequest) -> Result<RejoinResponse, String> {
        let (url, has_quorum) = (&peer.url, self.has_quorum(&peer.url));
        loop {
            let peers = self.peers.borrow();
            let member = peers.member(url).ok_or(UNREACHABLE)?;
            let host = HostAt {
                peers: &**peers,
                url,
                member,
            };
            let changes = match next_changes(&member.cluster(), request, has_quorum, &host) {
                Ok(changes) => changes,
                Err(response) => return Ok(response),
            };
            drop(peers);
            for (kind, id, context) in changes {
                self.call(url, |host| {
                    let shared = Arc::clone(&host.shared);
                    Box::pin(async move { shared.configure(kind, id, context).await })
                })?;
            }
        }
    }
}

impl Remote for Direct<'_> {
    async fn cluster(&self, url: &str, _: Duration, _: bool) -> Option<Cluster> {
        let cluster = self.peers.borrow().member(url)?.cluster();
        let has_members = cluster.members().next().is_some();
        has_members.then_some(cluster)
    }

    /// All processes of one simulation run the same release.
    async fn accepts_release(&self, _: &Config, _: &Cluster, _: u64) -> bool {
        true
    }
}

struct HostAt<'a> {
    peers: &'a dyn Peers,
    url: &'a str,
    member: &'a Member,
}

impl Host for HostAt<'_> {
    fn is_connected(&self, id: u64) -> bool {
        id == self.member.shared.id || self.peers.is_connected(self.url, id)
    }

    fn listed_for(&self, id: u64) -> Duration {
        self.peers.listed_for(self.url, id)
    }

    fn max_learners(&self, member: &varve_raftnode::membership::Member) -> Option<usize> {
        let peer = self.peers.member(member.peer_urls.first()?)?;
        Some(peer.cluster().max_learners)
    }

    fn election_timeout(&self) -> Duration {
        self.member.extend
    }
}

impl Member {
    /// Stores the database that comes with the leader's snapshot at `index`. Returns whether that succeeded.
    pub fn receive_database(&self, index: u64, state: StateExport) -> bool {
        receive((&self.fs, &self.dir.snap), index, state, copy::accept).is_ok()
    }

    /// Compares this member with the other voters, except `excluded`. Only those at the same index can be compared.
    pub(super) fn compare(&self, peers: &dyn Peers, excluded: Option<u64>) -> Option<Comparison> {
        let ((index, own), cluster) = (self.state()?, self.cluster());
        let state = |urls: &[String]| {
            let peer = peers.member(urls.first()?)?;
            let (at, state) = peer.state()?;
            (at == index && peer.cluster().cluster_id == cluster.cluster_id).then_some(state)
        };
        let others = cluster
            .voters()
            .filter(|voter| voter.id != cluster.local_id && Some(voter.id) != excluded);
        let peers = others.map(|voter| (voter.id, state(&voter.peer_urls)));
        Some(Comparison {
            index,
            own,
            peers: peers.collect(),
        })
    }

    fn state(&self) -> Option<(u64, State)> {
        let pinned = Pinned::capture(&self.shared.store, &self.shared.cluster).ok()?;
        let state = State {
            digest: pinned.digest().ok()?,
            is_copy: copy::is_marked(&self.fs, &self.dir.snap),
        };
        Some((pinned.index, state))
    }
}

fn receive(
    (fs, snap): (&DynFs, &Path),
    index: u64,
    mut state: StateExport,
    check: impl Fn(&DynFs, &Path) -> Result<(), String>,
) -> Result<(), String> {
    let mut receive = || -> Result<(), Box<dyn std::error::Error>> {
        let mut bytes = Vec::new();
        state.reader.read_to_end(&mut bytes)?;
        let mut file = Snapshotter::new(fs.clone(), snap).receive_db(index)?;
        file.write(&bytes)?;
        check(fs, file.temporary())?;
        file.commit()?;
        Ok(())
    };
    receive().map_err(|error| error.to_string())
}
