//! Each refusal, and the nearest evidence that allows a start.
use super::*;

/// An empty `message` means that the start is allowed.
fn check(evidence: Evidence<'_>, message: &str) -> Option<advice::Advice> {
    let (case, error) = (format!("{evidence:?}"), decide(evidence).err());
    let text = error.as_ref().map_or_default(ToString::to_string);
    assert_eq!(text.is_empty(), message.is_empty(), "{case}: {text}");
    assert!(text.contains(message), "{case}: {text}");
    error?.next_step()
}

#[test]
fn a_directory_that_no_engine_may_open_is_refused() {
    use EngineKind::{Btree, Custom, Lsm};
    let dir = Path::new("d");
    let root = |is_dir, has_proxy| Evidence::Root {
        path: dir,
        is_dir,
        has_proxy,
    };
    let engines = |present, asked, custom, locks_memory| {
        Evidence::Engines(Engines {
            dir,
            present,
            foreign: None,
            asked,
            custom,
            locks_memory,
        })
    };
    let unused = |recoverable_index| Evidence::UnusedFile {
        found: TwoDatabases {
            dir,
            engine: "lsm",
            file: ("d/db".into(), 9),
            store: ("d/lsm".into(), 5),
        },
        recoverable_index,
    };
    let release = |compat, enable_v2| Evidence::Release {
        found: (3, 6),
        compat,
        enable_v2,
    };
    for (evidence, message) in [
        (root(true, false), ""),
        (root(false, false), "d: not a directory"),
        (root(true, true), "d: it belongs to an etcd v2 proxy"),
        (engines(None, Some(Lsm), None, false), ""),
        (engines(Some(Lsm), None, None, false), ""),
        (engines(Some(Btree), Some(Btree), None, true), ""),
        (engines(Some(Lsm), None, None, true), "--memory-mlock"),
        (engines(None, Some(Custom), None, false), "no custom engine"),
        (
            engines(Some(Lsm), Some(Btree), None, false),
            "uses the lsm engine, but --backend is btree",
        ),
        (
            engines(Some(Custom), Some(Btree), Some("mine"), false),
            "uses the mine engine, but the member is configured with btree",
        ),
        (unused(9), ""),
        (unused(8), "To continue with db, move d/lsm out"),
        (release(CompatVersion::V35, true), ""),
        (release(CompatVersion::V36, false), ""),
        (
            release(CompatVersion::V36, true),
            "3.6, which has no v2 API",
        ),
    ] {
        assert_eq!(check(evidence, message), None);
    }
}

#[test]
fn a_member_that_contradicts_its_peers_is_refused() {
    // The voters 1 and 2 and the learner 3 have run, and the learner 4 has not.
    let mut cluster = Cluster::new(7, 0);
    for id in 1..=4 {
        cluster.restore_member(Member {
            id,
            is_learner: id > 2,
            peer_urls: vec![format!("p{id}")],
            client_urls: Vec::from_iter((id < 4).then(|| format!("c{id}"))),
            ..Member::default()
        });
    }
    let running = &cluster;
    let bootstrap = |id| Evidence::Bootstrap { id, running };
    let list = |described, unmatched| Evidence::MemberList {
        running,
        described,
        unmatched: running.member(unmatched),
    };
    let learners = |count| Evidence::Learners { count, limit: 1 };
    let voter = |has_quorum, has_same_log| Evidence::UnlistedVoter {
        id: 10,
        has_quorum,
        has_same_log,
    };
    let (others, unlisted) = (Some(advice::OTHER_MEMBERS), Some(advice::UNLISTED_VOTER));
    for (evidence, message, advice) in [
        (bootstrap(1), "1 has already been", Some(advice::ONE_OF_TWO)),
        (bootstrap(3), "3 has already been", Some(advice::HAS_RUN)),
        (bootstrap(4), "", None),
        (bootstrap(5), "", None),
        (list(4, 0), "", None),
        (list(3, 0), "3=p3 4=p4}: member count is unequal", others),
        (list(4, 2), "for existing member (2, [p2])", others),
        (learners(1), "", None),
        (learners(2), "too many learner members in cluster", None),
        (voter(false, false), "", None),
        (voter(true, false), "lacks the voter a,", unlisted),
        (voter(false, true), "lacks the voter a,", unlisted),
    ] {
        assert_eq!(check(evidence, message), advice, "{message}");
    }
}
