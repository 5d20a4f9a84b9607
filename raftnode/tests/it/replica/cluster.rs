//! Async requests, leadership and learners, with several replicas in one process.
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use tempfile::TempDir;
use varve_raftnode::membership::MembershipError;
use varve_raftnode::{
    Fatal, LeaderWatcher, Leadership, NodeConfig, Replica, ReplicaConfig, ReplicaError,
    ReplicatedState, RequestError,
};
use varve_testkit::{TIMEOUT, wait_for};

use super::{retry, with_timeout};
use crate::example::Port;

const SHORT_TIMEOUT: Duration = Duration::from_secs(1);

/// All commands in order. A command's output is its position.
#[derive(Default)]
struct Log(Vec<String>);

impl ReplicatedState for Log {
    type Output = usize;

    fn apply(&mut self, command: &[u8]) -> usize {
        self.0.push(String::from_utf8(command.to_vec()).unwrap());
        self.0.len() - 1
    }

    fn snapshot(&self) -> Result<Vec<u8>, Fatal> {
        Ok(serde_json::to_vec(&self.0)?)
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), Fatal> {
        self.0 = serde_json::from_slice(snapshot)?;
        Ok(())
    }
}

/// Directories and ports for the members 1 to 4, of which the first `initial` found the cluster.
struct Cluster {
    dir: TempDir,
    ports: [Port; 4],
    initial: u64,
    is_strict: bool,
}

impl Cluster {
    fn new(initial: u64) -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            ports: std::array::from_fn(|_| Port::reserve()),
            initial,
            is_strict: true,
        }
    }

    fn url(&self, id: u64) -> String {
        self.ports[index(id)].url("http")
    }

    fn config(&self, id: u64) -> ReplicaConfig {
        let members = (1..=self.initial).map(|id| (id, self.url(id)));
        let mut config = ReplicaConfig::new(id, self.dir.path().join(id.to_string()), members);
        if id > self.initial {
            config = config.join(self.url(id));
        }
        if self.is_strict {
            config
        } else {
            config.strict_reconfig_check(false)
        }
    }

    fn start(&self, id: u64, request_timeout: Duration) -> Replica<Log> {
        // A child process of a concurrent test holds a stopped member's descriptors between fork and exec.
        wait_for("a start", || {
            let node = NodeConfig {
                snapshot_count: 10,
                catch_up_entries: 2,
                ..with_timeout(request_timeout)
            };
            Replica::start(self.config(id).node_config(node), Log::default()).ok()
        })
    }

    fn wipe(&self, id: u64) {
        std::fs::remove_dir_all(self.dir.path().join(id.to_string())).unwrap();
    }

    /// Waits for each member, because a new one does not vote until it has caught up.
    fn start_three(&self) -> [Replica<Log>; 3] {
        let replicas = [1, 2, 3].map(|id| self.start(id, SHORT_TIMEOUT));
        for replica in &replicas {
            retry(|| replica.read(|_| ()));
        }
        replicas
    }
}

fn index(id: u64) -> usize {
    usize::try_from(id).unwrap() - 1
}

fn log(replica: &Replica<Log>) -> Vec<String> {
    retry(|| replica.read(|log| log.0.clone()))
}

fn learners(replica: &Replica<Log>) -> Vec<u64> {
    let members = retry(|| replica.members());
    let learners = members.iter().filter(|member| member.is_learner);
    learners.map(|member| member.id).collect()
}

/// Polls a request once, which submits it.
fn submit<F: Future + Send>(request: F) -> Pin<Box<F>> {
    let mut request = Box::pin(request);
    let mut context = Context::from_waker(Waker::noop());
    assert!(request.as_mut().poll(&mut context).is_pending());
    request
}

