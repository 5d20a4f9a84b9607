//! Reaches the peers over HTTP before the member runs.
use std::cell::Cell;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use futures_util::TryStreamExt as _;
use futures_util::future::{join_all, maybe_done};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use varve_machine::StartError;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::membership::Member;
use varve_snap::Snapshotter;
use varve_state::database::check_received;
use varve_state::directory::repair::Failure;
use varve_vfs::DynFs;

use super::Repair;
use super::execute::Recovered;
use super::survey::{Network, Reached, Response, listed_at};
use crate::config::Url;
use crate::member::remote;
use crate::peers::callers::{Callee, Callers, Heard};
use crate::peers::client::{PeerClient, PeerError, scan_allowance};
use crate::peers::proof::Proof;
use crate::peers::routes::{
    self, Early, HistoryRequest, MemberRequest, RejoinRequest, RejoinResponse, Standing,
};
use crate::peers::urls::{listed_at_listener, same_urls};
use crate::runtime::spawn_blocking;
use crate::start::Meanwhile;

/// The pause between two rounds of requests doubles from the first value to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Covers a read of the peer's WAL, or three membership changes.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// One scan per member is added to this, because the donor compares itself with etcd members one at a time.
const CONFIRM_TIMEOUT: Duration = Duration::from_mins(11);
/// How long a download may stall. One scan is added, because a donor may read its database before its first or last bytes.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(1);

/// Blocks until the future completes. Meanwhile, peers that ask get the [`Early`] response.
pub(crate) type Wait<'a> = Box<dyn Fn(Early, Pin<&mut dyn Future<Output = ()>>) + 'a>;

pub(crate) struct HttpNetwork<'a> {
    pub(crate) client: PeerClient,
    wait: Wait<'a>,
    pub(crate) early: Cell<Early>,
    pub(crate) callers: Callers,
    /// Whether the last round only listened, and so put no load on the peers.
    is_listening: Cell<bool>,
    own_urls: Vec<String>,
    own_name: String,
    listeners: Vec<Url>,
    fs: DynFs,
    snap_dir: PathBuf,
    /// Derived from the quota, because a corrupt database does not show its size.
    scan_allowance: Duration,
}

