//! Chooses the member that `snapshot save` downloads from, and checks that it is healthy.
use varve_client::proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, StatusRequest};
use varve_client::{Client, Code, Error};

use crate::ctl::cluster::targets::Targets;
use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure, words};
use crate::ctl::output::tell;

struct Candidate {
    cluster_id: u64,
    /// Why its snapshot could be stale or corrupt.
    flaw: Option<String>,
}

/// Returns the first endpoint of a voting member that is up to date and not known to be corrupt. Prints why others are not.
pub(super) async fn choose(context: &Context) -> Result<String, Failure> {
    let targets = Targets::new(context, false).await?;
    let (mut first, mut chosen): (Option<(String, u64)>, _) = (None, None);
    for (endpoint, candidate) in targets.ask_all(examine).await? {
        if let Ok(Candidate { cluster_id, .. }) = candidate {
            let (other, other_id) = first.get_or_insert_with(|| (endpoint.clone(), cluster_id));
            if *other_id != cluster_id {
                let text = format!(
                    "failed to choose an endpoint: {other} belongs to cluster {other_id:x}, but {endpoint} to cluster \
                     {cluster_id:x}"
                );
                return Err(Failure::new(Exit::Error, text));
            }
        }
        match candidate.map_or_else(|error| Some(words(&error)), |candidate| candidate.flaw) {
            Some(flaw) => tell(format_args!("Skipping {endpoint}: {flaw}"))?,
            None => chosen = chosen.or(Some(endpoint)),
        }
    }
    let text = "failed to choose an endpoint: none is healthy; to save a member's database anyway, specify only its endpoint";
    chosen.ok_or_else(|| Failure::new(Exit::Error, text))
}

/// Fails unless `member` is up to date and not known to be corrupt. A learner passes if it serves linearizable reads.
pub(super) async fn confirm(member: &Client) -> Result<(), Failure> {
    let flaw = match member.status(StatusRequest {}).await {
        Ok(status) => flaw(member, status.header.unwrap_or_default().member_id).await,
        Err(error) => Some(words(&error)),
    };
    flaw.map_or(Ok(()), |flaw| {
        let text = format!("the member is not healthy: {flaw}");
        Err(Failure::new(Exit::Error, text))
    })
}

/// Why the member's snapshot could be stale or corrupt.
async fn flaw(member: &Client, id: u64) -> Option<String> {
    match is_corrupt(member, id).await {
        Ok(is_corrupt) => is_corrupt.then(|| "it has a CORRUPT alarm".to_owned()),
        Err(error) => Some(format!(
            "failed to confirm that it is up to date: {}",
            words(&error)
        )),
    }
}

async fn examine(member: Client) -> Result<Candidate, Error> {
    let status = member.status(StatusRequest {}).await?;
    let header = status.header.unwrap_or_default();
    let flaw = if status.is_learner {
        Some("it is a learner".to_owned())
    } else {
        flaw(&member, header.member_id).await
    };
    Ok(Candidate {
        cluster_id: header.cluster_id,
        flaw,
    })
}

/// Reads the alarms after a linearizable read, which proves that the member has every committed write.
async fn is_corrupt(member: &Client, id: u64) -> Result<bool, Error> {
    match member.get("health").await {
        Err(error) if error.code() != Some(Code::PermissionDenied) => return Err(error),
        _ => {}
    }
    let alarms = member.alarm(AlarmRequest::default()).await?.alarms;
    // etcd uses the ID 0 if it cannot tell which member is corrupt.
    let applies = |alarm: &AlarmMember| [0, id].contains(&alarm.member_id);
    let mut own = alarms.into_iter().filter(applies);
    Ok(own.any(|alarm| alarm.alarm == i32::from(AlarmType::Corrupt)))
}
