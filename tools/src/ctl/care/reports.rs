//! The flags and the output that `load`, `space`, `slow` and `watchers` share.
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use varve_diagnosis::reports::key_bytes;

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::output::text::{line, word};
use crate::ctl::output::{Columns, Format, say, say_json, tell};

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
    warnings: Vec<String>,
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
        let client = context.client()?;
        let http = Http::new(&context.global)?.with_timeout(timeout);
        let survey = context.survey(&client, &http)?;
        let found = if self.cluster {
            checked(&survey.clients.anonymous, Box::pin(survey.ask(path)).await)?
        } else {
            Box::pin(survey.ask_endpoints(path)).await
        };
        let (mut reports, mut errors) = (Vec::new(), Vec::new());
        for response in found.responses {
            let (member, endpoint) = (response.member, response.url);
            match response.report {
                Ok(report) => reports.push(MemberReport {
                    member,
                    endpoint,
                    report,
                }),
                Err((_, error)) => errors.push(MemberError { endpoint, error }),
            }
        }
        Ok(Gathered {
            command,
            reports,
            errors,
            warnings: found.warnings,
            not_queried: found.not_queried,
        })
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
