//! Carries the requests of a process that is starting or exiting to the handlers of its peers.
use std::cell::RefCell;
use std::io::Read as _;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use tokio::sync::oneshot;
use varve_machine::StartError;
use varve_proto::raftpb::Snapshot;
use varve_proto::rpc::{Method, RpcError};
use varve_raftnode::StateExport;
use varve_snap::Snapshotter;

use super::executor::Executor;
use super::network::{Content, Outbox, collect, respond, respond_early};
use super::{Call, Member, Reply, poll};
use crate::listen::peer_http::{NothingYet, export_response};
use crate::peers::callers::Callers;
use crate::peers::client::PeerClient;
use crate::peers::cluster_api::{CallError, ClusterApi};
use crate::peers::routes::{self, Early};
use crate::start::repair::{HttpNetwork, Repair, Wait};

/// A database arrives in pieces, so that a disk fault can interrupt it.
const PIECE_BYTES: usize = 4096;
/// The step in which timeouts pass.
const STEP: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(7);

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

    /// Not called: a member measures how long it has known another on its own clock.
    fn listed_for(&self, _url: &str, _id: u64) -> Duration {
        Duration::ZERO
    }
}

/// No peer is reachable.
pub(super) struct Alone;

impl Peers for Alone {
    fn member(&self, _: &str) -> Option<&Member> {
        None
    }

    fn export(&mut self, _: &str) -> Option<(Snapshot, StateExport)> {
        None
    }
}

/// The server's own client, whose requests `peers` serve one at a time.
pub(super) fn network<'a>(
    repair: &Repair<'_>,
    peers: &'a mut dyn Peers,
) -> Result<HttpNetwork<'a>, StartError> {
    let (outbox, executor, peers) = (Outbox::default(), Executor::new(0)?, RefCell::new(peers));
    let client = PeerClient::new(outbox.clone());
    let (own_urls, mut callers) = (repair.own_urls(), Callers::default());
    callers.tickets = client.tickets.clone();
    let wait: Wait<'a> = Box::new(move |early, mut future| {
        let _entered = executor.enter();
        while future
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
        {
            let messages = outbox.take();
            if messages.is_empty() {
                executor.advance(STEP);
            }
            for message in messages {
                if let Content::Request(request) = message.content
                    && let Some(response) = exchange(
                        *peers.borrow_mut(),
                        &message.url,
                        request,
                        &executor,
                        &own_urls,
                        NothingYet {
                            early,
                            callers: callers.clone(),
                        },
                    )
                {
                    let _canceled = message.requester.send(Some(response));
                }
            }
        }
    });
    Ok(HttpNetwork::with_wait(repair, client, wait))
}

/// Calls to the client API travel as requests to the peer URL.
impl ClusterApi for PeerClient {
    fn unary<'a>(
        &'a self,
        url: &'a str,
        method: Method,
        request: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let content = (HeaderMap::new(), request.into());
            let response = self.ask(
                http::Method::POST,
                url,
                method.path(),
                content,
                CALL_TIMEOUT,
            );
            match response.await {
                Ok(response) if response.status.is_success() => Ok(response.body),
                Ok(response) => Err(CallError::from_message(response.text())),
                Err(error) => Err(CallError::Failed(error.to_string())),
            }
        })
    }
}

/// The requesting process has `own_urls`, where `starting` responds.
fn exchange(
    peers: &mut dyn Peers,
    url: &str,
    request: Request<Bytes>,
    executor: &std::sync::Arc<Executor>,
    own_urls: &[String],
    starting: NothingYet,
) -> Option<Response<Bytes>> {
    let path = request.uri().path().to_owned();
    if path == routes::SNAPSHOT
        && let Some((snapshot, state)) = peers.export(url)
    {
        return collect(export_response(&snapshot, state)).now_or_never()?;
    }
    let Some(member) = peers.member(url) else {
        return respond_early(peers.announcement(url)?.0, request);
    };
    let without_quorum = (path == routes::HISTORY && !member.is_simulated)
        .then(|| respond(member.peer_http.clone(), request.clone()));
    if !member.is_simulated {
        member.set_connected(|id| peers.is_connected(url, id));
    }
    let ((sender, mut response), (done, is_done)) = (oneshot::channel(), oneshot::channel());
    let send = move |whole| drop((sender.send(whole), done.send(super::Response::Done)));
    match Method::from_path(&path) {
        Ok(method) => member.serve_client(method, request.into_body(), send),
        Err(_) => member.serve_peer(request, send),
    }
    // A donor and the host of a rejoin call back, and `peers` cannot reach a process while that runs.
    let calls_back = matches!(path.as_str(), routes::REJOIN | routes::SNAPSHOT);
    let is_reachable = |url: &&String| calls_back && peers.member(url).is_none();
    let own_url = own_urls.iter().find(is_reachable);
    *member.outbox.starting.lock() = own_url.map(|url| (url.clone(), starting));
    member.run_with(peers);
    *member.outbox.starting.lock() = None;
    let mut call: Call = Box::pin(async { Ok(is_done.await.map_err(|_| RpcError::Stopped)?) });
    if poll(&mut call).or_else(|| peers.complete(call)).is_some() {
        return response.try_recv().ok();
    }
    // The peer does no work, so its wait for a quorum times out on this process's clock.
    let mut task = executor.task(without_quorum?.boxed());
    loop {
        if let std::task::Poll::Ready(response) = task.run() {
            return response;
        }
        executor.advance(STEP);
    }
}

impl Member {
    /// Stores the database that comes with the leader's snapshot at `index`. Returns whether that succeeded.
    pub fn receive_database(&self, index: u64, mut state: StateExport) -> bool {
        let mut receive = || -> Result<(), Box<dyn std::error::Error>> {
            let (mut bytes, (fs, dir)) = (Vec::new(), self.core().files());
            state.reader.read_to_end(&mut bytes)?;
            let mut file = Snapshotter::new(fs.clone(), &dir.snap).receive_db(index)?;
            bytes
                .chunks(PIECE_BYTES)
                .try_for_each(|piece| file.write(piece))?;
            self.host().check_database(file.temporary())?;
            file.commit()?;
            Ok(())
        };
        receive().is_ok()
    }

    /// Runs the tasks, and lets `peers` respond to their requests at once.
    pub(super) fn run_with(&self, peers: &dyn Peers) {
        self.run_with_sender(|message| {
            if let (Some(peer), Content::Request(request)) =
                (peers.member(&message.url), message.content)
            {
                peer.serve_peer(request, |response| {
                    drop(message.requester.send(Some(response)));
                });
                peer.run_with_sender(drop);
            }
        });
    }
}
