//! Everything at once while members are killed, one after another.
//!
//! `VARVE_KILLS` says how many kills there are; CI has few of them.
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex as StdMutex};
use std::time::Duration;

use tokio::task::JoinSet;
use varve_client::proto::etcdserverpb::{TxnRequest, WatchCreateRequest};
use varve_client::{
    Cache, Client, Election, LockGuard, Mutex, Operation as _, Session, delete, put, watch_prefix,
};

use crate::cluster::{self, Cluster, retry, with_processes};
use crate::watch::until_end;

/// The number of kills. It also scales the deadline of each test.
pub(crate) fn kill_count() -> usize {
    std::env::var("VARVE_KILLS").map_or(4, |kills| kills.parse().unwrap())
}

/// Something that only one may be in at a time, with a number that grows from one to the next.
#[derive(Clone, Default)]
struct Room {
    is_taken: Arc<AtomicBool>,
    last: Arc<AtomicI64>,
    visits: Arc<AtomicI64>,
}

impl Room {
    fn enter(&self, number: i64) {
        assert!(!self.is_taken.swap(true, Ordering::SeqCst), "two are in");
        let last = self.last.swap(number, Ordering::SeqCst);
        assert!(last < number, "{number} came after {last}");
    }

    fn leave(&self) {
        self.visits.fetch_add(1, Ordering::SeqCst);
        self.is_taken.store(false, Ordering::SeqCst);
    }
}

/// Adds 1 to a counter with a read and a write, which loses no update only if nobody else does so meanwhile.
async fn count(client: &Client, held: &LockGuard) {
    let read = retry(|| client.get("counter")).await.kvs;
    let value = read
        .first()
        .map_or("0", |kv| str::from_utf8(&kv.value).unwrap());
    let next = value.parse::<i64>().unwrap() + 1;
    let request = TxnRequest {
        // An attempt whose server died may take effect late: it must not do so after the lock was given on.
        compare: vec![held.is_owner()],
        success: vec![put("counter", next.to_string()).operation()],
        ..Default::default()
    };
    let response = retry(|| client.txn(request.clone())).await;
    assert!(response.succeeded, "the lock was lost");
}

