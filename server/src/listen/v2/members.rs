//! `/v2/members` and `/v2/machines`: who belongs to the cluster, and changes of that.

use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use varve_proto::etcdserverpb::{MemberAddRequest, MemberRemoveRequest, MemberUpdateRequest};
use varve_proto::prost::Message;
use varve_proto::rpc::{Method as Rpc, RpcError, Status};
use varve_raftnode::membership::Member;
use varve_syntax::parse_digits;

use super::answer::Answer;
use super::{Asked, CLUSTER_ID, V2Api, body};
use crate::config::Url;
use crate::member::work::Work;
use crate::observe::audit::Subject;

/// A member as the API shows it.
#[derive(Serialize)]
struct Shown {
    id: String,
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    client_urls: Vec<String>,
}

#[derive(Serialize)]
struct Collection {
    members: Vec<Shown>,
}

/// What a client says of a member that it adds or changes.
#[derive(Deserialize)]
struct Described {
    #[serde(rename = "peerurls", default)]
    peer_urls: Vec<String>,
}

impl From<&Member> for Shown {
    fn from(member: &Member) -> Self {
        Self {
            id: format!("{:x}", member.id),
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
        }
    }
}

/// `rest` is the decoded path below `/v2/members/`.
pub(super) async fn answer(api: &V2Api, asked: &Asked, rest: &str) -> Result<Answer, Answer> {
    asked.allow(&["GET", "POST", "DELETE", "PUT"])?;
    let user = match *asked.method() {
        Method::GET => String::new(),
        _ => api.users.check_root(asked).await?,
    };
    let answer = match *asked.method() {
        Method::GET => show(api, rest),
        Method::POST => add(api, asked, &user).await,
        Method::DELETE => remove(api, asked, &user, rest).await,
        _ => update(api, asked, &user, rest).await,
    };
    let answer = answer.unwrap_or_else(|refusal| refusal);
    Ok(answer.with(CLUSTER_ID, api.cluster_id()))
}

/// `/v2/machines`: the URLs of all members, as etcd's first clients want them.
pub(super) fn machines(api: &V2Api, asked: &Asked) -> Result<Answer, Answer> {
    asked.allow(&["GET", "HEAD"])?;
    let cluster = api.core.cluster().read();
    let urls = cluster.members().flat_map(|member| &member.client_urls);
    let mut urls: Vec<&str> = urls.map(String::as_str).collect();
    urls.sort_unstable();
    Ok(Answer::text(StatusCode::OK, &urls.join(", ")))
}

fn show(api: &V2Api, rest: &str) -> Result<Answer, Answer> {
    let cluster = api.core.cluster().read();
    match rest {
        "" => {
            let members = cluster.members().map(Shown::from).collect();
            Ok(Answer::json(StatusCode::OK, &Collection { members }))
        }
        "leader" => {
            let leader = cluster.member(api.core.raft_status().leader);
            let leader = leader.ok_or_else(|| {
                Answer::message(StatusCode::SERVICE_UNAVAILABLE, "During election")
            })?;
            Ok(Answer::json(StatusCode::OK, &Shown::from(leader)))
        }
        _ => Err(Answer::message(StatusCode::NOT_FOUND, "Not found")),
    }
}

/// Runs a membership change, and audits it as the equivalent gRPC request.
async fn change<T>(
    api: &V2Api,
    asked: &Asked,
    user: &str,
    (method, request): (Rpc, impl Message),
    run: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let mut work = Work::new(&api.core, Instant::now());
    work.client = Some(api.client(asked, user));
    work.audit.subject = api
        .core
        .audit()
        .map(|_| Subject::Call(method, request.encode_to_vec().into()));
    // As in etcd, v3 authentication protects the membership, and a v2 request has no v3 user.
    let outcome = if api.core.auth().is_enabled() {
        Err(RpcError::UserEmpty.into())
    } else {
        run.await
    };
    work.finish(outcome.as_ref().err());
    outcome
}

