//! `/v2/keys`: reads, writes and waits.
use std::time::SystemTime;

use bytes::Bytes;
use http::{HeaderName, Method, StatusCode};
use percent_encoding::percent_decode_str;
use tokio::time::Instant;
use varve_v2store::{KEYS, KeysRequest, WatchOptions};

use super::answer::{Answer, ETCD_INDEX};
use super::{Asked, CLUSTER_ID, V2Api, body, watch};
use crate::member::work::Work;
use crate::observe::audit::Subject;

const RAFT_INDEX: HeaderName = HeaderName::from_static("x-raft-index");
const RAFT_TERM: HeaderName = HeaderName::from_static("x-raft-term");

pub(super) async fn answer(api: &V2Api, asked: &Asked) -> Result<Answer, Answer> {
    asked.allow(&["HEAD", "GET", "PUT", "POST", "DELETE"])?;
    let answer = carry_out(api, asked)
        .await
        .unwrap_or_else(|refusal| refusal);
    Ok(answer.with(CLUSTER_ID, api.cluster_id()))
}

async fn carry_out(api: &V2Api, asked: &Asked) -> Result<Answer, Answer> {
    let (method, began) = (asked.method(), Instant::now());
    let keys = KeysRequest::parse(
        method.as_str(),
        asked.path().strip_prefix("/v2/keys").unwrap_or_default(),
        asked.head.uri.query().unwrap_or_default(),
        body::form(method, &asked.head.headers, &asked.body),
        SystemTime::now().into(),
    )
    .map_err(|error| Answer::error(&error))?;
    let request = &keys.request;
    let path = request.path.as_bytes();
    let key = match path.strip_prefix(KEYS.as_bytes()).unwrap_or(path) {
        b"" => b"/",
        key => key,
    };
    // As in etcd, permissions see a trailing slash, so `/app/*` covers the directory `/app/` but not the key `/app`.
    let mut named = key.to_vec();
    if key != b"/" && percent_decode_str(asked.path()).last() == Some(b'/') {
        named.push(b'/');
    }
    let user = api
        .users
        .check_key(asked, &named, request.recursive)
        .await?;
    let mut work = Work::new(&api.core, Instant::now());
    (work.key, work.request_bytes) = (Bytes::copy_from_slice(key), asked.body.len() + path.len());
    let audited = match *method {
        Method::PUT => Some("v2 PUT"),
        Method::POST => Some("v2 POST"),
        Method::DELETE => Some("v2 DELETE"),
        _ => None,
    };
    work.audit.subject = api
        .core
        .audit()
        .and(audited)
        .map(|method| Subject::V2(method, work.key.clone()));
    if let Err(status) = work.enter(api.client(asked, &user)).await {
        work.finish(Some(&status));
        return Err(Answer::message(
            StatusCode::TOO_MANY_REQUESTS,
            status.message(),
        ));
    }
    if request.wait && request.method == "GET" {
        return wait(api, &keys);
    }
    let metrics = api.core.metrics().v2();
    if let Some(metrics) = metrics {
        metrics.received(request);
    }
    let result = api.core.v2_request(&mut work, request.clone()).await;
    match (metrics, &result) {
        (Some(metrics), Ok(_)) => metrics.succeeded(request, began.elapsed()),
        (Some(metrics), Err(error)) => metrics.failed(request, error),
        (None, _) => {}
    }
    let event = result.as_deref().map_err(Answer::error)?;
    let answer = keys.answer(Ok(event));
    work.response_bytes = answer.body.len();
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::OK);
    let answer = Answer::raw_json(status, answer.body).with(ETCD_INDEX, answer.etcd_index);
    Ok(with_raft(api, answer))
}

/// An answer that begins now and goes on with the events that the client waits for.
fn wait(api: &V2Api, keys: &KeysRequest) -> Result<Answer, Answer> {
    let request = &keys.request;
    let options = WatchOptions {
        recursive: request.recursive,
        stream: request.stream,
        since: request.since,
    };
    let watcher = api.core.v2().read().watch(&request.path, options);
    if let Some(metrics) = api.core.metrics().v2() {
        metrics.watch_requested();
        if let Err(error) = &watcher {
            metrics.failed(request, error);
        }
    }
    let watcher = watcher.map_err(|error| Answer::error(&error))?;
    let index = watcher.start_index();
    let events = watch::events(&api.core, watcher);
    Ok(with_raft(
        api,
        Answer::events(events).with(ETCD_INDEX, index),
    ))
}

fn with_raft(api: &V2Api, answer: Answer) -> Answer {
    let raft = api.core.raft_status();
    answer
        .with(RAFT_INDEX, raft.commit_index)
        .with(RAFT_TERM, raft.term)
}
