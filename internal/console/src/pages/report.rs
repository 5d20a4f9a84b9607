//! Fetches the members' reports with the signed-in user's token, and renders the fields that they share.
use std::time::Duration;

use futures_util::future::{join, join_all, select_ok};
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use varve_client::proto::etcdserverpb::{Member, MemberListRequest};
use varve_diagnosis::reports::{for_member, key_bytes};
use varve_diagnosis::{name_of, usable_urls};

use crate::site::Site;
use crate::text::bytes::{Markup, key, plain};
use crate::web::failure::Failure;
use crate::web::visit::Visit;

/// How long a page waits for the report of another member.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a report is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Absent {
    /// The server has no such report.
    Unsupported,
    /// The user lacks the root role.
    Denied,
    /// Any other error, as a sentence.
    Failed(String),
}

/// One report from each member that provided it.
pub(crate) struct Gathered<T> {
    /// Each report, with the name of its member.
    pub(crate) reports: Vec<(String, T)>,
    pub(crate) coverage: Coverage,
}

/// The members that a page includes and lacks. `templates/coverage.html` renders it.
pub(crate) struct Coverage {
    pub(crate) included: String,
    /// A sentence for each member that is missing.
    pub(crate) gaps: Vec<String>,
}

fn token(visit: &Visit) -> Result<Option<&str>, Failure> {
    let token = visit.session.as_ref().map(|session| session.token.to_str());
    token.transpose().map_err(|_| Failure::SignIn)
}

fn parse<T: DeserializeOwned>(
    path: &str,
    response: Result<String, (u16, String)>,
) -> Result<T, Absent> {
    let failed = |cause: &str| {
        let name = path.split('?').next().unwrap_or_default();
        Absent::Failed(format!(
            "Failed to read {name}: {}.",
            plain(cause.trim_end().as_bytes())
        ))
    };
    match response {
        Ok(json) => serde_json::from_str(&json).map_err(|error| failed(&error.to_string())),
        Err((403, _)) => Err(Absent::Denied),
        Err((404, _)) => Err(Absent::Unsupported),
        Err((_, reason)) => Err(failed(&reason)),
    }
}

/// Fetches a report from the connected member. Fails only if the user must sign in.
pub(crate) async fn fetch<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    path: &str,
) -> Result<Result<T, Absent>, Failure> {
    match site.source.report(path, token(visit)?).await {
        Err((401, _)) => Err(Failure::SignIn),
        response => Ok(parse(path, response)),
    }
}

/// The connected member's metrics. A URL that serves only gRPC has them as a report.
pub(crate) async fn metrics(site: &Site, visit: &Visit) -> Result<String, Failure> {
    let cause = match site.source.metrics().await {
        Ok(text) => return Ok(text),
        Err(cause) => cause,
    };
    let report = fetch(site, visit, "/varve/metrics").await?;
    report.map_err(|_| Failure::Unavailable(format!("Failed to read metrics: {cause}.")))
}

/// Another member's metrics, if it runs Varve and the user may read them.
pub(crate) async fn metrics_of(site: &Site, visit: &Visit, member: &Member) -> Option<String> {
    member.client_urls.first()?;
    fetch_from(site, visit, member, "/varve/metrics", token(visit).ok()?)
        .await
        .ok()
}

/// Uses the first of the member's URLs that provides the report. It must have one.
async fn fetch_from<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    member: &Member,
    path: &str,
    token: Option<&str>,
) -> Result<T, Absent> {
    // Several members may advertise one URL.
    let path = &for_member(path, member.id);
    let urls = match usable_urls(member, site.requires_tls(visit)) {
        Ok(urls) => urls.into_iter(),
        Err(why) => return parse(path, Err((502, why))),
    };
    let first = select_ok(urls.map(|url| site.source.member_report(url, path, token)));
    let response = match timeout(MEMBER_TIMEOUT, first).await {
        Ok(response) => response.map(|(json, _)| json),
        Err(_) => Err((504, "request timed out".to_owned())),
    };
    parse(path, response)
}

/// Fetches a report from every member. If none provides it, returns the connected member's reason.
pub(crate) async fn gather<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    path: &str,
) -> Result<Result<Gathered<T>, Absent>, Failure> {
    let (token, mut gaps) = (token(visit)?, Vec::new());
    let list = Box::pin(visit.client.member_list(MemberListRequest {
        linearizable: false,
    }))
    .await;
    if let Err(error) = &list {
        gaps.push(format!(
            "Other members are not included. Failed to list them: {error}."
        ));
    }
    let list = list.unwrap_or_default();
    let id = list.header.map_or(0, |header| header.member_id);
    let (here, mut others): (Vec<_>, Vec<_>) =
        list.members.into_iter().partition(|member| member.id == id);
    // A member that has never started has no clients.
    others.retain(|member| !member.client_urls.is_empty());
    let remote = join_all(
        others
            .iter()
            .map(|member| fetch_from::<T>(site, visit, member, path, token)),
    );
    let (local, remote) = join(fetch::<T>(site, visit, path), remote).await;
    let local = match local? {
        Err(absent) if remote.iter().all(Result::is_err) => return Ok(Err(absent)),
        local => local,
    };
    let mut outcomes: Vec<_> = others.iter().map(name_of).zip(remote).collect();
    outcomes.push((
        here.first()
            .map_or_else(|| "this member".to_owned(), name_of),
        local,
    ));
    outcomes.sort_by(|a, b| a.0.cmp(&b.0));
    let mut reports = Vec::new();
    for (name, outcome) in outcomes {
        let name = plain(name.as_bytes());
        let reason = match outcome {
            Ok(report) => {
                reports.push((name, report));
                continue;
            }
            Err(Absent::Unsupported) => "It runs etcd or an older Varve release.".to_owned(),
            Err(Absent::Denied) => "It denied permission.".to_owned(),
            Err(Absent::Failed(text)) => format!("{text} Check its health on the overview."),
        };
        gaps.push(format!("Member {name} is not included. {reason}"));
    }
    let names: Vec<&str> = reports.iter().map(|(name, _)| name.as_str()).collect();
    let coverage = Coverage {
        included: names.join(", "),
        gaps,
    };
    Ok(Ok(Gathered { reports, coverage }))
}

/// Like [`gather`], for a report that a page cannot do without.
pub(crate) async fn require<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    path: &str,
) -> Result<Gathered<T>, Failure> {
    let report = gather(site, visit, path).await?;
    report.map_err(|absent| match absent {
        Absent::Unsupported => Failure::Missing(format!(
            "This server does not provide {path}. The page requires a Varve member that does."
        )),
        Absent::Denied => Failure::Refused("This page requires the root role.".to_owned()),
        Absent::Failed(text) => Failure::Unavailable(text),
    })
}

/// The sender of a request. `templates/caller.html` renders it.
pub(crate) struct Caller {
    /// `None` without a user or client certificate.
    pub(crate) user: Option<Markup>,
    /// `None` for a client inside the server's process.
    pub(crate) address: Option<Markup>,
    /// The member that received the request.
    pub(crate) member: String,
}

impl Caller {
    pub(crate) fn new(user: &str, address: &str, member: &str) -> Self {
        let present = |text: &str| (!text.is_empty()).then(|| key(text.as_bytes()));
        Self {
            user: present(user),
            address: present(address),
            member: member.to_owned(),
        }
    }
}

/// Renders a prefix from a report as the key browser does.
pub(crate) fn reported_prefix(text: &str) -> Markup {
    match text {
        "" => key(b"(other keys)"),
        text => key(&key_bytes(text)),
    }
}
