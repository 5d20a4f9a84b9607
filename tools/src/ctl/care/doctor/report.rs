//! Findings, the good ones, too: who reads them wants to know what was looked at.
use std::io::IsTerminal as _;

use serde_json::json;
use varve_diagnosis::{Finding, Weight};

use crate::console::terminal_shows_colours;
use crate::ctl::failure::Failure;
use crate::ctl::output::text::line;
use crate::ctl::output::{Format, say, say_json};

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
}

impl Report {
    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    pub(super) fn good(&mut self, what: impl Into<String>) {
        self.add(Finding::good(what));
    }

    /// Prints everything, the worst first; fails if something has to be done.
    pub(super) fn print(mut self, format: Format) -> Result<(), Failure> {
        self.findings.sort_by_key(|finding| finding.weight);
        let is_healthy = !self.findings.iter().any(Finding::is_bad);
        if format == Format::Json {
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
        say_json(&json!({"healthy": is_healthy, "findings": findings.collect::<Vec<_>>()}))
    }

    fn print_text(&self) -> Result<(), Failure> {
        let colours = std::io::stdout().is_terminal() && terminal_shows_colours();
        for finding in &self.findings {
            let (word, colour) = match finding.weight {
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
            say(format_args!("{word}  {}", line(&finding.what)))?;
            if !finding.why.is_empty() {
                say(format_args!("      {}", line(&finding.why)))?;
            }
            for step in &finding.steps {
                say(format_args!("      -> {}", line(step)))?;
            }
        }
        Ok(())
    }
}
