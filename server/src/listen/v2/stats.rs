//! `/v2/stats`: what the store, the member and its leader have done.
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use http::StatusCode;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::Instant;
use varve_raftnode::transport::PeerFigures;
use varve_v2store::Time;

use super::answer::Answer;
use super::{Asked, V2Api};

/// Figures whose growth is told by the second.
#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    appends: u64,
    bytes: u64,
}

/// What the last one who asked was told. Rates are since then: no append has to be noted for them.
#[derive(Debug)]
pub(super) struct LastLook(Mutex<(Instant, [Traffic; 2])>);

impl Default for LastLook {
    fn default() -> Self {
        Self(Mutex::new((Instant::now(), [Traffic::default(); 2])))
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OfMember {
    name: String,
    id: String,
    state: &'static str,
    start_time: String,
    leader_info: LeaderInfo,
    recv_append_request_cnt: u64,
    #[serde(skip_serializing_if = "is_zero")]
    recv_pkg_rate: f64,
    #[serde(skip_serializing_if = "is_zero")]
    recv_bandwidth_rate: f64,
    send_append_request_cnt: u64,
    #[serde(skip_serializing_if = "is_zero")]
    send_pkg_rate: f64,
    #[serde(skip_serializing_if = "is_zero")]
    send_bandwidth_rate: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LeaderInfo {
    leader: String,
    /// A duration, in a form that Go reads.
    uptime: String,
    start_time: String,
}

#[derive(Serialize)]
struct OfLeader {
    leader: String,
    followers: BTreeMap<String, Follower>,
}

#[derive(Serialize)]
struct Follower {
    latency: Latency,
    counts: Counts,
}

/// In milliseconds.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Latency {
    current: f64,
    average: f64,
    standard_deviation: f64,
    minimum: f64,
    maximum: f64,
}

#[derive(Serialize)]
struct Counts {
    fail: u64,
    success: u64,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde fixes this signature"
)]
fn is_zero(rate: &f64) -> bool {
    *rate == 0.0
}

/// `/v2/stats/store`.
pub(super) fn store(api: &V2Api, asked: &Asked) -> Result<Answer, Answer> {
    asked.allow(&["GET"])?;
    let stats = api.core.v2().read().stats();
    Ok(Answer::raw_json(StatusCode::OK, stats.to_json()))
}

/// `/v2/stats/self`.
pub(super) fn of_member(api: &V2Api, asked: &Asked) -> Result<Answer, Answer> {
    asked.allow(&["GET"])?;
    let core = &api.core;
    let raft = core.raft_status();
    let figures = core.links().figures();
    let [sent, received] = traffic(&figures);
    let [sent_rate, received_rate] = api.last_look.rates([sent, received]);
    let leads_for = core.leader_elected().map(|elected| elected.elapsed());
    let since = leads_for.and_then(|time| SystemTime::now().checked_sub(time));
    let since = since.unwrap_or(api.started);
    let leader = match raft.leader {
        0 => String::new(),
        id => format!("{id:x}"),
    };
    let answer = OfMember {
        name: core.config().name.clone(),
        id: format!("{:x}", core.member_id()),
        state: if raft.is_leader {
            "StateLeader"
        } else {
            "StateFollower"
        },
        start_time: Time::from(api.started).to_string(),
        leader_info: LeaderInfo {
            leader,
            uptime: format!("{:?}", since.elapsed().unwrap_or_default()),
            start_time: Time::from(since).to_string(),
        },
        recv_append_request_cnt: received.appends,
        recv_pkg_rate: received_rate.0,
        recv_bandwidth_rate: received_rate.1,
        send_append_request_cnt: sent.appends,
        send_pkg_rate: sent_rate.0,
        send_bandwidth_rate: sent_rate.1,
    };
    Ok(compact(&answer))
}

/// `/v2/stats/leader`, which only the leader knows.
pub(super) fn leader(api: &V2Api, asked: &Asked) -> Result<Answer, Answer> {
    asked.allow(&["GET"])?;
    if !api.core.raft_status().is_leader {
        return Err(Answer::message(StatusCode::FORBIDDEN, "not current leader"));
    }
    let millis = |seconds: f64| seconds * 1000.0;
    let figures = api.core.links().figures();
    let cluster = api.core.cluster().read();
    let followers = figures
        .members
        .iter()
        .filter(|m| cluster.member(m.id).is_some());
    let followers = followers.map(|member| {
        let follower = Follower {
            latency: Latency {
                current: millis(member.latency.current),
                average: millis(member.latency.average),
                standard_deviation: millis(member.latency.standard_deviation),
                minimum: millis(member.latency.minimum),
                maximum: millis(member.latency.maximum),
            },
            counts: Counts {
                fail: member.sent_failures,
                success: member.sent_appends,
            },
        };
        (format!("{:x}", member.id), follower)
    });
    Ok(compact(&OfLeader {
        leader: format!("{:x}", api.core.member_id()),
        followers: followers.collect(),
    }))
}

/// Go marshals these at once, which puts no line feed at the end.
fn compact<T: Serialize>(value: &T) -> Answer {
    Answer::raw_json(StatusCode::OK, varve_raftnode::membership::to_json(value))
}

/// What was sent to all members, and what was received.
fn traffic(figures: &PeerFigures) -> [Traffic; 2] {
    let [mut sent, mut received] = [Traffic::default(); 2];
    for member in &figures.members {
        sent.appends += member.sent_appends;
        sent.bytes += member.sent_bytes;
        received.appends += member.received_appends;
        received.bytes += member.received_bytes;
    }
    [sent, received]
}

impl LastLook {
    /// Appends and bytes a second since the last call.
    fn rates(&self, now: [Traffic; 2]) -> [(f64, f64); 2] {
        let mut last = self.0.lock();
        let (at, before) = std::mem::replace(&mut *last, (Instant::now(), now));
        let passed = at.elapsed().max(Duration::from_millis(1)).as_secs_f64();
        let rate = |now: u64, before: u64| {
            let growth = u32::try_from(now.saturating_sub(before)).unwrap_or(u32::MAX);
            f64::from(growth) / passed
        };
        [0, 1].map(|way| {
            let (now, before) = (now[way], before[way]);
            let appends = rate(now.appends, before.appends);
            // Heartbeats alone are no traffic to etcd.
            let bytes = if appends == 0.0 {
                0.0
            } else {
                rate(now.bytes, before.bytes)
            };
            (appends, bytes)
        })
    }
}
