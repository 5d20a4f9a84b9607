//! Logs an error if a member with data has a `--join` that leads to another cluster. The member continues regardless.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use varve_diagnosis::advice;
use varve_proto::etcdserverpb::{MemberListRequest, MemberListResponse};
use varve_proto::prost::Message as _;
use varve_proto::rpc::Method;

use crate::config::Config;
use crate::member::core::Core;
use crate::peers::cluster_api::{CallError, ClusterApi as _, Grpc};

/// The pause between them doubles from one second, so they cover members that start up to eight minutes later.
const ATTEMPTS: u32 = 10;

pub(crate) async fn run(core: Arc<Core>) {
    let mut config = core.config().clone();
    let Some(join) = &mut config.join else {
        return;
    };
    // The URLs may belong to another server by now.
    join.password_file = None;
    join.required_auth = None;
    let urls = join.urls.clone();
    let others = urls
        .iter()
        .filter(|url| !config.advertise_client_urls.contains(url));
    join_all(others.map(|url| check(&core, &config, url.to_string()))).await;
}

async fn check(core: &Core, config: &Config, url: String) {
    let Some(MemberListResponse { header, members }) = list(config, &url).await else {
        return;
    };
    let cluster_id = header.unwrap_or_default().cluster_id;
    let reason = if cluster_id != core.header().cluster_id {
        "it has another cluster ID"
    } else if !members.iter().any(|member| member.id == core.member_id()) {
        "it has the same cluster ID, but does not list this member"
    } else {
        return;
    };
    tracing::error!(
        url,
        reason,
        advice = advice::JOIN_LEADS_ELSEWHERE.text,
        "--join leads to a cluster that this member does not belong to"
    );
}

async fn list(config: &Config, url: &str) -> Option<MemberListResponse> {
    let (api, request) = (Grpc(config), MemberListRequest { linearizable: true });
    for attempt in 0..ATTEMPTS {
        let call = api.unary(url, Method::MemberList, request.encode_to_vec());
        match call.await {
            Ok(response) => return MemberListResponse::decode(response).ok(),
            Err(CallError::Denied(_)) => break,
            Err(CallError::Failed(_)) => {}
        }
        tokio::time::sleep(Duration::from_secs(1 << attempt)).await;
    }
    None
}
