//! The first page: how the cluster is, who belongs to it, and what it does right now.
use std::time::Duration;

use askama::Template;
use http::{Response, StatusCode};
use varve_client::proto::etcdserverpb::{AlarmMember, AlarmRequest};
use varve_diagnosis::merge::merge;
use varve_diagnosis::units::{number, signed_size, time};
use varve_diagnosis::{
    Examined, Finding, Program, Weight, checklist, diagnose, lacks_quorum, replication,
};
use varve_survey::Seen;

use super::Shown;
use super::report::metrics;
use super::transport::VisitTransport;
use crate::cluster::recorder::Sample;
use crate::site::Site;
use crate::web::answer::{Body, page, whole};
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

/// Listing alarms goes through Raft, so it also shows whether the cluster can commit.
const ALARM_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    frame: Frame,
    headline: String,
    is_well: bool,
    issues: Vec<Issue>,
    members: Vec<Row>,
    /// Learners, priorities and round-trip times that need no attention.
    replication: Vec<Finding>,
    /// Advice that does not affect the headline.
    checklist: Vec<Finding>,
    /// Who the figures over time are of.
    here: String,
}

/// A member in the table.
struct Row {
    name: String,
    is_here: bool,
    role: &'static str,
    answers: bool,
    /// The program and its own version, if its metrics are available.
    program: Option<String>,
    /// The etcd version that it reports to clients, unless `program` has it.
    version: Option<String>,
    took: String,
    behind: String,
    size: String,
    quota: String,
    url: String,
}

/// The findings that have one cause.
struct Issue {
    summaries: Vec<String>,
    /// The first one, with the explanations of all.
    finding: Finding,
    /// Each alarm that can be disarmed, with its member's name.
    alarms: Vec<(AlarmMember, String)>,
}

fn issues(findings: &[Finding], seen: &[Seen]) -> Vec<Issue> {
    let named = |alarm: AlarmMember| {
        let member = seen.iter().find(|it| it.member.id == alarm.member_id);
        (
            alarm,
            member.map_or_else(|| format!("{:x}", alarm.member_id), Seen::name),
        )
    };
    let issues = merge(findings).into_iter().map(|group| Issue {
        summaries: group.summaries(),
        finding: Finding {
            why: group.details.join(" "),
            ..group.first.clone()
        },
        alarms: group
            .findings
            .iter()
            .filter_map(|it| it.alarm)
            .map(named)
            .collect(),
    });
    issues.collect()
}

/// Shows the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let transport = VisitTransport::new(site, visit)?;
    let survey = transport.survey();
    let list = survey.list().await?;
    let mut seen = Box::pin(survey.members(&list)).await;
    seen.sort_by_cached_key(Seen::name);
    let examined: Vec<_> = seen.iter().map(Seen::examined).collect();
    let mut findings = findings(visit, &examined).await?;
    findings.extend(Seen::unconfirmed(&seen).map(|it| it.finding()));
    let issues = issues(&findings, &seen);
    let mut replication = replication(&examined);
    replication.retain(|finding| finding.weight == Weight::Good);
    let newest = seen.iter().filter_map(|member| member.status.as_ref().ok());
    let newest = newest.map(|status| status.raft_index).max().unwrap_or(0);
    // Several members may advertise the connection's URL. A gRPC proxy lists itself without an ID.
    let is_here = |it: &Seen| match it.member.id {
        0 => transport.is_connected(&it.url),
        id => list.header.is_some_and(|header| header.member_id == id),
    };
    // Behind a load balancer, the charts' samples may come from any member.
    let here = seen
        .iter()
        .find(|it| is_here(it) && transport.is_connected(&it.url));
    let here = here.filter(|it| it.reply.is_ok() && !it.has_shared_url(&list));
    let overview = Overview {
        frame: site.frame(visit, Place::Overview, "Overview"),
        headline: headline(issues.len(), seen.len()),
        is_well: issues.is_empty(),
        here: here.map_or_default(Seen::name),
        members: seen.iter().map(|it| row(it, is_here(it), newest)).collect(),
        checklist: checklist(&examined),
        issues,
        replication,
    };
    Ok(page(StatusCode::OK, &overview))
}

