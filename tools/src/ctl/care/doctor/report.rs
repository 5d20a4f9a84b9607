//! Findings, the good ones, too: who reads them wants to know what was looked at.
use std::io::IsTerminal as _;

use serde_json::{Value, json};
use varve_diagnosis::merge::merge;
use varve_diagnosis::{Examined, Finding, Program, Weight};

use crate::console::terminal_shows_colours;
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::line::suggestion::{Line, connection_flags};
use crate::ctl::output::text::line;
use crate::ctl::output::{Format, say, say_json};
use crate::id::Id;

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    /// Each member with its program and engine, for the JSON output.
    members: Vec<Value>,
}

impl Report {
    pub(super) fn new(findings: Vec<Finding>, members: &[Examined<'_>]) -> Self {
        let members = members.iter().map(|examined| {
            let program = Program::of(examined);
            let reported = examined.status.ok().map(|status| &status.version);
            json!({
                "name": examined.member.name,
                "id": Id(examined.member.id),
                "program": program.as_ref().map(|it| it.name.to_lowercase()),
                "version": program.as_ref().map(|it| &it.version),
                "engine": examined.engine(),
                "etcd_version": reported.or(program.as_ref().map(|it| &it.etcd_version)),
            })
        });
        Self {
            findings,
            members: members.collect(),
        }
    }

    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    pub(super) fn good(&mut self, what: impl Into<String>) {
        self.add(Finding::good(what));
    }

    /// Prints everything, the worst first; fails if something has to be done.
    pub(super) fn print(mut self, context: &Context) -> Result<(), Failure> {
        // Without the connection flags, a command would act on whichever cluster has the default endpoint.
        let steps = self.findings.iter_mut().flat_map(|it| &mut it.steps);
        for step in steps.filter(|step| step.starts_with("varvectl ")) {
            let mut command = Line(std::mem::take(step));
            connection_flags(&mut command, &context.global);
            *step = command.0;
        }
        self.findings.sort_by_key(|finding| finding.weight);
        let is_healthy = !self.findings.iter().any(Finding::is_bad);
        if context.form.format == Format::Json {
            self.print_json(is_healthy)?;
        } else {
            self.print_text()?;
        }
        if is_healthy {
            Ok(())
        } else {
            Err(Failure::told(1))
        }
    }

    fn print_json(&self, is_healthy: bool) -> Result<(), Failure> {
        let findings = self.findings.iter().map(|finding| {
            let severity = match finding.weight {
                Weight::Good => "ok",
                Weight::Note => "note",
                Weight::Bad => "bad",
            };
            json!({
                "severity": severity,
                "summary": finding.what.trim_start(),
                "detail": finding.why,
                "steps": finding.steps,
            })
        });
        let findings: Vec<_> = findings.collect();
        say_json(&json!({"healthy": is_healthy, "findings": findings, "members": self.members}))
    }

    fn print_text(&self) -> Result<(), Failure> {
        let colours = std::io::stdout().is_terminal() && terminal_shows_colours();
        for group in merge(&self.findings) {
            let (word, colour) = match group.first.weight {
                Weight::Good => ("ok", "32"),
                Weight::Note => ("note", "33"),
                Weight::Bad => ("BAD", "31"),
            };
            let word = format!("{word:<4}");
            let word = if colours {
                format!("\x1b[{colour}m{word}\x1b[0m")
            } else {
                word
            };
            for summary in group.summaries() {
                say(format_args!("{word}  {}", line(&summary)))?;
            }
            for detail in group.details.iter().filter(|it| !it.is_empty()) {
                say(format_args!("      {}", line(detail)))?;
            }
            for step in &group.first.steps {
                say(format_args!("      -> {}", line(step)))?;
            }
        }
        Ok(())
    }
}
