//! Fetches one `/varve/` report from several members, and tracks which of them failed or were left out.
use std::collections::HashSet;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use varve_client::proto::etcdserverpb::{Member, MemberListRequest, MemberListResponse};
use varve_client::{Client, Code, Config, Endpoint, Error};
use varve_diagnosis::reports::key_bytes;
use varve_diagnosis::{name_of, usable_urls};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::line::global::connect;
use crate::ctl::output::text::{line, word};
use crate::ctl::output::{Columns, Format, say, say_json, tell};

/// How long a member that has just sent its report may take to list the members.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
const MISDIRECTED_REQUEST: u16 = 421;
/// A random choice among five members misses one this often less than once in a thousand times.
const MAX_ATTEMPTS: u32 = 32;

/// The flags that all report commands share.
#[derive(Debug, Args)]
pub(super) struct Selection {
    /// Query every member of the cluster instead of only --endpoints.
    #[arg(long)]
    cluster: bool,
    /// Maximum number of entries in each list (0 shows all that the members report).
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    limit: usize,
}

/// One member's report.
#[derive(Debug)]
pub(super) struct MemberReport<T> {
    /// The member's name, or its endpoint if the name is unknown.
    pub(super) member: String,
    pub(super) endpoint: String,
    pub(super) report: T,
}

#[derive(Debug, Serialize)]
struct MemberError {
    endpoint: String,
    error: String,
}

/// The outcome of querying the selected members.
#[derive(Debug)]
pub(super) struct Gathered<T> {
    command: &'static str,
    pub(super) reports: Vec<MemberReport<T>>,
    errors: Vec<MemberError>,
    /// The endpoints that were skipped because an earlier one has the same member ID.
    duplicates: Vec<String>,
    /// The members that no endpoint refers to. `None` if the member list is unavailable.
    not_queried: Option<Vec<String>>,
}

/// An entry of a report, with the member that reported it.
#[derive(Debug, Serialize)]
pub(super) struct OnMember<'a, T> {
    pub(super) member: &'a str,
    #[serde(flatten)]
    pub(super) entry: &'a T,
}

/// Part of a command's text output.
pub(super) enum Section {
    Text(String),
    Rows(Columns),
}

/// A report's prefix as a table cell.
pub(super) fn prefix_cell(prefix: &str) -> String {
    match prefix {
        "" => "(other keys)".to_owned(),
        prefix => word(key_bytes(prefix)),
    }
}

impl Selection {
    /// Applies `--limit`.
    pub(super) fn truncate<T>(&self, entries: &mut Vec<T>) {
        if self.limit > 0 {
            entries.truncate(self.limit);
        }
    }

    /// Gets `path` from each selected member, concurrently. Needs no quorum unless a login does.
    pub(super) async fn gather<T: DeserializeOwned>(
        &self,
        context: &Context,
        command: &'static str,
        path: &str,
        timeout: Duration,
    ) -> Result<Gathered<T>, Failure> {
        context
            .form
            .require(command, &[Format::Simple, Format::Table, Format::Json])?;
        // Prompts for the password, if needed, before any timeout starts.
        let config = context.global.config()?;
        let anonymous = connect(&Config {
            user: None,
            ..config
        })?;
        let clients = [
            anonymous.with_timeout(context.global.command_timeout),
            context.client()?,
        ];
        let http = Http::new(&context.global)?.with_timeout(timeout);
        let mut gathered = Gathered {
            command,
            reports: Vec::new(),
            errors: Vec::new(),
            duplicates: Vec::new(),
            not_queried: None,
        };
        if self.cluster {
            let members = checked(&clients[0], list_members(&clients).await)?.members;
            gathered.query_members(&http, &members, path).await;
        } else {
            let endpoints = &context.global.endpoints;
            gathered
                .query_endpoints(&http, &clients, endpoints, path)
                .await;
        }
        Ok(gathered)
    }
}

/// Tries without credentials first, because logging in needs quorum.
async fn list_members([anonymous, client]: &[Client; 2]) -> Result<MemberListResponse, Error> {
    let request = || MemberListRequest {
        linearizable: false,
    };
    match anonymous.member_list(request()).await {
        Err(error) if error.code() != Some(Code::DeadlineExceeded) => {
            client.member_list(request()).await
        }
        outcome => outcome,
    }
}

