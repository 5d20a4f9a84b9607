//! Fetches the members' reports with the signed-in user's token, and renders the fields that they share.
use serde::de::DeserializeOwned;
use varve_diagnosis::reports::key_bytes;
use varve_survey::{HttpError, Reply};

use super::transport::VisitTransport;
use crate::site::Site;
use crate::text::bytes::{Markup, key, plain};
use crate::web::failure::Failure;
use crate::web::visit::Visit;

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

fn absent(path: &str, (status, reason): HttpError) -> Absent {
    let name = path.split('?').next().unwrap_or_default();
    match status {
        Some(403) => Absent::Denied,
        Some(404) => Absent::Unsupported,
        _ => Absent::Failed(format!(
            "Failed to read {name}: {}.",
            plain(reason.trim_end().as_bytes())
        )),
    }
}

/// Fetches a report from the connected member. Fails only if the user must sign in.
pub(crate) async fn fetch<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    path: &str,
) -> Result<Result<T, Absent>, Failure> {
    let report = match site.source.report(path, visit.token()?).await {
        Ok(body) => Reply::new(body).json(),
        Err((401, _)) => return Err(Failure::SignIn),
        Err((status, reason)) => Err((Some(status), reason)),
    };
    Ok(report.map_err(|error| absent(path, error)))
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

/// Fetches a report from every member. If none provides it, returns the connected member's reason.
pub(crate) async fn gather<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    path: &str,
) -> Result<Result<Gathered<T>, Absent>, Failure> {
    let (transport, mut gaps) = (VisitTransport::new(site, visit)?, Vec::new());
    let survey = transport.survey();
    let asked = match Box::pin(survey.ask::<T>(path)).await {
        Ok(asked) => asked,
        Err(error) => {
            gaps.push(format!(
                "Other members are not included. Failed to list them: {error}."
            ));
            Box::pin(survey.ask_endpoints(path)).await
        }
    };
    let mut responses = asked.responses;
    let local = responses.iter().find(|it| transport.is_connected(&it.url));
    match local.map(|it| &it.report) {
        Some(Err((Some(401), _))) => return Err(Failure::SignIn),
        Some(Err(error)) if responses.iter().all(|it| it.report.is_err()) => {
            return Ok(Err(absent(path, error.clone())));
        }
        _ => {}
    }
    responses.sort_by(|a, b| a.member.cmp(&b.member));
    let mut reports = Vec::new();
    for response in responses {
        let name = if transport.is_connected(&response.member) {
            "this member".to_owned()
        } else {
            plain(response.member.as_bytes())
        };
        let reason = match response.report.map_err(|error| absent(path, error)) {
            Ok(report) => {
                reports.push((name, report));
                continue;
            }
            Err(Absent::Unsupported) => "It runs etcd.".to_owned(),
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
