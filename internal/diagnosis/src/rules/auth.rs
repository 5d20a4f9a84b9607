//! Members that wait for authentication, or whose v2 API bypasses it.
use super::identity::Program;
use super::{Cluster, Examined, Finding};

const V2_OPEN: &str = "varve_server_v2_open";

pub(super) fn diagnose(members: &[Examined<'_>], cluster: &Cluster) -> Vec<Finding> {
    let found = [waiting(members, cluster), open_v2(members, cluster)];
    found.into_iter().flatten().collect()
}

/// The members on which a gauge is set, if there are any.
fn names(members: &[Examined<'_>], gauge: &str) -> Option<String> {
    let is_set = |it: &&Examined<'_>| it.gauge(gauge) > Some(0.0);
    let names: Vec<_> = members.iter().filter(is_set).map(Examined::name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Whether the member may serve the v2 API by etcd's rules, without reporting that in a gauge.
fn may_serve_v2_as_etcd(member: &Examined<'_>) -> bool {
    let has_v2 = |program: Program| {
        let mut releases = ["3.4.", "3.5."].into_iter();
        program.name != "etcd" || releases.any(|it| program.version.starts_with(it))
    };
    member.status.is_ok()
        && member.gauge(V2_OPEN).is_none()
        && Program::of(member).is_none_or(has_v2)
}

/// This is only a note, because clusters for Patroni and flannel do it on purpose.
fn open_v2(members: &[Examined<'_>], cluster: &Cluster) -> Option<Finding> {
    let is_open_in_etcd = names(members, "varve_server_v2_open_in_etcd").is_some();
    let others = members
        .iter()
        .filter(|it| is_open_in_etcd && may_serve_v2_as_etcd(it))
        .map(|it| format!("{} (if it has --enable-v2)", it.name()));
    let open: Vec<_> = names(members, V2_OPEN).into_iter().chain(others).collect();
    if open.is_empty() {
        return None;
    }
    let finding = Finding::note(
        format!(
            "Authentication does not protect the v2 keys on: {}",
            open.join(", ")
        ),
        "Any client that can connect reads or writes them. The v2 API has its own users, and its guest role has full access by default.",
    );
    let steps = [
        "If no client uses the v2 API, restart those members without --enable-v2.",
        "Otherwise, unless v2 authentication is enabled, use the password of v3's root to create v2's root with PUT /v2/auth/users/root, give each client a user and a role, and send PUT /v2/auth/enable.",
        r#"Then, with the password of v2's root, send PUT /v2/auth/roles/guest with {"role":"guest","revoke":{"kv":{"read":["/*"],"write":["/*"]}}}."#,
    ];
    Some(cluster.advise(finding, &steps))
}

fn waiting(members: &[Examined<'_>], cluster: &Cluster) -> Option<Finding> {
    let names = names(members, "varve_server_awaits_auth")?;
    let finding = Finding::bad(
        format!("Authentication is disabled, but required by: {names}"),
        "Those members serve no keys until it is enabled. Their logs name the setting.",
    );
    let steps = [
        "Run `varvectl auth enable --root-password-file FILE`, with the password in their --root-password-file or ETCD_ROOT_PASSWORD. If they have neither, set one first.",
        "To run without authentication, restart them without the setting instead.",
    ];
    Some(cluster.advise(finding, &steps))
}