async fn lock(client: Client, session: Session, room: Room, is_over: Arc<AtomicBool>) {
    let mutex = Mutex::new(&session, "l");
    while !is_over.load(Ordering::Relaxed) {
        // The call may have died with its server.
        let Ok(held) = mutex.lock().await else {
            continue;
        };
        room.enter(held.revision());
        count(&client, &held).await;
        room.leave();
        drop(held.unlock().await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn lead(session: Session, room: Room, is_over: Arc<AtomicBool>) {
    let election = Election::new(&session, "e");
    while !is_over.load(Ordering::Relaxed) {
        let Ok(leading) = election.campaign("x").await else {
            continue;
        };
        room.enter(leading.revision());
        tokio::time::sleep(Duration::from_millis(10)).await;
        room.leave();
        drop(leading.resign().await);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Puts, deletes, and changes several keys at once.
async fn write(client: Client, writer: i64, is_over: Arc<AtomicBool>) {
    let mut n = 0;
    while !is_over.load(Ordering::Relaxed) {
        n += 1;
        let key = format!("w/{writer}/{}", n % 7);
        let mut success = vec![put(key.clone(), n.to_string()).operation()];
        if n % 5 == 0 {
            success = vec![
                delete(key).operation(),
                put(format!("w/{writer}/both"), n.to_string()).operation(),
            ];
        }
        let request = TxnRequest {
            success,
            ..Default::default()
        };
        // Whether a lost one was carried out is what the history tells.
        drop(client.txn(request).await);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Reads a cache until the end. No read is older than the one before.
fn read(cache: &Cache, is_over: &AtomicBool) -> u64 {
    let (mut last, mut reads) = (0, 0);
    while !is_over.load(Ordering::Relaxed) {
        let key = cache.get("w/0/both").map_or(0, |kv| kv.mod_revision);
        let revision = cache.revision();
        assert!(last <= revision && key <= revision);
        last = revision;
        reads += 1;
        std::thread::sleep(Duration::from_micros(100));
    }
    reads
}

fn no_event_is_lost_or_doubled_and_no_lock_shared_while_members_are_killed(server: &Path) {
    let kills = kill_count();
    with_processes(server, 3, &[], async |mut cluster: Cluster| {
        let client = cluster.client().with_timeout(Duration::from_secs(5));
        let is_over = Arc::new(AtomicBool::new(false));
        let mut watchers = Vec::new();
        for _ in 0..3 {
            watchers.push(client.watch(watch_prefix("w/")).await.unwrap());
        }
        let from = watchers[0].revision() + 1;
        let cache = Cache::new(&client, "w/").await.unwrap();
        let told = Arc::new(StdMutex::new(Vec::new()));
        let subscription = cache.on_change({
            let told = Arc::clone(&told);
            move |change| {
                let event = (change.revision, change.key().to_vec());
                told.lock().unwrap().push(event);
            }
        });
        let reader = std::thread::spawn({
            let (cache, is_over) = (cache.clone(), Arc::clone(&is_over));
            move || read(&cache, &is_over)
        });
        let (locked, led) = (Room::default(), Room::default());
        let mut tasks = JoinSet::new();
        for n in 0..2 {
            let session = Session::new(&client, 120).await.unwrap();
            // Two tasks of each session want the lock.
            for _ in 0..2 {
                let (client, session) = (client.clone(), session.clone());
                tasks.spawn(lock(client, session, locked.clone(), Arc::clone(&is_over)));
            }
            tasks.spawn(lead(session, led.clone(), Arc::clone(&is_over)));
            tasks.spawn(write(client.clone(), n, Arc::clone(&is_over)));
        }
        let mut events = tokio::spawn(async move {
            let mut seen = Vec::new();
            for mut watcher in watchers {
                seen.push(until_end(&mut watcher).await);
            }
            seen
        });
        // Each kill can stall every task for a request timeout, so let them make progress first.
        let is_unused = |room: &Room| room.visits.load(Ordering::SeqCst) == 0;
        while cache.get("w/0/both").is_none() || is_unused(&locked) || is_unused(&led) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        for kill in 0..kills {
            let member = (kill * 2 + kill / 3) % 3;
            tokio::time::sleep(Duration::from_millis(100)).await;
            cluster.kill(member);
            tokio::time::sleep(Duration::from_millis(fastrand::u64(0..700))).await;
            cluster.restart(member);
            cluster.answers(member).await;
            assert!(
                !events.is_finished(),
                "a watcher ended: {:?}",
                (&mut events).await
            );
        }
        is_over.store(true, Ordering::Relaxed);
        while let Some(task) = tasks.join_next().await {
            task.unwrap();
        }
        let end = cluster::put(&client, "w/end", String::new()).await;
        // The history, read by a watcher that nothing happens to.
        let history = WatchCreateRequest {
            start_revision: from,
            ..watch_prefix("w/")
        };
        let expected = until_end(&mut client.watch(history).await.unwrap()).await;
        for seen in events.await.unwrap() {
            assert_eq!(seen, expected);
        }
        cache.wait_for(end).await.unwrap();
        let reads = reader.join().unwrap();
        // Callbacks come after what reads show.
        while told
            .lock()
            .unwrap()
            .last()
            .is_none_or(|(revision, _)| *revision < end)
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        drop(subscription);
        let mut told = told.lock().unwrap().clone();
        told.retain(|(_, key)| key != b"w/end");
        assert_eq!(told, expected);
        let counter = client.get("counter").await.unwrap().kvs.remove(0).value;
        let visits = locked.visits.load(Ordering::SeqCst);
        assert_eq!(counter, visits.to_string());
        let terms = led.visits.load(Ordering::SeqCst);
        let events = expected.len();
        eprintln!("{kills} kills: {events} events, {visits} locks, {terms} terms, {reads} reads");
        assert!(events > kills && visits > 0 && terms > 0 && reads > 0);
    });
}

#[test]
fn varve() {
    no_event_is_lost_or_doubled_and_no_lock_shared_while_members_are_killed(&cluster::varve());
}

/// etcd 3.5.0 to 3.5.2 are left out, because a killed member can skip an entry and then serve a deleted lock key.
#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36), etcd 3.7 (VARVE_ETCD37)"]
fn etcd() {
    for name in ["VARVE_ETCD36", "VARVE_ETCD37"] {
        let server = varve_testkit::required_path(name);
        no_event_is_lost_or_doubled_and_no_lock_shared_while_members_are_killed(&server);
    }
}