/// The findings that need attention.
async fn findings(visit: &Visit, members: &[Examined<'_>]) -> Result<Vec<Finding>, Failure> {
    let mut findings = if lacks_quorum(members) {
        diagnose(members, None, None)
    } else {
        let alarms = alarms(visit).await?;
        let mut findings = diagnose(members, alarms.as_deref().ok(), None);
        findings.extend(alarms.err());
        findings
    };
    findings.retain(|finding| finding.weight != Weight::Good);
    findings.sort_by_key(|finding| finding.weight);
    Ok(findings)
}

/// The active alarms, or a finding that explains why they are unknown.
async fn alarms(visit: &Visit) -> Result<Result<Vec<AlarmMember>, Finding>, Failure> {
    let client = visit.client.clone().with_timeout(ALARM_TIMEOUT);
    let error = match client.alarm(AlarmRequest::default()).await {
        Ok(response) => return Ok(Ok(response.alarms)),
        Err(error) => error,
    };
    let why = format!("Failed to list alarms: {error}.");
    Ok(Err(match Failure::from(error) {
        Failure::SignIn => return Err(Failure::SignIn),
        Failure::Unavailable(_) => {
            Finding::bad("The cluster did not commit a request in time", why)
                .step("varvectl doctor")
        }
        _ => Finding::note("Alarms were not checked", why),
    }))
}

fn headline(issues: usize, members: usize) -> String {
    match (issues, members) {
        (0, 1) => "The cluster is healthy".to_owned(),
        (0, members) => format!("All {members} members are healthy"),
        (1, _) => "1 issue needs attention".to_owned(),
        (issues, _) => format!("{issues} issues need attention"),
    }
}

fn role(seen: &Seen) -> &'static str {
    match &seen.status {
        Err(_) if seen.member.client_urls.is_empty() => "never started",
        Err(failure) if !failure.cause.is_down() => "unknown",
        Err(_) => "unreachable",
        Ok(status) if status.leader == seen.member.id => "leader",
        Ok(status) if status.is_learner => "learner",
        Ok(_) => "follower",
    }
}

fn row(member: &Seen, is_here: bool, newest: u64) -> Row {
    let examined = &member.examined();
    let status = member.status.as_ref().ok();
    let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let behind = status.map(|status| newest.saturating_sub(status.raft_applied_index));
    let program = Program::of(examined);
    let is_etcd = program.as_ref().is_some_and(|it| it.name == "etcd");
    let quota = status
        .zip(examined.quota())
        .map(|(status, quota)| match quota {
            ..=0 => "none".to_owned(),
            _ => format!(
                "{}% of {}",
                status.db_size.saturating_mul(100) / quota,
                signed_size(quota)
            ),
        });
    Row {
        name: member.name(),
        is_here,
        role: role(member),
        answers: status.is_some(),
        program: program.map(|it| it.release()),
        version: status.filter(|_| !is_etcd).map(|it| it.version.clone()),
        quota: known(quota),
        took: known(member.round_trip.map(time)),
        behind: known(behind.map(|n| number(i64::try_from(n).unwrap_or(i64::MAX)))),
        size: known(status.map(|status| signed_size(status.db_size))),
        url: member.member.client_urls.join(" "),
    }
}

/// The chart samples after the Unix time `after`, in milliseconds. The last one is current.
pub(crate) async fn pulse(site: &Site, visit: &Visit) -> Result<Response<Body>, Failure> {
    let current = Sample::new(&metrics(site, visit).await?);
    let after = visit.query.text("after").parse().unwrap_or(0);
    let series = site.recorder.series(after, current);
    let json = serde_json::to_string(&series);
    let json = json.map_err(|error| Failure::Unavailable(error.to_string()))?;
    Ok(whole(StatusCode::OK, "application/json", json))
}
