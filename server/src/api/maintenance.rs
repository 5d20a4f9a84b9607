//! Maintenance: alarms, status, hashes, giving space back, snapshots, moving the leader.

use std::sync::Arc;

use tokio::time::Instant;
use varve_machine::apply::Applied;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DowngradeInfo, HashKvRequest,
    HashKvResponse, HashResponse, MoveLeaderRequest, MoveLeaderResponse, StatusResponse,
};
use varve_proto::rpc::{RpcError, Status};
use varve_rpc::EncodedMessage;

use super::blocking::blocking;
use super::header;
use super::kv::unexpected;
use crate::duties::corruption;
use crate::member::core::Core;

mod defragment;
mod downgrade;
mod snapshot;

pub(super) use defragment::defragment;
pub(super) use downgrade::downgrade;
pub(super) use snapshot::snapshot;

pub(super) async fn alarm(
    core: &Arc<Core>,
    request: AlarmRequest,
) -> Result<EncodedMessage, Status> {
    if request.action() == AlarmAction::Activate && request.alarm == AlarmType::None as i32 {
        // This has no effect since etcd 3.5, but a 3.4 member would store it.
        return Ok(EncodedMessage::encode(&AlarmResponse {
            header: Some(header::message(&core.header(), core.store().revision())),
            alarms: Vec::new(),
        }));
    }
    match core.process(&request).await? {
        Applied::Alarm { revision, alarms } => Ok(EncodedMessage::encode(&AlarmResponse {
            header: Some(header::message(&core.header(), revision)),
            alarms,
        })),
        other => Err(unexpected(&other)),
    }
}

/// What this member knows of itself, without asking another.
pub(super) async fn status(core: &Core) -> Result<EncodedMessage, Status> {
    let compat = core.config().compat;
    let raft = core.raft_status();
    let sizes = core.database_sizes();
    let mut errors = Vec::new();
    if raft.leader == 0 {
        errors.push(RpcError::NoLeader.text().to_owned());
    }
    if core.store().failure().is_some() {
        errors.push(RpcError::Stopped.text().to_owned());
    }
    if core.fence().is_set() {
        errors.push(varve_proto::rpc::OUTVOTED.to_owned());
    }
    errors.extend(core.alarms().iter().map(describe));
    let mut response = StatusResponse {
        header: Some(header::message(&core.header(), core.store().revision())),
        version: compat.server_version().to_owned(),
        db_size: signed(sizes.total_bytes),
        leader: raft.leader,
        raft_index: raft.commit_index,
        raft_term: raft.term,
        raft_applied_index: raft.applied_index,
        errors,
        db_size_in_use: signed(sizes.in_use_bytes),
        is_learner: raft.is_learner,
        ..StatusResponse::default()
    };
    if compat.has_36_fields() {
        response.storage_version = core.schema_version().await.unwrap_or_default();
        // etcd reports the flag's value; without a limit that is any negative number.
        response.db_size_quota = core.config().quota_backend_bytes.unwrap_or(-1);
        let downgrade = core.downgrade().await?;
        response.downgrade_info = Some(DowngradeInfo {
            enabled: downgrade.target().is_some(),
            target_version: downgrade.target().unwrap_or_default().to_owned(),
        });
    }
    Ok(EncodedMessage::encode(&response))
}

fn signed(size: u64) -> i64 {
    i64::try_from(size).unwrap_or(i64::MAX)
}

/// An alarm as Go's protobuf prints the message, with its blank at the end.
fn describe(alarm: &AlarmMember) -> String {
    let member = match alarm.member_id {
        0 => String::new(),
        id => format!("memberID:{id} "),
    };
    match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::None) => member,
        Ok(kind) => format!("{member}alarm:{} ", kind.as_str_name()),
        Err(_) => format!("{member}alarm:{} ", alarm.alarm),
    }
}

pub(super) async fn hash(core: &Arc<Core>) -> Result<EncodedMessage, Status> {
    let core = Arc::clone(core);
    blocking(move || {
        let began = Instant::now();
        let hash = core.store().hash()?;
        core.metrics().observe_hash(began.elapsed());
        Ok(EncodedMessage::encode(&HashResponse {
            header: Some(header::message(&core.header(), core.store().revision())),
            hash,
        }))
    })
    .await
}

pub(super) async fn hash_kv(
    core: &Arc<Core>,
    request: HashKvRequest,
) -> Result<EncodedMessage, Status> {
    let began = Instant::now();
    let hash = corruption::hash(core, request.revision).await?;
    core.metrics().observe_hash_kv(began.elapsed());
    let hash_revision = if core.config().compat.has_36_fields() {
        hash.hash_revision
    } else {
        0
    };
    Ok(EncodedMessage::encode(&HashKvResponse {
        header: Some(header::message(&core.header(), hash.current_revision)),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision,
    }))
}

/// Hands leadership over. etcd's answer has no header.
pub(super) async fn move_leader(
    core: &Core,
    request: MoveLeaderRequest,
) -> Result<EncodedMessage, Status> {
    if !core.raft_status().is_leader {
        return Err(RpcError::NotLeader.into());
    }
    core.move_leader(request.target_id).await?;
    Ok(EncodedMessage::encode(&MoveLeaderResponse { header: None }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_reads_as_in_go() {
        let alarm = AlarmMember {
            member_id: 12,
            alarm: AlarmType::Nospace.into(),
        };
        assert_eq!(describe(&alarm), "memberID:12 alarm:NOSPACE ");
        let alarm = AlarmMember {
            member_id: 0,
            alarm: AlarmType::Corrupt.into(),
        };
        assert_eq!(describe(&alarm), "alarm:CORRUPT ");
        assert_eq!(
            describe(&AlarmMember {
                member_id: 1,
                alarm: 9
            }),
            "memberID:1 alarm:9 "
        );
    }
}
