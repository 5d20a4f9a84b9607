//! Compactions that were denied to a user without the root role. Only Varve members report them.
use super::{Cluster, Examined, Finding};

const METRIC: &str = "varve_compaction_denied";
const KUBERNETES: &str = "client=\"kubernetes\"";
const OTHER: &str = "client=\"other\"";

/// The comma-separated names of the members that have denied this kind of client.
fn denying(members: &[Examined<'_>], client: &str) -> String {
    let denies = |it: &&Examined<'_>| {
        it.metrics
            .is_some_and(|metrics| metrics.sum_where(METRIC, &[client]) > 0.0)
    };
    let names = members.iter().filter(denies).map(Examined::name);
    names.collect::<Vec<_>>().join(", ")
}

pub(super) fn is_kubernetes_denied(members: &[Examined<'_>]) -> bool {
    !denying(members, KUBERNETES).is_empty()
}

pub(super) fn diagnose(members: &[Examined<'_>], cluster: &Cluster) -> Vec<Finding> {
    let cases = [
        (
            KUBERNETES,
            "it is the API server's",
            Finding::bad(
                "Kubernetes' compactions are denied",
                "The API server's user does not exist or lacks the root role. Without compaction, the history grows until the quota stops all writes.",
            ),
        ),
        // It may have been one mistyped command.
        (
            OTHER,
            "it is meant to compact",
            Finding::note(
                "A client's compaction was denied in the last hour",
                "Compaction needs the root role.",
            ),
        ),
    ];
    let mut found = Vec::new();
    for (client, condition, finding) in cases {
        let names = denying(members, client);
        if !names.is_empty() {
            // Any user can cause a denial, so only the operator knows who may have the role.
            let steps = [
                format!("Find the user under 'denied a compaction' in the log of: {names}."),
                format!("If {condition}, run `varvectl user grant-role USER root`."),
                "If that user does not exist, run `varvectl user add USER --no-password` first. The name is the client certificate's common name.".to_owned(),
                "If the name is empty, first set `--client-cert-auth` on every member, and give the certificate a common name. A member reports that denial for an hour, or until it restarts.".to_owned(),
            ];
            found.push(cluster.advise(finding, &steps.each_ref().map(String::as_str)));
        }
    }
    found
}
