use super::*;
use crate::config::{Environment, InitialCluster, Parsed};

const A: &str = "a=http://127.0.0.1:1";
const B: &str = "b=http://127.0.0.1:2";
const C: &str = "c=http://127.0.0.1:3";

fn config(flags: &str) -> Config {
    let args: Vec<_> = flags.split(' ').map(str::to_owned).collect();
    match Config::parse(&args, &Environment::default()).unwrap() {
        Parsed::Run(run) => run.config,
        other => panic!("{other:?}"),
    }
}

fn members(list: &[&str]) -> Vec<Member> {
    let cluster = InitialCluster::parse(&list.join(",")).unwrap();
    cluster.members("another token").unwrap()
}

#[tokio::test]
async fn only_peers_that_the_history_does_not_explain_are_unknown() {
    let (moved, named) = ("b=http://127.0.0.1:9", "x=unix://b:0");
    for (listed, join, stored, has_run, removed, unknown) in [
        (&[A, B, C][..], "", &[A][..], true, 0, 2),
        (
            &[A, B, C],
            " --join=http://127.0.0.1:9",
            &[A, B],
            true,
            0,
            0,
        ),
        (&[A], "", &[A, B, C], true, 0, 0),
        (&[A, B, C], "", &[A], true, 2, 0),
        (&[A, B, C], "", &[A], true, 1, 2),
        (&[A, B], "", &[A, moved], true, 0, 0),
        (&[A, B], "", &[A, moved], false, 0, 1),
        (&[A, "b=unix://b:0"], "", &[A, named], true, 0, 0),
        (&["default=http://localhost:2380"], "", &[A, B], true, 0, 0),
    ] {
        let mut cluster = Cluster::new(1, 1);
        for mut member in members(stored) {
            member.client_urls.extend(has_run.then(String::new));
            cluster.restore_member(member);
        }
        (1..=removed).for_each(|id| cluster.restore_removed(id));
        let flags = format!("--name=a --initial-cluster={}{join}", listed.join(","));
        let found = unknown_peers(&config(&flags), &cluster).await;
        assert_eq!(found.len(), unknown, "{flags} {stored:?}: {found:?}");
    }
}

#[tokio::test]
async fn only_a_chosen_url_that_leads_elsewhere_differs() {
    let resolved = varve_rpc::resolve("localhost", 1).await.unwrap()[0];
    let own = &members(&[&format!("a=http://{resolved}")])[0];
    for (url, differs) in [
        ("", false),
        ("http://localhost:2380", false),
        ("http://127.0.0.1:0", false),
        ("http://localhost:1", false),
        ("http://localhost:2", true),
        ("https://localhost:1", true),
    ] {
        let config = config(&format!("--initial-advertise-peer-urls={url}"));
        assert_eq!(has_other_urls(&config, own).await, differs, "{url}");
    }
}

#[tokio::test]
async fn a_list_is_stale_unless_it_has_every_voter_and_only_members() {
    let moved = "b=http://127.0.0.1:9";
    for (listed, voters, learners, is_stale) in [
        (&[A, B][..], &[A, B][..], &[C][..], false),
        (&[A, B, C], &[A, B], &[C], false),
        (&[A, B], &[A, B, C], &[], true),
        (&[A, B, C], &[A, B], &[], true),
        (&[A, B], &[A, moved], &[], true),
    ] {
        let mut cluster = Cluster::new(1, 1);
        for (list, is_learner) in [(voters, false), (learners, true)] {
            for member in members(list) {
                cluster.restore_member(Member {
                    is_learner,
                    ..member
                });
            }
        }
        let config = config(&format!("--name=a --initial-cluster={}", listed.join(",")));
        assert_eq!(
            is_list_stale(&config, &cluster).await,
            is_stale,
            "{listed:?} {voters:?}"
        );
    }
}
