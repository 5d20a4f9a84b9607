//! Members whose settings require authentication, while it is disabled.
use super::{Cluster, Examined, Finding};

pub(super) fn diagnose(members: &[Examined<'_>], cluster: &Cluster) -> Option<Finding> {
    let waits = |it: &&Examined<'_>| it.gauge("varve_server_awaits_auth") > Some(0.0);
    let names: Vec<_> = members.iter().filter(waits).map(Examined::name).collect();
    if names.is_empty() {
        return None;
    }
    let finding = Finding::bad(
        format!(
            "Authentication is disabled, but required by: {}",
            names.join(", ")
        ),
        "Those members serve no keys until it is enabled. Their logs name the setting.",
    );
    let steps = [
        "Run `varvectl auth enable --root-password-file FILE`, with the password in their --root-password-file or ETCD_ROOT_PASSWORD. If they have neither, set one first.",
        "To run without authentication, restart them without the setting instead.",
    ];
    Some(cluster.advise(finding, &steps))
}
