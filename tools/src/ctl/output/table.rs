//! `-w table`: the rows of what has some. The simple form shows the same rows without their frame.
use varve_client::proto::etcdserverpb::{MemberListResponse, StatusResponse};
use varve_syntax::human_bytes;

use super::answer::{Answer, Health};
use super::{Form, Release};
use crate::table::Table;

/// The rows of an answer that has some.
pub(super) fn of(form: Form, answer: &Answer) -> Option<Table> {
    match answer {
        Answer::MemberList(answer) => Some(members(answer)),
        Answer::Health(answers) => Some(health(answers)),
        Answer::Status(answers) => Some(statuses(form, answers)),
        Answer::HashKv(answers) => {
            let columns = if form.release >= Release::V36 { 3 } else { 2 };
            let titles = ["endpoint", "hash", "hash revision"];
            let mut table = Table::new(titles.into_iter().take(columns));
            for (endpoint, answer) in answers {
                let (hash, revision) = (answer.hash, answer.hash_revision);
                let cells = [endpoint.clone(), hash.to_string(), revision.to_string()];
                table.row(cells.into_iter().take(columns));
            }
            Some(table)
        }
        _ => None,
    }
}

fn members(answer: &MemberListResponse) -> Table {
    let titles = [
        "ID",
        "status",
        "name",
        "peer addrs",
        "client addrs",
        "is learner",
    ];
    let mut table = Table::new(titles);
    for member in &answer.members {
        let status = if member.name.is_empty() {
            "unstarted"
        } else {
            "started"
        };
        table.row([
            format!("{:x}", member.id),
            status.to_owned(),
            member.name.clone(),
            member.peer_urls.join(","),
            member.client_urls.join(","),
            member.is_learner.to_string(),
        ]);
    }
    table
}

fn health(answers: &[Health]) -> Table {
    let mut table = Table::new(["endpoint", "health", "took", "error"]);
    for health in answers {
        let is_healthy = health.is_healthy.to_string();
        let (endpoint, took) = (health.endpoint.clone(), health.took.clone());
        table.row([endpoint, is_healthy, took, health.error.clone()]);
    }
    table
}

/// The columns of `endpoint status`, each with what stands in it and whether etcdctl 3.5 has it.
type Column = (&'static str, fn(&StatusResponse) -> String, bool);
const STATUS: [Column; 15] = [
    ("ID", |s| format!("{:x}", member(s)), true),
    ("version", |s| s.version.clone(), true),
    ("storage version", |s| s.storage_version.clone(), false),
    ("db size", |s| size(s.db_size), true),
    ("in use", |s| size(s.db_size_in_use), false),
    ("percentage not in use", unused, false),
    ("quota", |s| size(s.db_size_quota), false),
    ("is leader", |s| (s.leader == member(s)).to_string(), true),
    ("is learner", |s| s.is_learner.to_string(), true),
    ("raft term", |s| s.raft_term.to_string(), true),
    ("raft index", |s| s.raft_index.to_string(), true),
    (
        "raft applied index",
        |s| s.raft_applied_index.to_string(),
        true,
    ),
    ("errors", |s| s.errors.join(", "), true),
    ("downgrade target version", target_version, false),
    ("downgrade enabled", is_downgrading, false),
];

fn statuses(form: Form, answers: &[(String, StatusResponse)]) -> Table {
    let columns = || {
        let columns = STATUS.iter();
        columns.filter(|(_, _, is_old)| *is_old || form.release >= Release::V36)
    };
    let titles = columns().map(|(title, ..)| *title);
    let mut table = Table::new(std::iter::once("endpoint").chain(titles));
    for (endpoint, status) in answers {
        let cells = columns().map(|(_, cell, _)| cell(status));
        table.row(std::iter::once(endpoint.clone()).chain(cells));
    }
    table
}

fn member(status: &StatusResponse) -> u64 {
    status.header.as_ref().map_or(0, |header| header.member_id)
}

fn size(bytes: i64) -> String {
    human_bytes(u64::try_from(bytes).unwrap_or(0))
}

fn unused(status: &StatusResponse) -> String {
    let used = i128::from(status.db_size_in_use) * 100;
    let percent = used.checked_div(i128::from(status.db_size));
    format!("{}%", 100 - percent.unwrap_or(100))
}

fn target_version(status: &StatusResponse) -> String {
    let info = status.downgrade_info.as_ref();
    info.map_or_else(String::new, |info| info.target_version.clone())
}

fn is_downgrading(status: &StatusResponse) -> String {
    let info = status.downgrade_info.as_ref();
    info.is_some_and(|info| info.enabled).to_string()
}