impl<'a> HttpNetwork<'a> {
    /// `meanwhile` responds to the peers while this member waits for them.
    pub(crate) fn new<'m>(
        repair: &Repair<'_>,
        client: PeerClient,
        runtime: &'a Handle,
        meanwhile: &'a dyn Fn(Early) -> Meanwhile<'m>,
    ) -> Self {
        let wait: Wait<'a> = Box::new(move |early, future| {
            runtime.block_on(async {
                tokio::select! {
                    () = future => {}
                    never = meanwhile(early) => match never {},
                }
            });
        });
        Self::with_wait(repair, client, wait)
    }

    pub(crate) fn with_wait(repair: &Repair<'_>, client: PeerClient, wait: Wait<'a>) -> Self {
        Self {
            client,
            wait,
            early: Cell::new(Early::Unknown),
            callers: Callers::default(),
            is_listening: Cell::new(false),
            own_urls: repair.own_urls(),
            own_name: repair.config.name.clone(),
            listeners: repair.config.listen_peer_urls.clone(),
            fs: repair.fs.clone(),
            snap_dir: repair.dir.snap.clone(),
            scan_allowance: scan_allowance(repair.config.quota_bytes().unwrap_or(u64::MAX)),
        }
    }

    pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(maybe_done(future));
        (self.wait)(self.early.get(), future.as_mut());
        future.take_output().expect("the wait completes the future")
    }

    /// Repeats `round`, whose argument is the time waited so far, until the member can start.
    pub(crate) fn recover(
        &self,
        mut round: impl FnMut(Duration) -> Result<Option<Recovered>, StartError>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<Recovered, StartError> {
        let (began, mut pause) = (Instant::now(), PAUSES.0);
        loop {
            if let Some(recovered) = round(began.elapsed())? {
                return Ok(recovered);
            }
            if is_stopped() {
                let why = "the member was stopped while it waited for its peers";
                return Err(StartError::Other(why.to_owned()));
            }
            self.block_on(async { tokio::time::sleep(pause).await });
            if !self.is_listening.take() {
                pause = (pause * 2).min(PAUSES.1);
            }
        }
    }

    /// This member among `members`. A recovered cluster awaits it at its last URL, which its settings may not advertise.
    pub(crate) async fn find_self(&self, members: &[Member]) -> Option<Member> {
        let listed = listed_as(members, &self.own_urls).await;
        // Until a member has started, its peers may not know its name.
        let may_be_own = |it: &&Member| it.name.is_empty() || it.name == self.own_name;
        if listed.iter().any(|it| may_be_own(&it)) {
            return listed;
        }
        let unstarted = members.iter().filter(|it| it.client_urls.is_empty());
        let awaited =
            listed_at_listener(unstarted.filter(may_be_own).collect(), &self.listeners).await;
        awaited.or(listed)
    }

    /// Returns the first response from `urls`. If there is none, it also returns those at which the request timed out.
    async fn ask_peer<'u>(&self, urls: &'u [String], commit: u64) -> (Response, Vec<&'u str>) {
        let (mut failure, mut timed_out) = (String::new(), Vec::new());
        for url in urls {
            let began = Instant::now();
            match self.ask_at(url, commit).await {
                Ok(response) => return (response, Vec::new()),
                Err(error) => failure = error.to_string(),
            }
            // Each layer reports its timeout as another error.
            if began.elapsed() >= PROBE_TIMEOUT {
                timed_out.push(url.as_str());
            }
        }
        (Response::Failed(failure), timed_out)
    }

    async fn ask_at(&self, url: &str, commit: u64) -> Result<Response, PeerError> {
        let response = self.client.get(url, "/members", PROBE_TIMEOUT).await?;
        // A new member returns an empty member list until the leader has sent it the membership.
        let is_empty = remote::parse_members(url, &response).is_ok_and(|list| list.is_empty());
        if is_empty {
            return Ok(Response::Early(Early::NoData));
        }
        let is_from_member =
            |early: &Early| *early != Early::Unknown || response.text() == routes::IS_STARTING;
        if let Some(early) = Early::of(&response).filter(is_from_member) {
            return Ok(Response::Early(early));
        }
        let cluster = remote::parse_cluster(url, &response)?;
        let mut request = routes::request(
            routes::HISTORY,
            cluster.cluster_id,
            &HistoryRequest { commit },
        );
        let _ticket = self.client.tickets.attach(&mut request);
        let history: Option<routes::History> = self.client.call(url, request, CALL_TIMEOUT).await?;
        let members = match &history {
            Some(history) => history.members.clone(),
            None => cluster.members().cloned().collect(),
        };
        let listed = self.find_self(&members).await;
        Ok(Response::Running(Box::new(Reached {
            url: url.to_owned(),
            cluster_id: cluster.cluster_id,
            members,
            listed,
            history,
        })))
    }

    fn call<T: DeserializeOwned>(
        &self,
        peer: &Reached,
        (route, timeout): (&'static str, Duration),
        body: &impl Serialize,
    ) -> Result<T, String> {
        let mut request = routes::request(route, peer.cluster_id, body);
        let _ticket = self.client.tickets.attach(&mut request);
        match self.block_on(self.client.call(&peer.url, request, timeout)) {
            Ok(response) => response.ok_or_else(|| "it is not a Varve member".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn receive(&self, peer: &Reached, id: u64) -> Result<Snapshot, Failure> {
        const TRUNCATED: &str = "the response is truncated";
        let mut request = routes::request(routes::SNAPSHOT, peer.cluster_id, &MemberRequest { id });
        let ticket = self.client.tickets.attach(&mut request);
        let transport = self.client.transport();
        let (headers, mut chunks) = transport
            .download(&peer.url, request, DOWNLOAD_TIMEOUT + self.scan_allowance)
            .await?;
        drop(ticket);
        let length = |name| {
            headers
                .get(name)
                .and_then(|value| value.to_str().ok()?.parse::<u64>().ok())
                .ok_or_else(|| format!("the response has no {name} header"))
        };
        let snapshot_bytes = usize::try_from(length(routes::SNAPSHOT_BYTES)?)?;
        let database_bytes = length(routes::DATABASE_BYTES)?;

        let mut head = BytesMut::new();
        while head.len() < snapshot_bytes {
            head.extend_from_slice(&chunks.try_next().await?.ok_or(TRUNCATED)?);
        }
        let snapshot = Snapshot::decode(head.split_to(snapshot_bytes))?;
        let mut file = Snapshotter::new(self.fs.clone(), &self.snap_dir)
            .receive_db(snapshot.metadata.index)?;
        file.write(&head)?;
        while let Some(chunk) = chunks.try_next().await? {
            file.write(&chunk)?;
        }
        if file.len_bytes() != database_bytes {
            return Err(TRUNCATED.into());
        }
        // This thread has to keep responding to the peers.
        let (fs, path) = (self.fs.clone(), file.temporary().to_owned());
        spawn_blocking(move || check_received(&fs, &path)).await??;
        file.commit()?;
        Ok(snapshot)
    }
}

/// The member that has one of `urls`. As in etcd, a host name and its address are the same URL.
pub(crate) async fn listed_as(members: &[Member], urls: &[String]) -> Option<Member> {
    if let Some(own) = listed_at(members, urls) {
        return Some(own);
    }
    let lookups = members.iter().map(async |member| {
        let same = tokio::time::timeout(PROBE_TIMEOUT, same_urls(&member.peer_urls, urls));
        same.await.unwrap_or(false).then(|| member.clone())
    });
    join_all(lookups).await.into_iter().flatten().next()
}

impl Network for HttpNetwork<'_> {
    fn is_own(&self, urls: &[String]) -> bool {
        let mut unsent = routes::request(routes::VOUCH, 0, &());
        let ticket = self.client.tickets.attach(&mut unsent);
        let claim = ticket.claim(routes::VOUCH);
        self.block_on(self.client.verify(urls, 0, &claim, CALL_TIMEOUT)) == Proof::Vouched
    }

    fn pause(&self, duration: Duration) {
        self.block_on(async { tokio::time::sleep(duration).await });
    }

    fn announce(&self, early: Early) {
        self.early.set(early);
    }

    fn listen(&self, callee: Callee) -> Heard {
        self.is_listening.set(true);
        self.callers.listen(callee)
    }

    fn ask(&self, peers: &[Vec<String>], commit: u64) -> Vec<Response> {
        let requests = peers.iter().map(|urls| self.ask_peer(urls, commit));
        let responses = self.block_on(join_all(requests));
        responses
            .into_iter()
            .map(|(response, _)| response)
            .collect()
    }

    fn poll(&self, peers: &[Vec<String>]) -> Vec<Option<Response>> {
        self.block_on(join_all(peers.iter().map(async |urls| {
            let (response, timed_out) = self.ask_peer(urls, 0).await;
            // A request to a host that is down times out too.
            let connections = timed_out
                .iter()
                .map(|url| self.client.transport().accepts(url));
            let is_silent = join_all(connections).await.contains(&true);
            (!is_silent).then_some(response)
        })))
    }

    fn confirm(&self, peer: &Reached, id: u64) -> Result<Standing, String> {
        let scans = peer
            .members
            .iter()
            .map(|_| self.scan_allowance)
            .sum::<Duration>();
        self.call(
            peer,
            (routes::CONFIRM, CONFIRM_TIMEOUT + scans),
            &MemberRequest { id },
        )
    }

    fn download(&self, peer: &Reached, id: u64) -> Result<Snapshot, Failure> {
        self.block_on(self.receive(peer, id))
    }

    fn rejoin(&self, peer: &Reached, request: &RejoinRequest) -> Result<RejoinResponse, String> {
        self.call(peer, (routes::REJOIN, CALL_TIMEOUT), request)
    }
}

#[cfg(test)]
mod tests;
