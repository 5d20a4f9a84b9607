//! Replaces, moves and adds members as the guide describes. The other members keep their `initial-cluster`.

use anyhow::{Result, bail};
use serde_json::{Value, json};

use super::cluster::{Cluster, DEADLINE, MEMBERS, others};
use super::plan::Change;
use crate::files;

/// All members serve before and afterwards.
pub(super) fn change(cluster: &mut Cluster, at: usize, change: Change) -> Result<()> {
    println!("{change:?}: {}", cluster.name(at));
    let id = cluster.await_service(&[at])?[0]["member_id"].take();
    let via = others(at)[0];
    if change == Change::Move {
        cluster.readdress(at)?;
        let urls = json!([cluster.members[at].peer_url()]);
        let request = json!({"ID": id, "peerURLs": urls});
        repeat(cluster, via, ("update", &request), |list| {
            list.iter().any(|it| it["peerURLs"] == urls)
        })?;
        cluster.kill(&[at])?;
    } else {
        cluster.kill(&[at])?;
        repeat(cluster, via, ("remove", &json!({"ID": id})), |list| {
            list.iter().all(|it| it["ID"] != id)
        })?;
        files::delete(&cluster.members[at].disk.root)?;
        cluster.members[at].name = cluster.readdress(at)?;
        let listed = (change == Change::Replace).then(|| cluster.voters());
        cluster.configure(at, [("initial-cluster", listed.unwrap_or_default())])?;
        set_join(cluster, at)?;
    }
    cluster.start(at)?;
    cluster.await_service(&[at])?;
    cluster.await_service(&MEMBERS).map(drop)
}

/// Sends a request until the member list `is_done`. The change can cause an election, in which the response is lost.
fn repeat(
    cluster: &mut Cluster,
    via: usize,
    (method, request): (&str, &Value),
    is_done: impl Fn(&[Value]) -> bool,
) -> Result<()> {
    cluster.await_member(via, &format!("{method} a member"), |cluster| {
        // A member that has no leader yet would hold the request until it times out.
        cluster.probe(via)?;
        if is_done(&cluster.list_members(via)?) {
            return Ok(());
        }
        let method = format!("cluster/member/{method}");
        cluster.api(via).call(&method, request, DEADLINE)?;
        bail!("the request has no effect")
    })
}

/// Lists the other members' client URLs in `join`.
pub(super) fn set_join(cluster: &mut Cluster, at: usize) -> Result<()> {
    let urls = others(at).into_iter();
    let urls: Vec<_> = urls.map(|it| cluster.members[it].client_url()).collect();
    cluster.configure(at, [("join", urls.join(","))])
}