async fn next(watcher: &mut LeaderWatcher, is_wanted: impl Fn(Leadership) -> bool) -> Leadership {
    let found = async {
        loop {
            let change = watcher.next_async().await.unwrap();
            if is_wanted(change) {
                return change;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, found).await.unwrap()
}

/// An election on a slow machine can fail a transfer.
fn transfer(replica: &Replica<Log>, to: Option<u64>) -> u64 {
    wait_for("a transfer", || replica.transfer_leader(to).ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_outcome_is_true_while_the_leader_stops() {
    let cluster = Cluster::new(3);
    let replicas = cluster.start_three().map(Arc::new);
    let first = next(&mut replicas[0].watch_leader(), |c| c.leader.is_some()).await;
    let old_leader = index(first.leader.unwrap());
    let survivor = &replicas[(old_leader + 1) % 3];
    let mut changes = survivor.watch_leader();

    // Each task proposes until its member has stopped, or has completed a command without the old leader.
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..12 {
        let (replica, old_leader) = (replicas[task % 3].clone(), replicas[old_leader].clone());
        tasks.spawn(async move {
            let mut outcomes = Vec::new();
            loop {
                let is_late = old_leader.read_stale(|_| ()).is_err();
                let command = format!("{task}/{}", outcomes.len());
                let outcome = replica.propose_async(&command).await;
                let is_done = matches!(outcome, Ok(_) | Err(ReplicaError::Stopped));
                outcomes.push((command, outcome));
                if is_late && is_done {
                    return outcomes;
                }
            }
        });
    }
    wait_for("some commands", || {
        (survivor.read_stale(|log| log.0.len()).unwrap() > 24).then_some(())
    });
    replicas[old_leader].stop();
    let second = next(&mut changes, |change| {
        change.leader.is_some() && change.leader != first.leader
    });
    assert!(second.await.term > first.term);

    let outcomes = tokio::time::timeout(TIMEOUT, tasks.join_all()).await;
    let log = log(survivor);
    for (command, outcome) in outcomes.unwrap().into_iter().flatten() {
        let count = log.iter().filter(|applied| **applied == command).count();
        match outcome {
            Ok(position) => assert_eq!((&log[position], count), (&command, 1)),
            Err(error) => assert!(count <= usize::from(error.is_outcome_unknown()), "{error}"),
        }
    }
}

#[tokio::test]
async fn a_stop_ends_pending_requests_and_watchers() {
    let cluster = Cluster::new(3);
    let (one, url) = (cluster.start(1, Duration::MAX), cluster.url(4));
    // This read waits for the first leader, without a deadline.
    let first_read = submit(one.read_async(|_| ()));
    let [two, three] = [2, 3].map(|id| cluster.start(id, TIMEOUT));
    first_read.await.unwrap();
    drop((two, three));

    let mut watcher = one.watch_leader();
    let command = submit(one.propose_async("a"));
    let read = submit(one.read_async(|_| ()));
    let addition = submit(one.add_learner_async(4, &url));
    let promotion = submit(one.promote_learner_async(4));
    let removal = submit(one.remove_member_async(3));
    let members = submit(one.members_async());
    let transfer = submit(one.transfer_leader_async(Some(2)));
    let stopped = submit(one.stopped());
    let blocked = std::thread::scope(|scope| {
        let blocked = scope.spawn(|| one.propose("b"));
        one.stop();
        blocked.join().unwrap()
    });
    for result in [
        command.await.map(drop),
        read.await,
        addition.await,
        promotion.await,
        removal.await,
        members.await.map(drop),
        transfer.await.map(drop),
        blocked.map(drop),
    ] {
        let error = result.unwrap_err();
        assert!(matches!(error, ReplicaError::Stopped), "{error}");
        assert!(error.is_outcome_unknown());
    }
    stopped.await.unwrap();
    assert_eq!(watcher.next_async().await, None);
    assert_eq!(watcher.next(), None);
    assert_eq!(one.watch_leader().next(), None);
}

#[tokio::test]
async fn a_dropped_request_is_discarded_only_while_it_waits_for_a_leader() {
    let cluster = Cluster::new(3);
    let one = cluster.start(1, Duration::from_secs(10));
    assert_eq!(one.watch_leader().next().unwrap().leader, None);
    drop(submit(one.propose_async("queued")));
    let _others = [2, 3].map(|id| cluster.start(id, SHORT_TIMEOUT));
    retry(|| one.propose("next"));
    assert_eq!(log(&one)[0], "next");

    // The only voter has no election in which it could lose a command.
    let cluster = Cluster::new(1);
    let single = cluster.start(1, TIMEOUT);
    single.propose_async("first").await.unwrap();
    drop(single.propose_async("never polled"));
    // The state's lock keeps the command from completing before the drop.
    let submit_and_drop = |_: &Log| drop(submit(single.propose_async("submitted")));
    single.read_stale(submit_and_drop).unwrap();
    single.propose_async("last").await.unwrap();
    assert_eq!(log(&single), ["first", "submitted", "last"]);
}

#[tokio::test]
async fn leadership_moves_from_any_member_and_is_reported() {
    let cluster = Cluster::new(3);
    let replicas = cluster.start_three();
    // The request comes from the target, from a third member, and from the leader.
    for (from, to) in [(1, 1), (2, 2), (1, 3), (3, 1)] {
        assert_eq!(transfer(&replicas[index(from)], Some(to)), to);
        for (id, replica) in (1..).zip(&replicas) {
            let change = next(&mut replica.watch_leader(), |c| c.leader.is_some()).await;
            assert_eq!(change.is_leader, change.leader == Some(id));
        }
    }
    assert_ne!(transfer(&replicas[0], None), 1);

    let [one, two, three] = replicas;
    for replica in [&one, &two, &three] {
        let error = wait_for("a leader", || match replica.transfer_leader(Some(9)) {
            Err(ReplicaError::Timeout(_)) => None,
            result => Some(result.unwrap_err()),
        });
        let is_refusal = matches!(error, ReplicaError::Rejected(RequestError::NoTransferee));
        assert!(is_refusal && !error.is_outcome_unknown(), "{error}");
    }

    drop((one, three));
    let one = cluster.start(1, TIMEOUT);
    let error = wait_for("a leader", || match one.transfer_leader(Some(3)) {
        Err(ReplicaError::Rejected(RequestError::NoLeader)) => None,
        result => Some(result.unwrap_err()),
    });
    assert!(matches!(error, ReplicaError::TransferTimedOut), "{error}");
    assert!(error.is_outcome_unknown());
}

#[test]
fn a_learner_is_promoted_only_while_it_runs_and_has_caught_up() {
    let cluster = Cluster::new(1);
    let one = cluster.start(1, TIMEOUT);
    one.add_learner(2, &cluster.url(2)).unwrap();
    // It does not count toward the quorum, and will need a snapshot.
    for n in 0..30 {
        assert_eq!(one.propose(n.to_string()).unwrap(), n);
    }
    let membership_error = |result: Result<(), ReplicaError>| match result {
        Err(ReplicaError::Membership(error)) => error,
        other => panic!("{other:?}"),
    };
    let second = one.add_learner(3, &cluster.url(3));
    assert_eq!(membership_error(second), MembershipError::TooManyLearners);
    let (voter, unknown) = (one.promote_learner(1), one.promote_learner(9));
    assert_eq!(membership_error(voter), MembershipError::MemberNotLearner);
    assert_eq!(membership_error(unknown), MembershipError::IdNotFound);
    let result = one.transfer_leader(Some(2));
    assert!(matches!(result, Err(ReplicaError::Rejected(_))));

    // A learner that has every entry but has stopped would cost the cluster its quorum.
    drop(one);
    let (one, two) = (cluster.start(1, SHORT_TIMEOUT), cluster.start(2, TIMEOUT));
    assert_eq!(log(&two).len(), 30);
    drop(two);
    let error = one.promote_learner(2).unwrap_err();
    assert!(matches!(error, ReplicaError::LearnerNotReady), "{error}");
    assert!(!error.is_outcome_unknown());
    assert_eq!(learners(&one), [2]);

    drop(one);
    let one = cluster.start(1, TIMEOUT);
    let two = std::thread::scope(|scope| {
        let promotion = scope.spawn(|| one.promote_learner(2));
        let two = cluster.start(2, SHORT_TIMEOUT);
        promotion.join().unwrap().unwrap();
        two
    });
    assert_eq!((learners(&two), log(&two).len()), (vec![], 30));
}

#[test]
fn a_learner_promotes_itself_but_a_follower_cannot() {
    let cluster = Cluster::new(2);
    let replicas = [1, 2, 3].map(|id| cluster.start(id, SHORT_TIMEOUT));
    let [one, _, three] = &replicas;
    let result = three.promote_learner(3);
    assert!(matches!(result, Err(ReplicaError::LearnerNotReady)));
    // A retry after an unknown outcome may find the change applied.
    let change = |request: &dyn Fn() -> Result<(), ReplicaError>, repeated| {
        wait_for("a membership change", || match request() {
            Err(ReplicaError::Membership(error)) => {
                assert_eq!(error, repeated);
                Some(())
            }
            result => result.ok(),
        });
    };
    let add = || one.add_learner(3, &cluster.url(3));
    change(&add, MembershipError::IdExists);
    assert_eq!(learners(three), [3]);

    // The learner is stopped, so that a follower that has just become the leader cannot promote it either.
    three.stop();
    wait_for("a follower's refusal", || {
        let follower = replicas[..2].iter().find(|r| !r.status().is_leader)?;
        let error = follower.promote_learner(3).unwrap_err();
        assert!(!error.is_outcome_unknown(), "{error}");
        matches!(error, ReplicaError::NotLeader).then_some(())
    });

    let three = cluster.start(3, SHORT_TIMEOUT);
    let promote = || three.promote_learner(3);
    change(&promote, MembershipError::MemberNotLearner);
    // The quorum now depends on it.
    assert!(learners(&replicas[1]).is_empty());
    one.stop();
    retry(|| three.propose("a"));
    assert_eq!(log(&replicas[1])[0], "a");
}

/// Waits until a voter is removed. An attempt that timed out may have done that.
fn remove(replica: &Replica<Log>, id: u64) {
    retry(|| match replica.remove_member(id) {
        Err(ReplicaError::Membership(MembershipError::IdRemoved)) => Ok(()),
        result => result,
    });
}

#[test]
fn a_change_that_would_lose_the_quorum_is_refused() {
    let cluster = Cluster::new(3);
    let replicas = [1, 2].map(|id| cluster.start(id, SHORT_TIMEOUT));
    let assert_refused = |change: &dyn Fn() -> Result<(), ReplicaError>| {
        let error = wait_for("a leader", || {
            Some(change().unwrap_err()).filter(|error| !error.is_outcome_unknown())
        });
        assert!(
            error.to_string().contains("unreachable voters [3]"),
            "{error}"
        );
    };
    for replica in &replicas {
        assert_refused(&|| replica.remove_member(2));
        assert_refused(&|| replica.add_member(4, &cluster.url(4)));
    }
    remove(&replicas[0], 3);
    retry(|| replicas[1].propose("a"));
}

#[test]
fn a_cluster_that_lost_its_quorum_is_recovered_from_one_member() {
    let cluster = Cluster {
        is_strict: false,
        ..Cluster::new(3)
    };
    let [one, two] = [1, 2].map(|id| cluster.start(id, SHORT_TIMEOUT));
    // This is enough for a snapshot.
    for n in 0..25 {
        retry(|| one.propose(n.to_string()));
    }
    transfer(&one, Some(1));
    let before = log(&one);
    remove(&one, 2);
    assert!(matches!(one.members(), Err(ReplicaError::Timeout(_))));

    for (id, cause) in [(1, "locked"), (3, "it has no log")] {
        let error = cluster.config(id).force_new_cluster().unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    drop((one, two));
    wait_for("the lock", || cluster.config(1).force_new_cluster().ok());
    let one = cluster.start(1, TIMEOUT);
    assert_eq!(log(&one), before);
    assert_eq!(one.members().unwrap().len(), 1);
    one.add_member(4, &cluster.url(4)).unwrap();
    assert_eq!(log(&cluster.start(4, SHORT_TIMEOUT)), before);
}

#[test]
fn a_force_at_every_start_does_not_evict_the_members_that_joined() {
    let cluster = Cluster::new(1);
    let force = || {
        wait_for("the lock", || {
            let result = cluster.config(1).force_new_cluster();
            let result = result.map_err(|error| error.to_string());
            Some(result).filter(|it| !it.as_ref().is_err_and(|error| error.contains("locked")))
        })
    };
    cluster.start(1, TIMEOUT).propose("a").unwrap();
    for _ in 0..2 {
        force().unwrap();
        assert_eq!(log(&cluster.start(1, TIMEOUT)), ["a"]);
    }
    force().unwrap();
    let one = cluster.start(1, TIMEOUT);
    one.add_learner(2, &cluster.url(2)).unwrap();
    drop(one);
    for _ in 0..2 {
        let error = force().unwrap_err();
        assert!(error.contains("members have joined since"), "{error}");
        assert_eq!(learners(&cluster.start(1, TIMEOUT)), [2]);
    }
    drop(cluster.start(1, TIMEOUT));
    force().unwrap();
    assert_eq!(learners(&cluster.start(1, TIMEOUT)), [0; 0]);
}

#[test]
fn a_wiped_member_does_not_elect_one_that_lacks_a_command() {
    let cluster = Cluster::new(3);
    let [one, two, three] = cluster.start_three();
    retry(|| three.propose("old"));
    drop(three);
    retry(|| one.propose("acknowledged"));
    let before = log(&one);
    drop((one, two));
    cluster.wipe(2);

    let three = cluster.start(3, SHORT_TIMEOUT);
    for _ in 0..2 {
        let _two = cluster.start(2, SHORT_TIMEOUT);
        assert!(three.read(|log| log.0.clone()).is_err());
    }
    let (one, two) = (cluster.start(1, TIMEOUT), cluster.start(2, SHORT_TIMEOUT));
    assert_eq!(log(&two), before);
    retry(|| two.propose("b"));
    let before = log(&two);
    // It has its vote again, also after a restart.
    drop((one, two));
    assert_eq!(log(&cluster.start(2, SHORT_TIMEOUT)), before);
}

/// The founder's log begins with a membership in which it is the only voter.
#[test]
fn either_of_two_voters_catches_up_from_the_other() {
    let cluster = Cluster::new(1);
    let one = cluster.start(1, TIMEOUT);
    one.propose("a").unwrap();
    one.add_member(2, &cluster.url(2)).unwrap();
    wait_for("the leader to step down", || {
        (!one.status().is_leader).then_some(())
    });
    assert_eq!(log(&cluster.start(2, SHORT_TIMEOUT)), ["a"]);
    drop(one);
    cluster.wipe(1);

    let two = cluster.start(2, SHORT_TIMEOUT);
    // It dials the founder only once it has replayed its log.
    wait_for("the replay", || {
        (two.read_stale(|log| log.0.len()).unwrap() == 1).then_some(())
    });
    let one = cluster.start(1, SHORT_TIMEOUT);
    assert_eq!(log(&one), ["a"]);
    assert_eq!(log(&two), ["a"]);
}

#[test]
fn a_removed_member_cannot_force_a_new_cluster() {
    let cluster = Cluster::new(2);
    let [one, two] = [1, 2].map(|id| cluster.start(id, TIMEOUT));
    transfer(&one, Some(1));
    retry(|| two.propose("a"));
    // With two voters, the removal commits only once both have stored it.
    remove(&one, 2);
    drop((one, two));
    let error = wait_for("the lock", || {
        let error = cluster.config(2).force_new_cluster().unwrap_err();
        Some(error.to_string()).filter(|error| !error.contains("locked"))
    });
    assert!(error.contains("was removed"), "{error}");
}
