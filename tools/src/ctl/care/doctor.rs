//! `doctor`: what is wrong with a cluster, and what to do about it.
mod certificates;
mod clocks;
mod clusters;
mod integrity;
mod membership;
mod passwords;
mod report;
mod revisions;
mod scans;
mod space;

use clap::Args;
use futures_util::future::join_all;
use varve_client::proto::etcdserverpb::{AlarmMember, AlarmRequest};
use varve_client::{Client, Code};
use varve_diagnosis::failure::{Cause, Refusal};
use varve_diagnosis::{
    Examined, Finding, Metrics, NO_LEADER_SEEN, PROMOTE_STANDBY, checklist, diagnose, lacks_quorum,
    unassessed_disks,
};
use varve_proto::rpc::RpcError;
use varve_survey::{Route, Seen};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Failure, words};
use crate::ctl::http::Http;
use report::Report;

/// Checks cluster health and suggests fixes.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// Maximum number of keys to scan for space usage on etcd. A Varve member scans all of its
    /// keys. 0 skips the check.
    #[arg(long, default_value_t = 1_000_000)]
    keys: usize,
    /// Maximum number of users to check for an empty password, with a login attempt on each
    /// member. 0 skips the check.
    #[arg(long, default_value_t = 20)]
    users: usize,
}

impl Doctor {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.client()?;
        let http = Http::new(&context.global)?;
        let anonymous = context.anonymous_client()?;
        // Its endpoints may be in different clusters, so it must not share the token of `client`.
        let broad = context.survey(&context.client()?, &http)?;
        let endpoints = broad.endpoint_routes();
        let look = async {
            let mut survey = context.survey(&client, &http)?;
            let list;
            (survey.clients.user, list) = match checked(&client, survey.list().await) {
                Ok(list) => (client.clone(), list),
                Err(failure) if is_login_failure(&failure) => {
                    Box::pin(survey.log_in_anywhere()).await.ok_or(failure)?
                }
                Err(failure) => return Err(failure),
            };
            let seen = survey.members(&list).await;
            Ok((survey.clients.user, seen))
        };
        let (servers, looked) =
            futures_util::join!(Box::pin(broad.servers(|| context.client())), Box::pin(look));
        let servers = servers?;
        let mut findings = clusters::split(&servers);
        if clusters::are_ambiguous(&servers) || looked.is_err() && !findings.is_empty() {
            findings.push(Finding::note(
                "The other checks were skipped",
                "They apply to one cluster at a time.",
            ));
            return Report::new(findings, &[]).print(context);
        }
        let (client, seen) = match looked {
            Ok(found) => found,
            Err(failure) if !is_login_failure(&failure) => {
                return report_without_members(context, &client, &http, failure).await;
            }
            Err(failure) if self.users == 0 => return Err(failure),
            Err(failure) => {
                return report_without_login(context, &anonymous, &endpoints, failure).await;
            }
        };
        let examined: Vec<_> = seen.iter().map(Seen::examined).collect();
        let has_quorum = !lacks_quorum(&examined);
        let alarms = alarms(&client, &examined).await;
        let skipped = scans::skipped(&examined, context.global.command_timeout);
        let (space, space_findings) = if self.keys == 0 || skipped.is_some() {
            (None, Vec::new())
        } else {
            space::check(&endpoints, &client, &http, &seen, self.keys).await
        };
        findings.extend(diagnose(&examined, alarms.as_deref().ok(), space.as_ref()));
        findings.extend(clusters::unchecked(&servers, &seen));
        findings.extend(Seen::unconfirmed(&seen).map(|it| it.finding()));
        findings.extend(seen.iter().filter_map(bypassed));
        let mut report = Report::new(findings, &examined);
        match alarms {
            Ok(_) => {}
            Err(why) if has_quorum => report.add(
                Finding::bad("Failed to list alarms", format!("{why}."))
                    .step("After a timeout, retry once there is a leader. If permission was denied, use --user root."),
            ),
            Err(_) => report.add(Finding::note(
                "Alarms were not checked",
                "Listing them requires quorum.",
            )),
        }
        report.findings.extend(unassessed_disks(&examined));
        clocks::judge(&seen, &mut report);
        certificates::judge(&seen, &mut report);
        certificates::judge_own(&context.global, &mut report)?;
        report.findings.extend(checklist(&examined));
        report
            .findings
            .extend(membership::check(&client, &seen).await);
        match skipped {
            Some(note) => report.add(note),
            None => integrity::judge(&client, &seen, has_quorum, &mut report).await,
        }
        report
            .findings
            .extend(revisions::check(&client, &http, &seen).await);
        // A member that rejects the credentials has no status, but still counts toward the quorum.
        if has_quorum
            || seen
                .iter()
                .any(|seen| seen.metrics.sum("etcd_server_has_leader") >= Some(1.0))
        {
            report
                .findings
                .extend(passwords::check(&client, &anonymous, &seen, self.users).await);
        } else if self.users > 0 {
            report.add(Finding::note(
                "Passwords were not checked",
                "Logging in requires quorum.",
            ));
        }
        report.findings.extend(space_findings);
        report.print(context)
    }
}