/// The member list as served by `endpoint`.
async fn list_at([anonymous, client]: &[Client; 2], endpoint: &str) -> Option<MemberListResponse> {
    let at = |client: &Client| Some(client.at(endpoint).ok()?.with_timeout(LIST_TIMEOUT));
    list_members(&[at(anonymous)?, at(client)?]).await.ok()
}

/// Adds the parameter that makes every member but `id` reject the request.
fn for_member(path: &str, id: u64) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    format!("{path}{separator}member={id:x}")
}

/// Gets a report and its member's ID, which is `None` if the server ignores the parameter.
///
/// No member has the ID 0, and the rejection names the right one. Unlike gRPC, this works for learners and HTTP-only ports.
async fn identified_report<T: DeserializeOwned>(
    http: &Http,
    url: &str,
    path: &str,
) -> Result<(T, Option<u64>), String> {
    let reason = match http.report(url, &for_member(path, 0)).await {
        Ok(report) => return Ok((report, None)),
        Err((Some(MISDIRECTED_REQUEST), reason)) => reason,
        Err((_, reason)) => return Err(reason),
    };
    let named = reason.split_once("leads to member ");
    let id = named.and_then(|(_, id)| u64::from_str_radix(id.trim_end(), 16).ok());
    let id = id.ok_or(reason)?;
    Ok((report_of(http, url, path, id).await?, Some(id)))
}

/// Gets the report of member `id`. Behind a load balancer, other members may reject the request, so it is repeated.
async fn report_of<T: DeserializeOwned>(
    http: &Http,
    url: &str,
    path: &str,
    id: u64,
) -> Result<T, String> {
    // A gRPC proxy lists itself without an ID.
    let path = match id {
        0 => path.to_owned(),
        id => for_member(path, id),
    };
    let mut attempts = 1;
    loop {
        match http.report(url, &path).await {
            Err((Some(MISDIRECTED_REQUEST), _)) if attempts < MAX_ATTEMPTS => attempts += 1,
            outcome => return outcome.map_err(|(_, reason)| reason),
        }
    }
}

fn advertises(member: &Member, endpoint: &str) -> bool {
    let address = |text: &str| Some(text.parse::<Endpoint>().ok()?.address());
    let wanted = address(endpoint);
    wanted.is_some() && member.client_urls.iter().any(|url| address(url) == wanted)
}

impl<T: DeserializeOwned> Gathered<T> {
    async fn query_members(&mut self, http: &Http, members: &[Member], path: &str) {
        // A member that has never started has no URL and no clients, and yields neither a report nor an error.
        let queries = members.iter().map(|member| async move {
            let mut errors = Vec::new();
            let urls = usable_urls(member, http.requires_tls()).map_err(|error| {
                let endpoint = member.client_urls.join(",");
                vec![MemberError { endpoint, error }]
            })?;
            for url in urls {
                let endpoint = url.clone();
                match report_of::<T>(http, url, path, member.id).await {
                    Ok(report) => {
                        let member = name_of(member);
                        return Ok(MemberReport {
                            member,
                            endpoint,
                            report,
                        });
                    }
                    Err(error) => errors.push(MemberError { endpoint, error }),
                }
            }
            Err(errors)
        });
        for outcome in join_all(queries).await {
            match outcome {
                Ok(report) => self.reports.push(report),
                Err(errors) => self.errors.extend(errors),
            }
        }
        self.not_queried = Some(Vec::new());
    }

