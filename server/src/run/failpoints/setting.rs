//! The failpoint names, and the part of gofail's term syntax that the robustness suite uses.
use std::time::Duration;

/// The steps that have an equivalent in etcd, under etcd's names. They accept `panic` and `sleep`.
pub(super) const STEPS: [&str; 26] = [
    "afterCommit",
    "afterStartDBTxn",
    "afterWritebackBuf",
    "applyBeforeOpenSnapshot",
    "beforeApplyOneConfChange",
    "beforeCommit",
    "beforeSendWatchResponse",
    "beforeStartDBTxn",
    "beforeWritebackBuf",
    "commitAfterPreCommitHook",
    "commitBeforePreCommitHook",
    "compactAfterCommitBatch",
    "compactAfterSetFinishedCompact",
    "compactBeforeCommitBatch",
    "compactBeforeCommitScheduledCompact",
    "compactBeforeSetFinishedCompact",
    "defragBeforeCopy",
    "defragBeforeRename",
    "raftAfterApplySnap",
    "raftAfterSave",
    "raftAfterSaveSnap",
    "raftBeforeApplySnap",
    "raftBeforeFollowerSend",
    "raftBeforeLeaderSend",
    "raftBeforeSave",
    "raftBeforeSaveSnap",
];

/// Deliberate bugs that the suite must find. They accept only `return`.
pub(super) const SEEDED_BUGS: [&str; 2] = ["seededDroppedEvent", "seededEarlyAck"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Panic,
    Sleep(Duration),
    Return,
}

/// A valid combination of a failpoint and an action.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) name: String,
    /// The action as the client wrote it.
    pub(super) term: String,
    pub(super) action: Action,
}

pub(super) fn exists(name: &str) -> bool {
    STEPS.contains(&name) || SEEDED_BUGS.contains(&name)
}

pub(super) fn parse(name: &str, term: &str) -> Result<Setting, String> {
    let action = match term {
        _ if !exists(name) => return Err(format!("unknown failpoint {name:?}")),
        "return" if SEEDED_BUGS.contains(&name) => Action::Return,
        _ if SEEDED_BUGS.contains(&name) => return Err(format!("{name} accepts only return")),
        "panic" => Action::Panic,
        _ => Action::Sleep(parse_sleep(term).ok_or_else(|| {
            format!("expected panic, sleep(MILLISECONDS) or sleep(\"DURATION\"), found {term:?}")
        })?),
    };
    Ok(Setting {
        name: name.to_owned(),
        term: term.to_owned(),
        action,
    })
}

/// Parses `NAME=TERM;NAME=TERM`.
pub(super) fn parse_list(text: &str) -> Result<Vec<Setting>, String> {
    text.split(';')
        .filter(|item| !item.is_empty())
        .map(|item| match item.split_once('=') {
            Some((name, term)) => parse(name, term),
            None => Err(format!("expected NAME=TERM, found {item:?}")),
        })
        .collect()
}

fn parse_sleep(term: &str) -> Option<Duration> {
    let argument = term.strip_prefix("sleep(")?.strip_suffix(')')?;
    match argument.strip_prefix('"') {
        Some(quoted) => varve_syntax::parse_duration(quoted.strip_suffix('"')?).ok(),
        None => argument.parse().ok().map(Duration::from_millis),
    }
}
