//! `/debug/vars`: what Go programs publish of themselves.

use bytes::Bytes;
use http::{Response, StatusCode};
use serde_json::{Map, Value, json};
use varve_raftnode::MemberProgress;
use varve_telemetry::{fd_limit, resident_bytes};

use super::{Probe, command_line, response};

/// Answers in etcd's shape: one variable a line, in the order of their names.
pub(super) async fn vars<P: Probe>(probe: &P) -> Response<Bytes> {
    let all = [
        ("cmdline", json!(command_line::redacted())),
        ("file_descriptor_limit", json!(fd_limit().unwrap_or(0))),
        ("memstats", memory()),
        ("raft.status", raft(probe).await),
    ];
    let lines = all.map(|(name, value)| format!("\"{name}\": {value}"));
    let text = format!("{{\n{}\n}}\n", lines.join(",\n"));
    response::body(
        StatusCode::OK,
        "application/json; charset=utf-8",
        text.into(),
    )
}

/// The figures of Go's runtime that mean something here.
fn memory() -> Value {
    let (all, own) = resident_bytes().unwrap_or_default();
    json!({ "Alloc": own, "Sys": all, "HeapAlloc": own, "HeapSys": own, "HeapInuse": own })
}

async fn raft<P: Probe>(probe: &P) -> Value {
    let Some(raft) = probe.progress().await else {
        return Value::Null;
    };
    let sample = probe.sample();
    let id = |id: u64| format!("{id:x}");
    let members: Map<String, Value> = raft
        .members
        .iter()
        .map(|member| {
            let state = format!("State{}", state(member));
            let figures = json!({ "match": member.matched, "next": member.next, "state": state });
            (id(member.id), figures)
        })
        .collect();
    json!({
        "id": id(sample.member_id),
        "term": raft.term,
        "vote": id(raft.vote),
        "commit": sample.commit_index,
        "lead": id(raft.leader),
        "raftState": format!("State{}", raft.role),
        "applied": sample.applied_index,
        "progress": members,
        "leadtransferee": id(raft.transferee),
    })
}

fn state(member: &MemberProgress) -> &'static str {
    if member.awaits_snapshot {
        "Snapshot"
    } else if member.is_replicating {
        "Replicate"
    } else {
        "Probe"
    }
}
