use super::*;
use crate::config::{Environment, Parsed};

const OWN_URL: &str = "http://10.0.0.4:2380";

fn member(id: u64, name: &str, url: &str, is_learner: bool) -> Member {
    Member {
        id,
        peer_urls: vec![url.to_owned()],
        is_learner,
        name: name.to_owned(),
        client_urls: Vec::from_iter((!name.is_empty()).then(|| url.to_owned())),
    }
}

fn recorded(member_id: Option<u64>) -> Traces {
    let record = JoinRecord {
        cluster_id: 7,
        member_id,
        promotes: true,
        peers: String::new(),
    };
    Traces {
        record: Some(record),
        rejoined_cluster: None,
    }
}

/// The step of the member `d` in a cluster of the voter `a` and `other`.
fn step(flags: &str, other: Option<Member>, traces: &Traces) -> Step {
    let line = format!(
        "--name=d --join=http://10.0.0.1:2379 --initial-advertise-peer-urls={OWN_URL} {flags}"
    );
    let args: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
    let Ok(Parsed::Run(run)) = Config::parse(&args, &Environment::default()) else {
        panic!("{line}");
    };
    let mut cluster = Cluster::new(7, 0);
    cluster.restore_member(member(1, "a", "http://10.0.0.1:2380", false));
    let listed = other.clone().filter(|other| other.peer_urls == [OWN_URL]);
    if let Some(other) = other {
        cluster.restore_member(other);
    }
    next_step(&run.config, &cluster, listed.as_ref(), traces)
}

#[track_caller]
fn assert_stops(step: &Step, cause: &str) {
    assert!(
        matches!(step, Step::Stop(what, _) if what.contains(cause)),
        "{step:?}"
    );
}

#[test]
fn only_a_learner_that_added_itself_is_promoted() {
    for (traces, promotes) in [
        (Traces::default(), false),
        (recorded(None), true),
        (recorded(Some(4)), true),
        // An operator has removed that learner and added another.
        (recorded(Some(3)), false),
    ] {
        let found = step("", Some(member(4, "", OWN_URL, true)), &traces);
        assert_eq!(found, Step::Start { id: 4, promotes }, "{traces:?}");
    }
}

#[test]
fn a_member_that_had_an_id_is_not_added_again() {
    assert_eq!(step("", None, &Traces::default()), Step::Add);
    assert_eq!(step("", None, &recorded(None)), Step::Add);
    assert_stops(&step("", None, &recorded(Some(4))), "removed");
    let rejoined = |id| Traces {
        record: None,
        rejoined_cluster: Some(id),
    };
    assert_stops(&step("--auto-rejoin", None, &rejoined(7)), "removed");
    assert_stops(&step("", None, &rejoined(8)), "began to join cluster 8");
    let moved = Some(member(4, "", "http://10.0.0.5:2380", true));
    assert_stops(&step("", moved, &recorded(Some(4))), "another peer URL");
}

#[test]
fn only_auto_rejoin_replaces_a_member_and_only_one_of_the_same_name() {
    let none = Traces::default();
    let staged = member(4, "", &placeholder(&[OWN_URL.to_owned()]), true);
    for own in [member(4, "d", OWN_URL, false), staged] {
        assert_stops(&step("", Some(own.clone()), &none), "has run before");
        assert_eq!(step("--auto-rejoin", Some(own), &none), Step::Rejoin);
    }
    let other = Some(member(4, "b", OWN_URL, false));
    assert_stops(&step("--auto-rejoin", other, &none), "already has");
}

#[test]
fn a_new_member_needs_a_name_an_address_and_a_slot() {
    let none = Traces::default();
    assert_stops(&step("--name=a", None, &none), "already named");
    let local = "--initial-advertise-peer-urls=http://localhost:2380";
    assert_stops(&step(local, None, &none), "advertises localhost");
    let standby = Some(member(2, "b", "http://10.0.0.2:2380", true));
    assert!(matches!(step("", standby.clone(), &none), Step::Wait(_)));
    assert_eq!(step("--max-learners=2", standby, &none), Step::Add);
}
