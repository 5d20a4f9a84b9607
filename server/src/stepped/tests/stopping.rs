//! A member that steps down or shuts down stops serving at once.
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use futures_util::{FutureExt as _, stream};
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use varve_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Message;
use varve_proto::rpc::Method;
use varve_raftnode::membership::{Member as Peer, cluster_id};
use varve_raftnode::{StateExport, Transport};
use varve_rpc::{RequestCtx, RequestStream, ResponseSink, Services as _};
use varve_vfs::SimFs;

use super::{TICK_MS, open, settings, settle};
use crate::stepped::{Member, Settings};

const LEASE: i64 = 7;

#[derive(Default)]
struct Sent(Mutex<Vec<Message>>);

impl Transport for Sent {
    fn send(&self, messages: Vec<Message>) {
        self.0.lock().extend(messages);
    }

    fn send_snapshot(&self, _: Message, _: StateExport) {
        unreachable!("the log is short");
    }
}

/// The leader of two voters, with a lease. The other voter no longer responds.
fn isolated_leader() -> Member {
    let sent = Arc::new(Sent::default());
    let mut members = [1, 2].map(|id| {
        let peer = |id| Peer {
            id,
            name: format!("m{id}"),
            ..Peer::default()
        };
        let settings = Settings {
            id,
            cluster_id: cluster_id(1..=2),
            initial: vec![peer(1), peer(2)],
            ..settings()
        };
        let transport = Arc::clone(&sent);
        Member::open(&SimFs::new().shared(), &settings, transport, |m, _, _| m).unwrap()
    });
    // Only the first member's clock runs, so it wins the election.
    let run = |members: &mut [Member; 2]| {
        for _ in 0..30 {
            members[0].advance(TICK_MS);
            loop {
                members.iter_mut().for_each(settle);
                let messages = std::mem::take(&mut *sent.0.lock());
                if messages.is_empty() {
                    break;
                }
                for message in messages {
                    let receiver = &members[usize::from(message.to == 2)];
                    receiver.host().receive(message).unwrap();
                }
            }
        }
    };
    members[0].keep_leases();
    run(&mut members);
    super::propose(&mut members[0], &LeaseGrantRequest { id: LEASE, ttl: 60 });
    run(&mut members);
    let status = forward_renewal(&mut members[0]);
    run(&mut members);
    assert_eq!(status.try_recv(), Ok(StatusCode::OK));
    let [leader, _] = members;
    leader
}

fn step_down(leader: &mut Member) {
    for _ in 0..30 {
        leader.advance(TICK_MS);
        settle(leader);
        if !leader.node().status().is_leader {
            return;
        }
    }
    panic!("the member leads without a quorum");
}

fn forward_renewal(member: &mut Member) -> mpsc::Receiver<StatusCode> {
    let body = Bytes::from(LeaseKeepAliveRequest { id: LEASE }.encode_to_vec());
    let request = http::Request::post("/leases").body(body).unwrap();
    let (sender, status) = mpsc::channel();
    member.serve_peer(request, move |response| {
        sender.send(response.status()).unwrap();
    });
    member.go_on_looking();
    status
}

#[test]
fn a_former_leader_rejects_a_renewal_before_its_lessor_is_demoted() {
    let mut member = isolated_leader();
    member.tasks.lock().clear();
    step_down(&mut member);
    assert!(member.store().lessor().is_primary());
    let status = forward_renewal(&mut member);
    assert_eq!(status.try_recv(), Ok(StatusCode::BAD_REQUEST));
}

#[test]
fn the_lessor_is_demoted_while_the_expiry_task_waits_for_a_quorum() {
    let mut member = isolated_leader();
    // After a stall, the task confirms the leadership.
    member.advance(10 * TICK_MS);
    member.go_on_looking();
    step_down(&mut member);
    assert!(!member.store().lessor().is_primary());
}

#[test]
fn shutdown_ends_a_stream_that_uses_up_its_budget_in_every_poll() {
    let member = open(&SimFs::new(), &settings());
    let context = RequestCtx {
        method: Method::LeaseKeepAlive,
        headers: Arc::new(HeaderMap::new().into()),
        arrived: std::time::Instant::now(),
        deadline: None,
        peer: varve_rpc::Peer::default(),
        account: member.budget.account(),
        takes_parts: false,
    };
    let (sink, _responses) = ResponseSink::new(Arc::clone(&context.account));
    let busy = RequestStream::other(stream::once(async {
        loop {
            tokio::task::coop::consume_budget().await;
        }
    }));
    let ended = async {
        let mut handler = std::pin::pin!(Arc::clone(&member.api).streaming(context, busy, sink));
        assert!(handler.as_mut().now_or_never().is_none());
        member.parts.shutdown.send_replace(true);
        // The next poll begins with a new budget.
        tokio::task::yield_now().await;
        handler.now_or_never()
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().build().unwrap();
    runtime.block_on(ended).unwrap().unwrap_err();
}