/// A URL that leads to another cluster is a finding of [`diagnose`] instead.
fn bypassed(seen: &Seen) -> Option<Finding> {
    let why = seen
        .bypassed
        .as_ref()
        .filter(|it| it.cause != Cause::OtherCluster)?;
    Some(Finding::note(
        format!(
            "Member {} was checked at {} instead of its client URL",
            seen.name(),
            seen.url
        ),
        format!("Clients here cannot use the member list: {why}."),
    ))
}

fn is_login_failure(failure: &Failure) -> bool {
    failure.is(RpcError::AuthFailed) || failure.is(RpcError::NoPasswordUser)
}

/// The login may have failed because root's password is empty.
async fn report_without_login(
    context: &Context,
    anonymous: &Client,
    endpoints: &[Route],
    failure: Failure,
) -> Result<(), Failure> {
    let mut findings = passwords::check_endpoints(anonymous, endpoints).await;
    if !findings.iter().any(Finding::is_bad) {
        return Err(failure);
    }
    findings.push(Finding::note(
        "The other checks were skipped",
        format!("Failed to log in: {}.", failure.message.unwrap_or_default()),
    ));
    Report::new(findings, &[]).print(context)
}

async fn alarms(client: &Client, members: &[Examined<'_>]) -> Result<Vec<AlarmMember>, String> {
    let statuses = || members.iter().filter_map(|member| member.status.ok());
    // The request would only time out.
    if statuses().next().is_some() && statuses().all(|status| status.leader == 0) {
        return Err("the cluster has no leader".to_owned());
    }
    let response = client.alarm(AlarmRequest::default()).await;
    Ok(response.map_err(|error| words(&error))?.alarms)
}

/// Logging in needs quorum, so with `--user` only the metrics can show that it is lost.
async fn report_without_members(
    context: &Context,
    client: &Client,
    http: &Http,
    failure: Failure,
) -> Result<(), Failure> {
    if failure.is(RpcError::NotSupportedForLearner) {
        let finding = Finding::bad(
            "The endpoint is a learner that does not serve the member list",
            "No checks were run.",
        )
        .step("Add a voter to --endpoints. The report then covers the learners too.")
        .step(PROMOTE_STANDBY);
        return Report::new(vec![finding], &[]).print(context);
    }
    let endpoints = context.global.endpoints.iter();
    let replies = join_all(endpoints.map(|endpoint| http.get(endpoint, "/metrics"))).await;
    let causes: Vec<_> = replies
        .iter()
        .filter_map(|it| Some(it.as_ref().err()?.cause))
        .collect();
    let mut report = Report::default();
    let (mut gauges, mut has_voter, mut has_learner) = (Vec::new(), false, false);
    for (endpoint, reply) in context.global.endpoints.iter().zip(replies) {
        match reply.map(|reply| Metrics::parse(&reply.body)) {
            Ok(metrics) => {
                let is_learner = metrics.sum("etcd_server_is_learner") >= Some(1.0);
                has_learner |= is_learner;
                has_voter |= !is_learner;
                gauges.extend(metrics.sum("etcd_server_has_leader"));
                if let Some(index) = metrics.sum("etcd_server_proposals_committed_total") {
                    report.good(format!(
                        "Endpoint {endpoint} is running, at Raft index {index}"
                    ));
                }
            }
            Err(why) => report.add(
                Finding::bad(
                    format!("Endpoint {endpoint}: failed to read metrics"),
                    format!("{why}."),
                )
                .step(if matches!(why.cause, Cause::TlsRejected(_)) {
                    "Check this client's certificate and CA, and those of the member."
                } else {
                    "Check that the process is running, and read its log."
                }),
            ),
        }
    }
    let is_rejected = causes.iter().any(|it| matches!(it, Cause::TlsRejected(_)));
    let has_expired = certificates::judge_own(&context.global, &mut report)?;
    let sees_expiry = causes.contains(&Cause::TlsRejected(Refusal::Expired));
    let sees_no_leader = gauges.iter().all(|gauge| *gauge < 1.0);
    let unchecked = "The members that could not be checked may still be serving other clients.";
    // Advice on quorum loss would be harmful, because the members behind a TLS error may have a quorum.
    if gauges.is_empty() && has_expired || sees_no_leader && sees_expiry {
        let finding = Finding::bad(
            "A certificate has expired, so the cluster's state is unknown",
            unchecked,
        )
        .step("Check this machine's clock. Then renew the certificates, and replace the files here and on the members, which need no restart.")
        .step("If varveutl issued them, run `varveutl certs renew DIR` on the directory that has ca.key.");
        report.findings.insert(0, finding);
        return report.print(context);
    }
    if sees_no_leader && is_rejected {
        let finding = Finding::bad(
            "A TLS handshake was rejected, so the cluster's state is unknown",
            unchecked,
        )
        .step("Pass this cluster's --certs-dir and --cert-name, or its --cacert, --cert and --key.")
        .step("In --endpoints, use the names or addresses that the members' certificates list.");
        report.findings.insert(0, finding);
        return report.print(context);
    }
    let has_timed_out = failure.has_code(Code::DeadlineExceeded);
    if gauges.is_empty() && has_timed_out {
        let finding = Finding::bad(
            "No member responded, so the cluster's state is unknown",
            "The members may still be serving other clients.",
        )
        .step("Check --endpoints. A secure cluster also needs --certs-dir, and --cert-name to choose a certificate.")
        .step("If a member is running, read its log. It may reject a revoked client certificate, or be waiting for peers whose certificates have expired.")
        .step("Start any stopped members with their data directories.")
        .step("Only if members are permanently lost, run varve recover on one that has data, or on any if none has. See \"Recover a cluster\" in the guide.");
        report.findings.insert(0, finding);
        return report.print(context);
    }
    let lacks_leader = !gauges.is_empty() && sees_no_leader;
    let has_only_learners = has_learner && !has_voter;
    // The connection failed, not the cluster. Its cause has been printed.
    if client.unreachable().is_some() && !gauges.is_empty() && !lacks_leader {
        return Err(failure);
    }
    let leaderless = |summary| {
        Finding::bad(
            summary,
            "Without a leader, writes, linearizable reads and password logins fail.",
        )
        .step("Make sure a quorum of members is running and can connect through their peer URLs.")
    };
    let mut outage = match (lacks_leader, has_only_learners) {
        (true, true) => leaderless("Only learners responded, and they have no leader; the voters may still be serving"),
        (true, false) => leaderless(NO_LEADER_SEEN)
            .step("Check every other member, through --endpoints or on its own machine, because those that responded may only be partitioned from the others.")
            .step("If a quorum is permanently lost, stop a surviving member, and run varve recover there with its settings. See \"Recover a cluster\" in the guide."),
        _ if has_timed_out => Finding::bad(
            "The cluster did not respond in time",
            "A member still reports a leader, so the cluster may only be slow.",
        )
        .step("Retry in a few seconds, with a longer --command-timeout."),
        _ => return Err(failure),
    };
    if has_learner {
        outage = outage.step(PROMOTE_STANDBY);
    }
    report.findings.insert(0, outage);
    let mut skipped = Finding::note(
        "The other checks were skipped",
        format!(
            "Failed to list members: {}.",
            failure.message.unwrap_or_default()
        ),
    );
    if !context.global.user.is_empty() {
        skipped = skipped
            .step("If authentication is disabled or you have a client certificate, omit --user.");
    }
    report.add(skipped);
    report.print(context)
}