async fn add(api: &V2Api, asked: &Asked, user: &str) -> Result<Answer, Answer> {
    let urls = described(asked)?;
    let request = MemberAddRequest {
        peer_urls: urls.clone(),
        is_learner: false,
    };
    let run = api.core.add_member(&urls, false);
    let added = change(api, asked, user, (Rpc::MemberAdd, request), run).await;
    let (member, _) = added.map_err(|status| refused(&status, ""))?;
    Ok(Answer::json(StatusCode::CREATED, &Shown::from(&member)))
}

async fn remove(api: &V2Api, asked: &Asked, user: &str, id: &str) -> Result<Answer, Answer> {
    let (id, name) = parse_id(id)?;
    if api.core.cluster().read().is_removed(id) {
        let text = format!("Member permanently removed: {name}");
        return Err(Answer::message(StatusCode::GONE, &text));
    }
    let request = (Rpc::MemberRemove, MemberRemoveRequest { id });
    let removed = change(api, asked, user, request, api.core.remove_member(id)).await;
    removed.map_err(|status| refused(&status, &name))?;
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}

async fn update(api: &V2Api, asked: &Asked, user: &str, id: &str) -> Result<Answer, Answer> {
    let (id, name) = parse_id(id)?;
    let peer_urls = described(asked)?;
    let run = api.core.update_member(id, peer_urls.clone());
    let request = (Rpc::MemberUpdate, MemberUpdateRequest { id, peer_urls });
    let updated = change(api, asked, user, request, run).await;
    updated.map_err(|status| refused(&status, &name))?;
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}

/// A member's id, and the same as etcd writes it.
fn parse_id(id: &str) -> Result<(u64, String), Answer> {
    if id.is_empty() {
        let refusal = Answer::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        return Err(refusal);
    }
    let number: u64 = parse_digits(id, 16).ok_or_else(|| no_such(id))?;
    Ok((number, format!("{number:x}")))
}

/// The peer URLs in a body, sorted.
fn described(asked: &Asked) -> Result<Vec<String>, Answer> {
    let media_type = body::media_type(&asked.head.headers);
    if media_type != "application/json" {
        let text = format!("Bad Content-Type {media_type}, accept application/json");
        return Err(Answer::message(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text));
    }
    let bad = |text: &str| Answer::message(StatusCode::BAD_REQUEST, text);
    let described: Described = serde_json::from_slice(&asked.body)
        .and_then(body::decode)
        .map_err(|e| bad(&e.to_string()))?;
    if described.peer_urls.is_empty() {
        return Err(bad("no valid URLs given"));
    }
    let urls = described.peer_urls.iter().map(|url| Url::parse(url));
    let mut urls = urls.collect::<Result<Vec<_>, _>>().map_err(|e| bad(&e))?;
    urls.sort();
    Ok(urls.iter().map(ToString::to_string).collect())
}

fn no_such(id: &str) -> Answer {
    Answer::message(StatusCode::NOT_FOUND, &format!("No such member: {id}"))
}

/// What the API says of a change that was refused. `id` is the member that it was for.
fn refused(status: &Status, id: &str) -> Answer {
    let is = |error: RpcError| status.message() == error.text();
    if is(RpcError::MemberExist) {
        Answer::message(StatusCode::CONFLICT, "membership: ID exists")
    } else if is(RpcError::PeerUrlExist) {
        Answer::message(StatusCode::CONFLICT, "membership: peerURL exists")
    } else if is(RpcError::MemberBadUrls) {
        Answer::message(StatusCode::BAD_REQUEST, status.message())
    } else if is(RpcError::MemberNotFound) {
        no_such(id)
    } else if is(RpcError::UserEmpty) {
        let text = "v3 authentication is enabled; change the membership through the v3 API";
        Answer::message(StatusCode::INTERNAL_SERVER_ERROR, text)
    } else {
        tracing::warn!(error = status.message(), "v2 response error");
        Answer::message(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")
    }
}