    async fn query_endpoints(
        &mut self,
        http: &Http,
        clients: &[Client; 2],
        endpoints: &[String],
        path: &str,
    ) {
        let queries = endpoints.iter().map(|endpoint| async move {
            let (report, id) = identified_report::<T>(http, endpoint, path).await?;
            let list = list_at(clients, &http.with_scheme(endpoint)).await;
            let header = list.as_ref().and_then(|list| list.header);
            Ok::<_, String>((report, id.or(header.map(|it| it.member_id)), list))
        });
        let outcomes = join_all(queries).await;
        let lists = outcomes
            .iter()
            .flatten()
            .filter_map(|(_, _, list)| list.as_ref());
        let cluster_id = |list: &MemberListResponse| list.header.map(|it| it.cluster_id);
        let cluster = lists.clone().next().map(cluster_id);
        // A member that is cut off has an outdated list, so this takes the members of all lists.
        let members = cluster.map(|cluster| {
            let own = lists.filter(|list| cluster_id(list) == cluster);
            let mut ids = HashSet::new();
            let all = own.flat_map(|list| &list.members);
            all.filter(|it| ids.insert(it.id))
                .cloned()
                .collect::<Vec<_>>()
        });
        let is_foreign =
            |id: Option<u64>, list: Option<&MemberListResponse>| match (list, id, &members) {
                (Some(list), ..) => Some(cluster_id(list)) != cluster,
                (None, Some(id), Some(members)) => members.iter().all(|it| it.id != id),
                _ => false,
            };
        let mut queried = HashSet::new();
        for (endpoint, outcome) in endpoints.iter().cloned().zip(outcomes) {
            let outcome = outcome.and_then(|(report, id, list)| {
                if is_foreign(id, list.as_ref()) {
                    return Err(
                        "it is not in the other endpoints' cluster; run varvectl doctor".to_owned(),
                    );
                }
                Ok((report, id))
            });
            let (report, id) = match outcome {
                Ok(found) => found,
                Err(error) => {
                    self.errors.push(MemberError { endpoint, error });
                    continue;
                }
            };
            // Two endpoints of one member must not count twice.
            let is_new = match id {
                Some(id) => queried.insert(id),
                None => self.reports.iter().all(|it| it.endpoint != endpoint),
            };
            if is_new {
                let member = members.iter().flatten().find(|it| Some(it.id) == id);
                let member = member.map_or_else(|| endpoint.clone(), name_of);
                self.reports.push(MemberReport {
                    member,
                    endpoint,
                    report,
                });
            } else {
                self.duplicates.push(endpoint);
            }
        }
        self.not_queried = members.map(|members| {
            let missing = members.iter().filter(|member| {
                let has_failed = self
                    .errors
                    .iter()
                    .any(|it| advertises(member, &it.endpoint));
                !member.client_urls.is_empty() && !queried.contains(&member.id) && !has_failed
            });
            missing.map(name_of).collect()
        });
    }
}

impl<T> Gathered<T> {
    /// The entries of all reports.
    pub(super) fn entries<E>(&self, of: fn(&T) -> &[E]) -> Vec<OnMember<'_, E>> {
        let entries = self.reports.iter().flat_map(|it| {
            let member = it.member.as_str();
            of(&it.report)
                .iter()
                .map(move |entry| OnMember { member, entry })
        });
        entries.collect()
    }

    /// Warns that the output lacks some members' clients.
    pub(super) fn warn_if_partial(&self) -> Result<(), Failure> {
        let command = self.command;
        let problem = match self.not_queried.as_deref() {
            _ if self.reports.is_empty() => return Ok(()),
            Some([]) => return Ok(()),
            Some(names) => {
                let names: Vec<_> = names.iter().map(word).collect();
                format!("some members were not queried: {}", names.join(", "))
            }
            None => "the member list is unavailable".to_owned(),
        };
        tell(format_args!(
            "Warning: {command} reports are per member, and {problem}. Use --cluster to query all members."
        ))
    }

    /// Prints the object `json` or the `sections`, then each member's error. Fails if there was one.
    pub(super) fn print(
        &self,
        context: &Context,
        mut json: Value,
        sections: Vec<Section>,
    ) -> Result<(), Failure> {
        let format = context.form.format;
        if format == Format::Json {
            json["errors"] = json!(self.errors);
            json["members_not_queried"] = json!(self.not_queried);
            say_json(&json)?;
        } else if !self.reports.is_empty() {
            let sections = sections.into_iter().map(|section| match section {
                Section::Text(text) => text,
                Section::Rows(rows) if format == Format::Table => rows.framed(),
                Section::Rows(rows) => rows.to_string(),
            });
            say(sections.collect::<Vec<_>>().join("\n\n"))?;
        }
        let command = self.command;
        for endpoint in &self.duplicates {
            tell(line(&format!(
                "Warning: skipped {endpoint}, which has the same member ID as an earlier endpoint"
            )))?;
        }
        for MemberError { endpoint, error } in &self.errors {
            tell(line(&format!(
                "Error: failed to get the {command} report from {endpoint}: {error}"
            )))?;
        }
        if !self.errors.is_empty() {
            return Err(Failure::told(1));
        }
        if self.reports.is_empty() {
            return Err(Failure::new(Exit::Error, "no member has a client URL"));
        }
        Ok(())
    }
}
