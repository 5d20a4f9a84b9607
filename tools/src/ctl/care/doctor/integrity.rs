//! Whether the members have the same data.
use std::collections::BTreeMap;

use futures_util::future::join_all;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{HashKvRequest, ResponseHeader, StatusRequest};
use varve_diagnosis::Finding;
use varve_diagnosis::remedy::Remedy;
use varve_survey::{MAX_ATTEMPTS, Seen};

use super::report::Report;
use crate::ctl::failure::words;

pub(super) async fn judge(client: &Client, seen: &[Seen], has_quorum: bool, report: &mut Report) {
    let revision_of = |member: &Seen| Some(member.status.as_ref().ok()?.header.as_ref()?.revision);
    let voters: Vec<&Seen> = seen
        .iter()
        .filter(|member| !member.member.is_learner && revision_of(member).is_some())
        .collect();
    let Some(revision) = voters.iter().filter_map(|member| revision_of(member)).min() else {
        return;
    };
    let responses = join_all(voters.iter().map(|member| async move {
        let client = connect(member, client)
            .await
            .ok_or("it has no usable URL")?;
        let response = client.hash_kv(HashKvRequest { revision }).await;
        response.map_err(|error| words(&error))
    }))
    .await;

    // Hashes are comparable only at the same compact revision.
    let mut groups: BTreeMap<i64, BTreeMap<u32, Vec<String>>> = BTreeMap::new();
    for (member, response) in voters.iter().zip(responses) {
        match response {
            Ok(response) if is_other(member, response.header) => report.add(
                Finding::bad(
                    format!("Member {}: data not compared", member.name()),
                    format!("{} led to another member.", member.url),
                )
                .step("Run varvectl doctor with an endpoint of each member."),
            ),
            Ok(response) => groups
                .entry(response.compact_revision)
                .or_default()
                .entry(response.hash)
                .or_default()
                .push(member.name()),
            Err(error) if error.contains("server stopped") => report.add(
                Finding::bad(
                    format!(
                        "Member {} failed to read its data, which may be corrupt",
                        member.name()
                    ),
                    error,
                )
                .step("Check the member's log. A Varve member repairs its database by itself."),
            ),
            Err(error) => report.add(Finding::note(
                format!("Member {}: data not compared", member.name()),
                error,
            )),
        }
    }
    for by_hash in groups.into_values() {
        report.findings.extend(compare(
            by_hash.into_values().collect(),
            revision,
            has_quorum,
        ));
    }
}

/// Whether another member has sent a response. A gRPC proxy lists itself without an ID.
fn is_other(member: &Seen, header: Option<ResponseHeader>) -> bool {
    header.is_some_and(|it| ![0, it.member_id].contains(&member.member.id))
}

/// Reconnects while a load balancer passes the connection to another member.
async fn connect(member: &Seen, client: &Client) -> Option<Client> {
    for _ in 1..MAX_ATTEMPTS {
        let client = member.client(client)?;
        let status = Box::pin(client.status(StatusRequest {})).await;
        if !status.is_ok_and(|it| is_other(member, it.header)) {
            return Some(client);
        }
    }
    member.client(client)
}

/// `groups` has the names of the members with each hash.
fn compare(mut groups: Vec<Vec<String>>, revision: i64, has_quorum: bool) -> Option<Finding> {
    groups.sort_by_key(|names| std::cmp::Reverse(names.len()));
    let total: usize = groups.iter().map(Vec::len).sum();
    let what = match &groups[..] {
        [] => return None,
        [all] => {
            return (total > 1).then(|| {
                Finding::good(format!(
                    "{} members have the same data at revision {revision}",
                    all.len()
                ))
            });
        }
        [majority, others @ ..] if majority.len() > total / 2 => format!(
            "Member {} has data that differs from the majority's",
            others.concat().join(", ")
        ),
        all => format!(
            "Members {} have different data, and there is no majority",
            all.concat().join(", ")
        ),
    };
    let finding = Finding::bad(
        what,
        format!("The hashes at revision {revision} do not match."),
    );
    if !has_quorum {
        return Some(finding.step("Restore quorum first."));
    }
    Some(
        finding
            .step(Remedy::CompareHashes.for_cluster())
            .step("Take no backup from a member that differs. Remove it and add it again, unless it repairs itself, which needs a quorum of Varve members."),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_minority_and_never_guesses() {
        let what = |groups: &[&[&str]]| {
            let groups = groups
                .iter()
                .map(|names| names.iter().map(ToString::to_string).collect());
            compare(groups.collect(), 7, true).map(|finding| (finding.is_bad(), finding.what))
        };
        assert_eq!(what(&[&["a"]]), None);
        assert!(!what(&[&["a", "b"]]).unwrap().0);
        assert_eq!(
            what(&[&["c"], &["a", "b"]]).unwrap().1,
            "Member c has data that differs from the majority's"
        );
        assert!(what(&[&["a"], &["b"]]).unwrap().1.contains("no majority"));
        let groups = vec![vec!["a".to_owned()], vec!["b".to_owned()]];
        assert_eq!(
            compare(groups, 7, false).unwrap().steps,
            ["Restore quorum first."]
        );
    }
}
