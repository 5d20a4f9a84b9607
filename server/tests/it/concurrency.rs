//! Lock and Election: who owns a name, in which order, and what becomes of keys whose owners are gone. All of
//! it holds for an etcd as well (`VARVE_TEST_BINARY`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::task::{JoinHandle, JoinSet};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};
use varve_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use varve_proto::etcdserverpb::{LeaseRevokeRequest, RangeRequest, RangeResponse};
use varve_proto::v3electionpb::election_client::ElectionClient;
use varve_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use varve_proto::v3lockpb::lock_client::LockClient;
use varve_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use varve_testkit::TIMEOUT;

use crate::client::{Client, assert_refused, block_on, delete, get, revision};
use crate::harness::{Member, scratch};

/// Longer than any test.
const TTL_SECONDS: i64 = 3600;

#[derive(Clone, Debug)]
struct Clients {
    base: Client,
    lock: LockClient<Channel>,
    election: ElectionClient<Channel>,
}

fn with_server(flags: &[&str], body: impl AsyncFnOnce(Clients)) {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member
        .flags
        .extend(flags.iter().map(|flag| (*flag).to_owned()));
    let server = member.start();
    block_on(async {
        let endpoint = Endpoint::from_shared(server.url()).unwrap();
        let channel = endpoint.connect().await.unwrap();
        let clients = Clients {
            base: Client::connect(&server).await,
            lock: LockClient::new(channel.clone()),
            election: ElectionClient::new(channel),
        };
        body(clients).await;
    });
    server.stop();
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

impl Clients {
    async fn lease(&mut self) -> i64 {
        self.base.grant(TTL_SECONDS, 0).await
    }

    async fn revoke(&mut self, id: i64) {
        let request = LeaseRevokeRequest { id };
        self.base.lease.lease_revoke(request).await.unwrap();
    }

    async fn lock(&self, name: &str, lease: i64) -> Result<LockResponse, Status> {
        let name = bytes(name);
        let mut client = self.lock.clone();
        let answer = client.lock(LockRequest { name, lease }).await;
        answer.map(Response::into_inner)
    }

    /// Asks for the lock on a task of its own, and returns once its key stands in line.
    async fn queue(&mut self, name: &str, lease: i64) -> JoinHandle<Result<LockResponse, Status>> {
        let (clients, owned) = (self.clone(), name.to_owned());
        let waiting = tokio::spawn(async move { clients.lock(&owned, lease).await });
        self.wait_for_keys(&format!("{name}/{lease:x}"), 1).await;
        waiting
    }

    async fn unlock(&self, key: Bytes) {
        let mut client = self.lock.clone();
        client.unlock(UnlockRequest { key }).await.unwrap();
    }

    async fn campaign(
        &self,
        name: &str,
        lease: i64,
        value: &str,
    ) -> Result<CampaignResponse, Status> {
        let (name, value) = (bytes(name), bytes(value));
        let mut client = self.election.clone();
        let answer = client.campaign(CampaignRequest { name, lease, value });
        answer.await.map(Response::into_inner)
    }

    async fn proclaim(&self, leader: Option<&LeaderKey>, value: &str) -> Result<i64, Status> {
        let (leader, value) = (leader.cloned(), bytes(value));
        let mut client = self.election.clone();
        let answer = client.proclaim(ProclaimRequest { leader, value }).await;
        answer.map(|answer| revision(answer.into_inner().header))
    }

    async fn resign(&self, leader: Option<&LeaderKey>) -> Result<(), Status> {
        let leader = leader.cloned();
        let mut client = self.election.clone();
        client.resign(ResignRequest { leader }).await.map(drop)
    }

    /// The leader's value.
    async fn leader(&self, name: &str) -> Result<Bytes, Status> {
        let mut client = self.election.clone();
        let answer = client.leader(LeaderRequest { name: bytes(name) }).await;
        answer.map(|answer| answer.into_inner().kv.unwrap().value)
    }

    /// Keys that begin with `prefix`, the oldest first.
    async fn by_age(&mut self, prefix: &str) -> RangeResponse {
        let request = RangeRequest {
            range_end: varve_mvcc::store::prefix_end(prefix.as_bytes()),
            sort_order: SortOrder::Ascend.into(),
            sort_target: SortTarget::Create.into(),
            keys_only: true,
            ..get(prefix)
        };
        self.base.kv.range(request).await.unwrap().into_inner()
    }

    async fn wait_for_keys(&mut self, prefix: &str, count: usize) {
        let give_up = Instant::now() + TIMEOUT;
        loop {
            let found = self.by_age(prefix).await.kvs.len();
            if found == count {
                return;
            }
            assert!(Instant::now() < give_up, "{found} of {count} keys");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Waits for the answer of a task.
async fn answer<T>(task: JoinHandle<T>) -> T {
    let ended = tokio::time::timeout(TIMEOUT, task).await;
    ended.expect("it still waits").unwrap()
}

#[test]
fn a_lock_goes_to_the_oldest_key() {
    with_server(&[], async |mut clients| {
        let [a, b, c] = [
            clients.lease().await,
            clients.lease().await,
            clients.lease().await,
        ];
        let first = clients.lock("name", a).await.unwrap();
        assert_eq!(first.key, format!("name/{a:x}"));
        assert_eq!(revision(first.header), 2);
        // Whoever owns it gets it again, at once.
        assert_eq!(clients.lock("name", a).await.unwrap().key, first.key);
        let second = clients.queue("name", b).await;
        let third = clients.queue("name", c).await;
        assert_eq!(clients.lock("name", a).await.unwrap().key, first.key);
        // Another name is another lock.
        clients.lock("other", c).await.unwrap();
        assert!(!second.is_finished() && !third.is_finished());
        clients.unlock(first.key).await;
        let second = answer(second).await.unwrap();
        assert_eq!(second.key, format!("name/{b:x}"));
        assert!(revision(second.header) >= 6);
        assert!(!third.is_finished());
        // The owner's end is as good as an unlock.
        clients.revoke(b).await;
        assert_eq!(answer(third).await.unwrap().key, format!("name/{c:x}"));
    });
}

#[test]
fn nobody_owns_a_lock_together() {
    const CALLERS: usize = 8;
    const ROUNDS: usize = 10;
    with_server(&["--unsafe-no-fsync"], async |mut clients| {
        let mut callers = JoinSet::new();
        for _ in 0..CALLERS {
            let lease = clients.lease().await;
            let mut clients = clients.clone();
            callers.spawn(async move {
                for _ in 0..ROUNDS {
                    let owned = clients.lock("counter", lease).await.unwrap();
                    // Lost updates would show that two were here.
                    let found = clients.base.kv.range(get("count")).await.unwrap();
                    let found = found.into_inner().kvs;
                    let count: usize = found.first().map_or(0, |kv| {
                        std::str::from_utf8(&kv.value).unwrap().parse().unwrap()
                    });
                    clients.base.put("count", &(count + 1).to_string()).await;
                    clients.unlock(owned.key).await;
                }
            });
        }
        while let Some(ended) = callers.join_next().await {
            ended.unwrap();
        }
        let count = clients.base.kv.range(get("count")).await.unwrap();
        let expected = (CALLERS * ROUNDS).to_string();
        assert_eq!(count.into_inner().kvs[0].value, expected);
    });
}

#[test]
fn two_thousand_wait_for_a_name_and_get_it_in_their_order() {
    const CALLERS: usize = 2000;
    with_server(&["--unsafe-no-fsync"], async |mut clients| {
        let lease = clients.lease().await;
        let owned = clients.lock("crowd", lease).await.unwrap();
        let taken = Arc::new(AtomicBool::new(false));
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut callers = JoinSet::new();
        for _ in 0..CALLERS {
            let (mut clients, taken, order) = (clients.clone(), taken.clone(), order.clone());
            callers.spawn(async move {
                let lease = clients.lease().await;
                let owned = clients.lock("crowd", lease).await.unwrap();
                assert!(!taken.swap(true, Ordering::SeqCst), "two own it");
                order.lock().unwrap().push(owned.key.clone());
                taken.store(false, Ordering::SeqCst);
                clients.unlock(owned.key).await;
            });
        }
        clients.wait_for_keys("crowd/", CALLERS + 1).await;
        let line = clients.by_age("crowd/").await;
        clients.unlock(owned.key).await;
        while let Some(ended) = callers.join_next().await {
            ended.unwrap();
        }
        let expected: Vec<_> = line.kvs.into_iter().skip(1).map(|kv| kv.key).collect();
        assert!(
            *order.lock().unwrap() == expected,
            "somebody jumped the queue"
        );
    });
}

#[test]
fn a_caller_that_goes_away_leaves_no_key() {
    with_server(&[], async |mut clients| {
        let [a, b, c] = [
            clients.lease().await,
            clients.lease().await,
            clients.lease().await,
        ];
        let owned = clients.lock("name", a).await.unwrap();
        let leaving = clients.queue("name", b).await;
        let staying = clients.queue("name", c).await;
        leaving.abort();
        clients.wait_for_keys("name/", 2).await;
        clients.unlock(owned.key).await;
        assert_eq!(answer(staying).await.unwrap().key, format!("name/{c:x}"));
    });
}

#[test]
fn a_lock_needs_a_lease_that_lives() {
    with_server(&[], async |mut clients| {
        let refused = clients.lock("name", 4711).await;
        assert_refused(
            refused,
            Code::Unknown,
            "etcdserver: requested lease not found",
        );
        // Without one the server makes one.
        let owned = clients.lock("name", 0).await.unwrap();
        let all = clients.base.all(0).await;
        assert_eq!(all.kvs[0].key, owned.key);
        assert_ne!(all.kvs[0].lease, 0);
        // A lease that ends while it waits.
        let lease = clients.lease().await;
        let waiting = clients.queue("name", lease).await;
        clients.revoke(lease).await;
        clients.unlock(owned.key).await;
        assert_refused(
            answer(waiting).await,
            Code::Unknown,
            "mutex: session is expired",
        );
        let nothing = clients.lock.unlock(UnlockRequest::default()).await;
        assert_refused(nothing, Code::Unknown, "etcdserver: key is not provided");
        clients.unlock(bytes("no such key")).await;
    });
}

#[test]
fn a_leader_leads_until_it_resigns() {
    const NOT_LEADER: &str = "election: not leader";
    with_server(&[], async |mut clients| {
        let [a, b] = [clients.lease().await, clients.lease().await];
        let nobody = clients.leader("post").await;
        assert_refused(nobody, Code::Unknown, "election: no leader");
        let elected = clients.campaign("post", a, "ann").await.unwrap();
        let leader = elected.leader.clone().unwrap();
        assert_eq!(leader.key, format!("post/{a:x}"));
        assert_eq!(
            (&leader.name[..], leader.rev, leader.lease),
            (&b"post"[..], 2, a)
        );
        assert_eq!(revision(elected.header), 2);
        // Another campaign of the same lease only changes the value.
        let again = clients.campaign("post", a, "anna").await.unwrap();
        assert_eq!(again.leader, elected.leader);
        assert_eq!(clients.leader("post").await.unwrap(), "anna");
        let (rival, waiting) = (clients.clone(), clients.clone());
        let rival = tokio::spawn(async move { rival.campaign("post", b, "bob").await });
        clients.wait_for_keys("post/", 2).await;
        assert_eq!(
            clients
                .proclaim(elected.leader.as_ref(), "ann")
                .await
                .unwrap(),
            5
        );
        assert_eq!(waiting.leader("post").await.unwrap(), "ann");
        assert!(!rival.is_finished());
        clients.resign(elected.leader.as_ref()).await.unwrap();
        let next = answer(rival).await.unwrap();
        assert_eq!(next.leader.unwrap().lease, b);
        assert_eq!(clients.leader("post").await.unwrap(), "bob");
        // Resigning twice does no harm; proclaiming does.
        clients.resign(elected.leader.as_ref()).await.unwrap();
        assert_refused(
            clients.proclaim(elected.leader.as_ref(), "x").await,
            Code::Unknown,
            NOT_LEADER,
        );
        let missing = "\"leader\" field must be provided";
        assert_refused(clients.proclaim(None, "x").await, Code::Unknown, missing);
        assert_refused(clients.resign(None).await, Code::Unknown, missing);
    });
}

#[test]
fn observers_are_told_of_every_leader_and_value() {
    with_server(&[], async |mut clients| {
        let [a, b] = [clients.lease().await, clients.lease().await];
        let mut observing = clients.election.clone();
        let observing = tokio::spawn(async move {
            // An etcd begins to answer with its first message only.
            let request = LeaderRequest {
                name: bytes("post"),
            };
            let mut told = observing.observe(request).await.unwrap().into_inner();
            let mut values = Vec::new();
            while values.last() != Some(&bytes("end")) {
                let next = told.message().await.unwrap().unwrap();
                assert!(next.header.unwrap().revision >= next.kv.as_ref().unwrap().mod_revision);
                values.push(next.kv.unwrap().value);
            }
            values
        });
        // It may begin to look while there is no leader yet, or see the first one's first value.
        let ann = clients.campaign("post", a, "1").await.unwrap().leader;
        let rival = clients.clone();
        let rival = tokio::spawn(async move { rival.campaign("post", b, "3").await });
        clients.wait_for_keys("post/", 2).await;
        clients.proclaim(ann.as_ref(), "2").await.unwrap();
        clients
            .base
            .kv
            .delete_range(delete(&format!("post/{a:x}")))
            .await
            .unwrap();
        let bob = answer(rival).await.unwrap().leader;
        clients.proclaim(bob.as_ref(), "end").await.unwrap();
        let values = answer(observing).await;
        let expected: Vec<_> = ["1", "2", "3", "end"].map(bytes).into();
        // Nothing comes twice or in another order; what was over before it looked may be missing.
        let mut rest = expected.iter();
        assert!(
            values.iter().all(|value| rest.any(|e| e == value)),
            "{values:?}"
        );
    });
}
