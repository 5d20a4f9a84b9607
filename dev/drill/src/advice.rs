//! Interprets a server's exit, and the steps that its last log record recommends to an operator.

mod logged;

use std::fmt;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use serde_json::Value;
use varve_testkit::Signal;

use crate::finding::Symptom;

const PANIC: &str = "panicked at";
/// The member has started, and lacks only a quorum.
const RESTORED_APART: &str = "this restored member cannot form a cluster with some of its peers";
const ABOUT_FILES: [&str; 7] = [
    "the database is missing or empty",
    "the database is older than",
    "does not belong to the database",
    "nothing shows that the WAL belongs",
    "no source for the database",
    "the WAL ends before entries",
    "has a database, but no WAL",
];

/// Why a member does not serve.
#[derive(Debug, Default)]
pub(crate) struct Message {
    pub(crate) text: String,
    pub(crate) advice: Advice,
}

impl Message {
    fn new(record: &Value, cause: &str) -> Self {
        let advice = record["advice"].as_str();
        let text = advice.map_or_else(|| cause.to_owned(), |advice| format!("{cause}. {advice}"));
        Self {
            advice: Advice::logged(record).unwrap_or_default(),
            text,
        }
    }

    /// The member's own files prevent its start, whatever its peers have.
    pub(crate) fn blames_files(&self) -> bool {
        ABOUT_FILES.iter().any(|text| self.text.contains(text))
    }

    /// The member refuses to vote, and needs a quorum of its peers to be replaced.
    pub(crate) fn awaits_quorum(&self) -> bool {
        self.text.contains("The other members have no quorum")
            || self.text.contains("has already been bootstrapped")
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Reads the last fatal record in `log`.
pub(crate) fn fatal_message(log: &str) -> Option<Message> {
    let records = log
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    let record: Value = records
        .rev()
        .find(|record: &Value| record["level"] == "fatal")?;
    Some(Message::new(&record, record["error"].as_str()?))
}

/// Reads the record that a member logs while it waits for its peers instead of starting.
pub(crate) fn waiting_message(log: &str) -> Option<Message> {
    let records = log
        .lines()
        .rev()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    // A member that starts logs its progress at this level.
    let latest = records.take_while(|record| record["level"] != "info");
    let mut latest = latest.filter(|record| record["msg"] != RESTORED_APART);
    latest.find_map(|record| {
        record["advice"].as_str()?;
        Some(Message::new(&record, record["reason"].as_str()?))
    })
}

/// What is wrong with the way in which a server ended by itself, given its output.
pub(crate) fn exit_symptom(status: ExitStatus, log: &str) -> Option<Symptom> {
    let is_explained = match status.signal() {
        _ if log.contains(PANIC) => return Some(Symptom::Crash),
        // The kernel reports a mapped file that was truncated or cannot be read with SIGBUS.
        Some(signal) => return (signal != Signal::BUS.as_raw()).then_some(Symptom::Crash),
        // As in etcd, a member that was removed exits with status 0.
        None if status.success() => log.contains("permanently removed"),
        None => fatal_message(log).is_some(),
    };
    (!is_explained).then_some(Symptom::NoFatalMessage)
}

/// What is wrong with the way in which a server ended after the drill sent SIGTERM or SIGKILL.
pub(crate) fn stop_symptom(status: ExitStatus, log: &str) -> Option<Symptom> {
    let is_requested = |signal: Signal| {
        status.signal() == Some(signal.as_raw()) || status.code() == Some(128 + signal.as_raw())
    };
    if status.success() || is_requested(Signal::TERM) || is_requested(Signal::KILL) {
        log.contains(PANIC).then_some(Symptom::Crash)
    } else {
        exit_symptom(status, log)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Advice {
    /// The message recommends replacing the member.
    pub(crate) replace: bool,
    /// The message recommends starting without data under the same ID.
    pub(crate) start_empty: bool,
    /// The message recommends stopping the cluster that a new one replaces.
    pub(crate) stop_old: bool,
    /// etcd's guide ends with `--force-new-cluster`.
    pub(crate) force: bool,
    /// The message says how to create a cluster without its missing members.
    pub(crate) bootstrap: bool,
    /// The remedy is to add `--auto-rejoin`.
    pub(crate) rejoin: bool,
    /// The remedy is to turn on `--auto-repair`.
    pub(crate) auto_repair: bool,
    /// The shell command that moves the member's files aside before its replacement.
    pub(crate) move_command: Option<String>,
    /// The runbook ends with `varve recover` on the member that has the best data.
    pub(crate) starts_over: bool,
    /// The runbook ends with the restore of a backup.
    pub(crate) backup: bool,
    pub(crate) salvage: bool,
    /// The message recommends `varveutl repair`.
    pub(crate) repair: bool,
    /// The shell command that prints a plan of `varve recover`.
    pub(crate) recover: Option<String>,
    /// The words of the `varveutl repair-members` command.
    pub(crate) repair_members: Option<Vec<String>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_needs_a_fatal_record_or_a_removal() {
        let fatal = r#"{"level":"fatal","error":"broken","advice":"fix it"}"#;
        let warning = r#"{"level":"warn","error":"slow"}"#;
        let log = format!("{fatal}\n{warning}");
        assert_eq!(fatal_message(&log).unwrap().text, "broken. fix it");
        let (silent, crash) = (Some(Symptom::NoFatalMessage), Some(Symptom::Crash));
        for (raw, log, expected) in [
            (1 << 8, log.as_str(), None),
            (1 << 8, warning, silent),
            (0, warning, silent),
            (0, "the member has been permanently removed", None),
            (
                1 << 8,
                &format!("{fatal}\nthread 'main' panicked at"),
                crash,
            ),
            (Signal::ABORT.as_raw(), fatal, crash),
            (Signal::BUS.as_raw(), "", None),
        ] {
            assert_eq!(
                exit_symptom(ExitStatus::from_raw(raw), log),
                expected,
                "{raw} {log}"
            );
        }
    }

    #[test]
    fn a_member_that_has_started_no_longer_waits() {
        let waiting = r#"{"level":"warn","reason":"no quorum","advice":"start them"}"#;
        assert_eq!(
            waiting_message(waiting).unwrap().text,
            "no quorum. start them"
        );
        let started = r#"{"level":"info","msg":"ready"}"#;
        assert!(waiting_message(&format!("{waiting}\n{started}")).is_none());
    }

    #[test]
    fn a_requested_stop_does_not_excuse_a_crash() {
        let symptom = |raw, log| stop_symptom(ExitStatus::from_raw(raw), log);
        for raw in [0, Signal::TERM.as_raw(), Signal::KILL.as_raw()] {
            assert_eq!(symptom(raw, ""), None);
            assert_eq!(symptom(raw, PANIC), Some(Symptom::Crash));
        }
        assert_eq!(symptom(Signal::ABORT.as_raw(), ""), Some(Symptom::Crash));
        assert_eq!(symptom(1 << 8, ""), Some(Symptom::NoFatalMessage));
    }
}
