//! Preflight findings, as text or JSON.
use std::fmt::{self, Display};

use serde_json::json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    Ok,
    /// A difference from etcd, or a check that did not apply.
    Note,
    /// The member would run, but the operator should look at this first.
    Warning,
    /// The member would not start or would not work with its cluster.
    Error,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Finding {
    level: Level,
    section: &'static str,
    message: String,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    section: &'static str,
    findings: Vec<Finding>,
}

impl Report {
    /// Sets the section for the findings that follow.
    pub(super) fn section(&mut self, name: &'static str) -> &mut Self {
        self.section = name;
        self
    }

    /// Adds a finding once, even if several flags name the same file.
    pub(super) fn add(&mut self, level: Level, message: impl Display) {
        let finding = Finding {
            level,
            section: self.section,
            message: message.to_string(),
        };
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    pub(super) fn ok(&mut self, message: impl Display) {
        self.add(Level::Ok, message);
    }

    pub(super) fn note(&mut self, message: impl Display) {
        self.add(Level::Note, message);
    }

    pub(super) fn warning(&mut self, message: impl Display) {
        self.add(Level::Warning, message);
    }

    pub(super) fn error(&mut self, message: impl Display) {
        self.add(Level::Error, message);
    }

    fn count(&self, level: Level) -> usize {
        self.findings
            .iter()
            .filter(|finding| finding.level == level)
            .count()
    }

    pub(super) fn passed(&self) -> bool {
        self.count(Level::Error) == 0
    }

    pub(super) fn to_json(&self) -> String {
        let entry = |f: &Finding| json!({"level": f.level.name(), "check": f.section, "message": f.message});
        let findings: Vec<_> = self.findings.iter().map(entry).collect();
        format!(
            "{:#}",
            json!({"passed": self.passed(), "findings": findings})
        )
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for finding in &self.findings {
            // Messages quote certificates and peers, which must not control the terminal.
            let message = finding.message.replace(char::is_control, " ");
            writeln!(
                f,
                "{:<8} {:<14} {message}",
                finding.level.name(),
                finding.section
            )?;
        }
        let [errors, warnings] =
            [Level::Error, Level::Warning].map(|level| match self.count(level) {
                1 => format!("1 {}", level.name()),
                count => format!("{count} {}s", level.name()),
            });
        let verdict = if self.passed() { "passed" } else { "failed" };
        write!(f, "\nPreflight {verdict}: {errors}, {warnings}.")
    }
}
