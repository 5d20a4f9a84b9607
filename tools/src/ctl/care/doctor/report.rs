//! Findings, the good ones, too: who reads them wants to know what was looked at.
use std::io::IsTerminal as _;

use varve_diagnosis::{Finding, Weight};

use crate::console::terminal_shows_colours;
use crate::ctl::failure::Failure;
use crate::ctl::output::say;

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
    pub(super) fn print(mut self) -> Result<(), Failure> {
        let colours = std::io::stdout().is_terminal() && terminal_shows_colours();
        self.findings.sort_by_key(|finding| finding.weight);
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
            say(format_args!("{word}  {}", finding.what))?;
            if !finding.why.is_empty() {
                say(format_args!("      {}", finding.why))?;
            }
            for step in &finding.steps {
                say(format_args!("      -> {step}"))?;
            }
        }
        if self.findings.iter().any(Finding::is_bad) {
            return Err(Failure::told(1));
        }
        Ok(())
    }
}
