//! Fetches one `/varve/` report from several members, and tracks which of them failed or were left out.
use std::collections::HashSet;
use std::num::NonZeroU64;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use varve_client::Client;
use varve_client::proto::etcdserverpb::{Member, MemberListResponse, ResponseHeader};
use varve_diagnosis::reports::{for_member, key_bytes};
use varve_diagnosis::{name_of, usable_urls};

use super::roster::{Identity, Roster, advertises, list_at, list_members};
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::output::text::{line, word};
use crate::ctl::output::{Columns, Format, say, say_json, tell};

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
    /// `None` if unknown.
    pub(super) id: Option<NonZeroU64>,
    pub(super) report: T,
}

impl<T> MemberReport<T> {
    fn is_from(&self, member: &Member) -> bool {
        self.id.map(Identity::Member) == Some(Identity::of(member))
    }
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
    warnings: Vec<String>,
    roster: Roster,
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
        let query = Query {
            clients: [context.anonymous_client()?, context.client()?],
            http: Http::new(&context.global)?.with_timeout(timeout),
            path,
        };
        let mut gathered = Gathered {
            command,
            reports: Vec::new(),
            errors: Vec::new(),
            warnings: Vec::new(),
            roster: Roster::default(),
            not_queried: None,
        };
        let endpoints = &context.global.endpoints;
        if self.cluster {
            gathered.query_cluster(&query, endpoints).await?;
        } else {
            gathered.query_endpoints(&query, endpoints).await;
        }
        gathered.name_reports();
        Ok(gathered)
    }
}

struct Query<'a> {
    /// Without and with credentials.
    clients: [Client; 2],
    http: Http,
    path: &'a str,
}

/// A report, its sender's IDs (0 if unknown) and the member list at the same URL, or an error.
type Outcome<T> = Result<(T, ResponseHeader, MemberListResponse), String>;

impl Query<'_> {
    /// Gets the report of member `id`, or of any member for the ID 0.
    async fn get<T: DeserializeOwned>(&self, url: &str, id: u64) -> Outcome<T> {
        let (mut report, sender) = self.report(url, id).await?;
        let list = list_at(&self.clients, url).await.unwrap_or_default();
        // Varve 0.2 identifies itself only over gRPC, which a load balancer may have passed to another member.
        let mut ids = sender.or(list.header).unwrap_or_default();
        if id != 0 {
            ids.member_id = id;
        } else if sender.is_none() && ids.member_id != 0 {
            (report, _) = self.report(url, ids.member_id).await?;
        }
        Ok((report, ids, list))
    }

    /// Repeats the request while a load balancer passes it to other members.
    async fn report<T: DeserializeOwned>(
        &self,
        url: &str,
        id: u64,
    ) -> Result<(T, Option<ResponseHeader>), String> {
        let (path, mut attempts) = (for_member(self.path, id), 1);
        loop {
            match self.http.report_with_sender(url, &path).await {
                Err((Some(MISDIRECTED_REQUEST), _)) if attempts < MAX_ATTEMPTS => attempts += 1,
                outcome => return outcome.map_err(|(_, reason)| reason),
            }
        }
    }

    /// The response at the first of the member's URLs that works, or else each URL's error.
    async fn member<T: DeserializeOwned>(&self, member: &Member) -> Vec<(String, Outcome<T>)> {
        let urls = match usable_urls(member, self.http.requires_tls()) {
            Ok(urls) => urls,
            Err(error) => return vec![(member.client_urls.join(","), Err(error))],
        };
        let mut errors = Vec::new();
        for url in urls {
            match self.get(url, member.id).await {
                Ok(response) => return vec![(url.clone(), Ok(response))],
                error => errors.push((url.clone(), error)),
            }
        }
        errors
    }
}

impl<T: DeserializeOwned> Gathered<T> {
    /// Queries the members that the endpoints list, then those that only these members list.
    async fn query_cluster(
        &mut self,
        query: &Query<'_>,
        endpoints: &[String],
    ) -> Result<(), Failure> {
        let (clients, http) = (&query.clients, &query.http);
        let rejected = self.roster.add_endpoints(clients, http, endpoints).await;
        if self.roster.list.members.is_empty() {
            if !rejected.is_empty() {
                // Only another cluster has a member list.
                self.query_endpoints(query, endpoints).await;
                return Ok(());
            }
            // Waits for any endpoint, and explains why none responds.
            let list = checked(&clients[0], list_members(clients).await)?;
            self.roster
                .add(list)
                .map_err(|error| Failure::new(Exit::Error, error))?;
        }
        for (endpoint, error) in rejected {
            self.errors.push(MemberError { endpoint, error });
        }
        let mut queried = HashSet::new();
        loop {
            let new = self
                .started()
                .filter(|member| queried.insert(Identity::of(member)));
            let outcomes = join_all(new.map(|member| query.member(member))).await;
            if outcomes.is_empty() {
                break;
            }
            for (url, outcome) in outcomes.into_iter().flatten() {
                self.add(url, outcome);
            }
        }
        self.warnings.extend(self.roster.warnings());
        self.not_queried = Some(Vec::new());
        Ok(())
    }

    async fn query_endpoints(&mut self, query: &Query<'_>, endpoints: &[String]) {
        let outcomes = join_all(endpoints.iter().map(|endpoint| query.get(endpoint, 0))).await;
        for (endpoint, outcome) in endpoints.iter().cloned().zip(outcomes) {
            self.add(endpoint, outcome);
        }
        let missing = self.started().filter(|member| {
            !self.reports.iter().any(|it| it.is_from(member))
                && !self
                    .errors
                    .iter()
                    .any(|it| advertises(member, &it.endpoint))
        });
        let missing = missing.map(name_of).collect();
        self.not_queried = (!self.roster.list.members.is_empty()).then_some(missing);
    }

    fn add(&mut self, endpoint: String, outcome: Outcome<T>) {
        let outcome = outcome.and_then(|(report, sender, list)| {
            self.roster.check(sender)?;
            self.roster.add(list)?;
            Ok((report, NonZeroU64::new(sender.member_id)))
        });
        let (report, id) = match outcome {
            Ok(found) => found,
            Err(error) => return self.errors.push(MemberError { endpoint, error }),
        };
        let is_same =
            |it: &MemberReport<T>| it.id == id && (id.is_some() || it.endpoint == endpoint);
        if self.reports.iter().any(is_same) {
            self.warnings.push(format!(
                "skipped {endpoint}, which has the same member ID as an earlier endpoint"
            ));
        } else {
            let member = endpoint.clone();
            self.reports.push(MemberReport {
                member,
                endpoint,
                id,
                report,
            });
        }
    }

    /// A member that has never started has no URL and no clients.
    fn started(&self) -> impl Iterator<Item = &Member> {
        let members = self.roster.list.members.iter();
        members.filter(|member| !member.client_urls.is_empty())
    }

    fn name_reports(&mut self) {
        let is_merged = self.reports.len() > 1;
        for report in &mut self.reports {
            if let Some(member) = self
                .roster
                .list
                .members
                .iter()
                .find(|it| report.is_from(it))
            {
                report.member = name_of(member);
            } else if report.id.is_none() && is_merged {
                self.warnings.push(format!(
                    "failed to identify {}, which may be a duplicate or in another cluster",
                    report.endpoint
                ));
            }
        }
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
        for warning in &self.warnings {
            tell(line(&format!("Warning: {warning}")))?;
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
