//! Interprets a server's exit, and extracts the steps that an operator would take from its fatal log record, and from
//! the runbook that it names.

use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::ExitStatus;

use serde_json::Value;
use varve_testkit::Signal;

use crate::finding::Symptom;

const PANIC: &str = "panicked at";
const DATABASE: &str = "Database corruption";
const WAL: &str = "WAL corruption";
const REPLACEMENT: &str = "Replace a failed member";
const RECOVERY: &str = "Recover a cluster";
/// The runbook of 0.4 and earlier.
const QUORUM_LOSS: &str = "Recovering from quorum loss";
const DIFFERENT_DATA: &str = "Members have different data";
/// The guide's step for a cluster without an intact member.
const RESTORE_DATABASE: &str = "varveutl snapshot restore DATA_DIR --skip-hash-check --bump-revision 1000000000 --mark-compacted";
const ABOUT_FILES: [&str; 7] = [
    "the database is missing or empty",
    "the database is older than",
    "does not belong to the database",
    "nothing shows that the WAL belongs",
    "no source for the database",
    "the WAL ends before entries",
    "has a database, but no WAL",
];

/// Returns the `error` and `advice` fields of the last fatal record in `log`.
pub(crate) fn fatal_message(log: &str) -> Option<String> {
    let records = log
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    let record: Value = records
        .rev()
        .find(|record: &Value| record["level"] == "fatal")?;
    let (error, advice) = (record["error"].as_str()?, record["advice"].as_str());
    Some(advice.map_or_else(|| error.to_owned(), |advice| format!("{error}. {advice}")))
}

/// Returns the `reason` and `advice` fields that a member logs while it waits for its peers instead of starting.
pub(crate) fn waiting_message(log: &str) -> Option<String> {
    let records = log
        .lines()
        .rev()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    // A member that starts logs its progress at this level.
    let mut latest = records.take_while(|record| record["level"] != "info");
    latest.find_map(|record| {
        let (reason, advice) = (record["reason"].as_str()?, record["advice"].as_str()?);
        Some(format!("{reason}. {advice}"))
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
    /// Paths from "move PATH aside".
    pub(crate) move_aside: Vec<PathBuf>,
    /// The message recommends replacing the member.
    pub(crate) replace: bool,
    /// The message recommends starting without data under the same ID.
    pub(crate) start_empty: bool,
    /// The message recommends stopping the cluster that a new one replaces.
    pub(crate) stop_old: bool,
    pub(crate) force: bool,
    /// The message says how to create a cluster without its missing members.
    pub(crate) bootstrap: bool,
    /// The member refuses to vote, and needs a quorum of its peers to be replaced.
    pub(crate) awaits_quorum: bool,
    /// The runbook ends with the restore of a backup.
    pub(crate) backup: bool,
    pub(crate) salvage: bool,
    /// The message recommends `varveutl repair`, which is not among the `commands`.
    pub(crate) repair: bool,
    /// The member's own files prevent its start, whatever its peers have.
    pub(crate) blames_files: bool,
    /// The first of several timelines, from which the operator has to choose the `NAME` in a command.
    pub(crate) timeline: Option<String>,
    /// The shell command that prints a plan of `varve recover`.
    pub(crate) recover: Option<String>,
    /// Complete `varveutl` commands. A runbook's has the placeholder `DATA_DIR`.
    pub(crate) commands: Vec<Vec<String>>,
}

impl Advice {
    pub(crate) fn parse(message: &str) -> Self {
        let names = |runbook: &str| message.contains(&format!("See '{runbook}'"));
        // These runbooks end with a new cluster from the best data that is left.
        let starts_over = [RECOVERY, QUORUM_LOSS, REPLACEMENT, DIFFERENT_DATA]
            .into_iter()
            .any(names);
        let (prose, command) = message
            .split_once("Next command: ")
            .or_else(|| message.split_once("Next command, only if no other members can form a quorum or have later writes: "))
            .unwrap_or((message, ""));
        let words: Vec<_> = prose.split_whitespace().collect();
        let mut advice = Self {
            replace: message.contains("start it with --join") || names(REPLACEMENT),
            start_empty: message.contains("start it empty"),
            stop_old: message.contains("stop the old members"),
            force: message.contains("--force-new-cluster") || starts_over,
            bootstrap: message.contains("once with --auto-rejoin=false"),
            awaits_quorum: message.contains("The other members have no quorum")
                || message.contains("has already been bootstrapped"),
            backup: starts_over || names(DATABASE) || message.contains("repeat the restore"),
            salvage: [DATABASE, WAL, DIFFERENT_DATA].into_iter().any(names),
            blames_files: ABOUT_FILES.iter().any(|text| message.contains(text)),
            timeline: message
                .split_once("this member's data (")
                .filter(|_| message.contains("--timeline NAME"))
                .and_then(|(_, list)| Some(list.split_once(':')?.0.to_owned())),
            recover: command
                .contains("varve recover")
                .then(|| command.to_owned()),
            ..Self::default()
        };
        for (index, word) in words.iter().enumerate() {
            let rest = &words[index..];
            if bare(word).eq_ignore_ascii_case("move")
                && let Some(end) = rest.iter().take(8).position(|word| bare(word) == "aside")
            {
                let paths = rest[..end].iter().map(|word| bare(word));
                advice.move_aside.extend(
                    paths
                        .filter(|word| word.starts_with('/'))
                        .map(PathBuf::from),
                );
            }
        }
        let command = if starts_over || message.contains("prints the --to-index to add") {
            RESTORE_DATABASE
        } else {
            command
        };
        if command.starts_with("varveutl repair ") {
            advice.repair = true;
        } else if command.starts_with("varveutl ") {
            advice.commands.extend(shlex::split(command));
        }
        advice
    }
}

fn bare(word: &str) -> &str {
    word.trim_start_matches(['`', '('])
        .trim_end_matches(['`', ')', '.', ',', ';', ':'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_needs_a_fatal_record_or_a_removal() {
        let fatal = r#"{"level":"fatal","error":"broken","advice":"fix it"}"#;
        let warning = r#"{"level":"warn","error":"slow"}"#;
        let log = format!("{fatal}\n{warning}");
        assert_eq!(fatal_message(&log).unwrap(), "broken. fix it");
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
        assert_eq!(waiting_message(waiting).unwrap(), "no quorum. start them");
        let started = r#"{"level":"info","msg":"ready"}"#;
        assert_eq!(waiting_message(&format!("{waiting}\n{started}")), None);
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

    #[test]
    fn commands_are_separated_from_prose() {
        let advice = Advice::parse(
            "Move /d/wal and /d/snap aside. See 'WAL corruption' in the guide. Next command: varveutl snapshot restore '/d d'",
        );
        assert_eq!(
            advice.commands,
            [["varveutl", "snapshot", "restore", "/d d"]]
        );
        assert_eq!(advice.move_aside, ["/d/wal", "/d/snap"].map(PathBuf::from));
        assert!(advice.salvage && !advice.replace && !advice.force && !advice.backup);
        let advice = Advice::parse("no quorum. See 'Recovering from quorum loss' in the guide");
        assert!(advice.force && advice.backup && advice.commands.len() == 1);
        assert_eq!(advice.recover, None);
        let advice = Advice::parse(
            "run varve recover. See 'Recover a cluster' in the guide. Next command: cd /d && varve recover --name=a",
        );
        assert_eq!(advice.recover.unwrap(), "cd /d && varve recover --name=a");
        let advice = Advice::parse(
            "no source for the database. Next command: varveutl repair --data-dir /d",
        );
        assert!(advice.repair && advice.blames_files && advice.commands.is_empty());
    }
}
