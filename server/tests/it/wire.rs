//! What clients of all languages can send: frame by frame, beside genuine etcds.
//!
//! etcd's HTTP/2 and gRPC come from Go, which lets through much that it never looks at. Every request here
//! is made of bytes and sent to Varve, an etcd 3.5.1 and an etcd 3.6; a case without a reason of its own
//! must end as it does in the newest.

mod cases;
mod forge;

use super::cluster::group::{etcd, etcd_36};
use super::harness::{Member, Program, binary, require_varve, scratch};
use cases::{Case, Expect, cases};

/// How each request of each case ended at a server of this program.
fn answers(program: Program, cases: &[Case]) -> Vec<Vec<String>> {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.program = program;
    let mut server = member.start();
    let address = (member.address, super::harness::CLIENT_PORT).into();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let ended = cases
        .iter()
        .map(|case| {
            let mut ended = runtime.block_on(forge::ask(address, &case.requests));
            // There are requests that end an etcd 3.5.1. Its connections close before it is gone, in any order
            // with its listener: only an answer shows that it lives.
            let refused = ended.iter().any(|one| one != "served");
            if refused && server.get("/health").is_none() {
                server.wait_end();
                ended = vec!["the server ended".to_owned()];
                server = member.start();
            }
            ended
        })
        .collect();
    server.stop();
    ended
}

#[test]
fn frames_handled_differently_from_etcd_get_their_documented_response() {
    require_varve();
    let cases = cases();
    let ours = answers(binary(), &cases);
    let mut wrong = Vec::new();
    for (case, ours) in cases.iter().zip(&ours) {
        if let Expect::Ours(answer, reason) = case.expect
            && ours.iter().any(|ours| !ours.starts_with(answer))
        {
            let name = &case.name;
            wrong.push(format!("{name}: {ours:?}, not {answer:?} ({reason})"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36)"]
fn what_etcd_takes_from_a_client_is_taken() {
    require_varve();
    let mut cases = cases();
    cases.retain(|case| matches!(case.expect, Expect::AsEtcd));
    let ours = answers(binary(), &cases);
    let mut wrong = Vec::new();
    let theirs = answers(etcd_36().unwrap(), &cases);
    for ((case, ours), theirs) in cases.iter().zip(&ours).zip(&theirs) {
        if ours != theirs {
            wrong.push(format!("{}: {ours:?}, etcd {theirs:?}", case.name));
        }
    }
    // What an older server took its clients still send.
    let theirs = answers(etcd().unwrap(), &cases);
    for ((case, ours), theirs) in cases.iter().zip(&ours).zip(&theirs) {
        let served = |all: &[String]| all.iter().all(|one| one.contains("served"));
        if served(theirs) && !served(ours) {
            wrong.push(format!("{}: {ours:?}, etcd 3.5.1 {theirs:?}", case.name));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
