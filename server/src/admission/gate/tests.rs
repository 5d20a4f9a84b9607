use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::*;

type Waiter = (&'static str, BoxFuture<'static, Option<Permit>>);

fn request(
    gate: &Arc<Gate>,
    user: &'static str,
    connection: u64,
    cost: u64,
) -> BoxFuture<'static, Option<Permit>> {
    let gate = Arc::clone(gate);
    let claim = Claim {
        weight: cost.min(10),
        cost,
        bytes: 0,
    };
    async move {
        let connection = ConnectionId::Local(connection);
        gate.acquire(&Principal::User(user.into()), connection, claim)
            .await
    }
    .boxed()
}

fn queue(
    gate: &Arc<Gate>,
    user: &'static str,
    connection: u64,
    cost: u64,
) -> BoxFuture<'static, Option<Permit>> {
    let mut request = request(gate, user, connection, cost);
    assert!((&mut request).now_or_never().is_none());
    request
}

/// Releases one permit at a time, and returns the labels in the order of admission.
fn run(mut running: Permit, mut waiters: Vec<Waiter>) -> String {
    let mut order = String::new();
    while !waiters.is_empty() {
        drop(running);
        let admitted = waiters
            .iter_mut()
            .enumerate()
            .find_map(|(i, (_, waiter))| Some((i, waiter.now_or_never()?)));
        let (i, permit) = admitted.expect("a released permit admits a request");
        order += waiters.remove(i).0;
        running = permit.unwrap();
    }
    order
}

fn full(light: u64, max_queued_bytes: usize) -> (Arc<Gate>, Permit) {
    let gate = Arc::new(Gate::new(10, light, max_queued_bytes));
    let permit = gate.try_acquire(10).unwrap();
    assert!(gate.try_acquire(light + 1).is_none());
    (gate, permit)
}

#[test]
fn more_connections_do_not_give_a_user_a_larger_share() {
    let (gate, permit) = full(0, usize::MAX);
    let mut waiters: Vec<Waiter> = (0..6)
        .map(|i| ("n", queue(&gate, "noisy", i, 10)))
        .collect();
    waiters.extend((0..3).map(|_| ("m", queue(&gate, "modest", 9, 10))));
    assert_eq!(run(permit, waiters), "nmnmnmnnn");
}

#[test]
fn connections_of_one_user_share_by_cost() {
    let (gate, permit) = full(0, usize::MAX);
    let mut waiters: Vec<Waiter> = (0..3).map(|_| ("H", queue(&gate, "k8s", 1, 35))).collect();
    waiters.extend((0..7).map(|_| ("l", queue(&gate, "k8s", 2, 10))));
    assert_eq!(run(permit, waiters), "lllHlllHlH");
}

#[test]
fn a_light_request_from_an_idle_connection_does_not_wait() {
    let (gate, _permit) = full(2, usize::MAX);
    let _heavy = queue(&gate, "noisy", 1, 10);
    let _behind_its_own = queue(&gate, "noisy", 1, 1);
    let express: Vec<_> = (2..5)
        .map(|i| request(&gate, "modest", i, 2).now_or_never().unwrap())
        .collect();
    assert!(express.iter().all(Option::is_some));
    let _beyond_the_lane = queue(&gate, "modest", 5, 2);
}

#[test]
fn a_smaller_capacity_spares_light_requests_and_a_larger_one_admits_the_queue() {
    let gate = Arc::new(Gate::new(100, 2, usize::MAX));
    gate.set_capacity(10);
    let _running = gate.try_acquire(10).unwrap();
    let express: Vec<_> = std::iter::from_fn(|| gate.try_acquire(2)).collect();
    assert_eq!(express.len(), 25);
    let queued = queue(&gate, "noisy", 1, 10);
    gate.set_capacity(20);
    drop(queued.now_or_never().unwrap().unwrap());
    assert_eq!([gate.take_peak(), gate.take_peak()], [20, 10]);
}

#[test]
fn a_caller_that_leaves_frees_its_place_and_its_permit() {
    let (gate, permit) = full(0, usize::MAX);
    let [queued, admitted, last] = [1, 2, 3].map(|i| queue(&gate, "a", i, 10));
    drop(queued);
    drop(permit);
    drop(admitted);
    drop(last.now_or_never().unwrap().unwrap());
    assert_eq!(
        (
            gate.in_flight.weight(),
            gate.waiting.load(SeqCst),
            gate.backlog.lock().bytes
        ),
        (0, 0, 0)
    );
}

#[test]
fn a_full_queue_rejects_only_the_connection_that_filled_it() {
    let (gate, _permit) = full(0, 128 * CALL_BYTES);
    let _flood: Vec<_> = (0..129).map(|_| queue(&gate, "noisy", 1, 10)).collect();
    assert!(
        request(&gate, "noisy", 1, 10)
            .now_or_never()
            .unwrap()
            .is_none()
    );
    let _modest = [(); 2].map(|()| queue(&gate, "modest", 2, 10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_wakeup_is_lost_between_threads() {
    let gate = Arc::new(Gate::new(10, 2, usize::MAX));
    let mut tasks = tokio::task::JoinSet::new();
    for connection in 0..8 {
        let gate = Arc::clone(&gate);
        tasks.spawn(async move {
            for i in 0..2000 {
                let permit = match gate.try_acquire(1 + i % 12) {
                    None if i % 7 == 0 => {
                        request(&gate, "a", connection, 10).now_or_never().flatten()
                    }
                    None => request(&gate, "a", connection, 1 + i % 12).await,
                    permit => permit,
                };
                tokio::task::yield_now().await;
                drop(permit);
            }
        });
    }
    tasks.join_all().await;
    assert_eq!(
        (
            gate.in_flight.weight(),
            gate.express.weight(),
            gate.waiting.load(SeqCst)
        ),
        (0, 0, 0)
    );
}

#[test]
fn a_reset_admits_the_queue_and_voids_older_tickets() {
    let (gate, old) = full(5, usize::MAX);
    let old_express = gate.try_acquire(5).unwrap();
    let queued = queue(&gate, "user", 1, 10);
    gate.reset();
    let new = queued.now_or_never().unwrap();
    drop((old, old_express));
    assert_eq!((gate.in_flight.weight(), gate.express.weight()), (10, 0));
    drop(new);
    assert_eq!(gate.in_flight.weight(), 0);
}
