//! Whether the endpoints, and the client URLs that their members advertise, all lead to one cluster.
use varve_diagnosis::{Finding, name_of};
use varve_survey::Seen;
use varve_survey::servers::{Claims, Conflict, Servers, View};
use varve_survey::urls::address;

/// Whether the other checks could mix up two clusters. They exclude an advertised URL with another cluster ID.
pub(super) fn are_ambiguous(servers: &Servers) -> bool {
    servers
        .conflicts()
        .any(|(conflict, a, b)| conflict != Conflict::ClusterIds || a.is_given && b.is_given)
}

/// Reports a second cluster, with the state of each server. Empty if there is none.
pub(super) fn split(servers: &Servers) -> Vec<Finding> {
    let Some((conflict, a, b)) = servers.conflicts().min_by_key(|(conflict, ..)| *conflict) else {
        return Vec::new();
    };
    let finding = Finding::bad(
        "The endpoints or their members' URLs lead to different clusters",
        explain(conflict, &a.url, &b.url),
    )
    .step("If clients use both, their writes diverge and cannot be merged. Decide which cluster is authoritative, then stop the other or cut off its clients.")
    .step("Keep the other cluster's data directories. `etcd-dump-db diff` shows the writes that only it has.");
    let states = servers.views.iter().map(describe);
    std::iter::once(finding).chain(states).collect()
}

/// Reports the URLs that the checks of the listed members do not cover.
pub(super) fn unchecked(servers: &Servers, seen: &[Seen]) -> Vec<Finding> {
    // A gRPC proxy lists itself, without an ID, instead of the members.
    let is_listed = |id| seen.iter().any(|it| [0, id].contains(&it.member.id));
    let unlisted = |url: &str, id: u64| {
        Finding::bad(
            format!("Endpoint {url} is member {id:x}, which is not in the member list"),
            "It was just added, was removed, was left out by a restore or --force-new-cluster, or belongs to another cluster.",
        )
        .step("If this persists, remove the endpoint from all clients.")
    };
    let views = servers.views.iter();
    let mut findings: Vec<_> = views
        .filter(|view| view.is_given && !is_listed(view.claims.member_id))
        .map(|view| unlisted(&view.url, view.claims.member_id))
        .collect();
    for endpoint in &servers.unidentified {
        let url = &endpoint.url;
        let is_reported = seen.iter().any(|it| {
            it.status.is_err() && address(&it.url) == address(url)
                || it.bypassed.is_some()
                    && !endpoint.is_given
                    && it.member.client_urls.contains(url)
        });
        match endpoint.member_id {
            Some(id) if endpoint.is_given && !is_listed(id) => findings.push(unlisted(url, id)),
            _ if is_reported => {}
            _ if !endpoint.is_given => findings.push(Finding::note(
                format!("The advertised client URL {url} could not be checked"),
                format!("Failed to get its status: {}.", endpoint.error),
            )),
            _ => findings.push(Finding::note(
                format!("Endpoint {url} could not be identified"),
                format!("Failed to get its status: {}.", endpoint.error),
            )),
        }
    }
    findings
}

fn explain(conflict: Conflict, a: &str, b: &str) -> String {
    const CAUSE: &str = "The cluster ID is the same, as after --force-new-cluster, a restore or a copy of a data directory.";
    match conflict {
        Conflict::ClusterIds => format!("{a} and {b} have different cluster IDs."),
        Conflict::TwoLeaders => {
            format!("{a} and {b} each have a quorum, under different leaders. {CAUSE}")
        }
        Conflict::DuplicateMember => {
            format!("{a} and {b} are separate servers with one member ID. {CAUSE}")
        }
    }
}

fn describe(view: &View) -> Finding {
    let Claims {
        cluster_id,
        member_id,
        leader,
        term,
        ..
    } = view.claims;
    let name = |id| {
        let member = view.members.iter().find(|member| member.id == id);
        member.map_or_else(|| format!("{id:x}"), name_of)
    };
    let server = format!(
        "{} is member {} of cluster {cluster_id:x}",
        view.url,
        name(member_id)
    );
    if view.claims.is_partial {
        return Finding::note(
            server,
            "It was sent no credentials, so its state is unknown.",
        );
    }
    let leader = match leader {
        0 => "no leader".to_owned(),
        id => format!("leader {}", name(id)),
    };
    let what = format!(
        "{server}: {leader}, term {term}, revision {}",
        view.revision
    );
    Finding::note(what, "")
}
