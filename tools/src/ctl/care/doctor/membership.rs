//! Whether all members have the same member list.
//!
//! A list carries no Raft index. It is therefore read before and after the member applies a common index, and counts
//! only if it has not changed. This excludes lagging members and changes in progress.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{MemberListRequest, StatusRequest};
use varve_diagnosis::Finding;
use varve_survey::Seen;

const CATCH_UP: Duration = Duration::from_millis(500);

/// Each member's ID, role and peer URLs.
type List = BTreeSet<String>;
/// Member names, by the list that they report.
type Groups<'a> = BTreeMap<&'a List, Vec<&'a str>>;

struct View {
    name: String,
    client: Client,
    list: List,
    /// The commit index after the list was read.
    committed: u64,
}

impl View {
    async fn read(client: &Client, seen: &Seen) -> Option<Self> {
        let client = seen.client(client)?;
        let list = list(&client).await?;
        let committed = client.status(StatusRequest {}).await.ok()?.raft_index;
        Some(Self {
            name: seen.name(),
            client,
            list,
            committed,
        })
    }

    async fn confirmed_at(&self, index: u64) -> Option<&Self> {
        let status = self.client.status(StatusRequest {}).await.ok()?;
        (status.raft_applied_index >= index && list(&self.client).await? == self.list)
            .then_some(self)
    }
}

async fn list(client: &Client) -> Option<List> {
    let members = client
        .member_list(MemberListRequest::default())
        .await
        .ok()?
        .members;
    let entries = members.into_iter().map(|mut member| {
        let role = if member.is_learner {
            "learner"
        } else {
            "voter"
        };
        member.peer_urls.sort();
        format!("{role} {:x} at {}", member.id, member.peer_urls.join(","))
    });
    Some(entries.collect())
}

pub(super) async fn check(client: &Client, seen: &[Seen]) -> Vec<Finding> {
    let reachable = || seen.iter().filter(|it| it.status.is_ok());
    let reads = join_all(reachable().map(|it| View::read(client, it))).await;
    let (mut views, mut findings) = (Vec::new(), Vec::new());
    for (seen, view) in reachable().zip(reads) {
        // An ordinary learner does not serve its list.
        if view.is_none() && !seen.member.is_learner {
            let what = format!("The member list of {} could not be read", seen.name());
            findings.push(Finding::note(what, ""));
        }
        views.extend(view);
    }
    findings.extend(compare(&views).await);
    findings
}

async fn compare(views: &[View]) -> Option<Finding> {
    let all = group(views);
    if all.len() < 2 {
        return (views.len() > 1)
            .then(|| Finding::good(format!("{} members have the same member list", views.len())));
    }
    let index = views.iter().map(|view| view.committed).max()?;
    tokio::time::sleep(CATCH_UP).await;
    let confirmed = join_all(views.iter().map(|view| view.confirmed_at(index))).await;
    let confirmed = group(confirmed.into_iter().flatten());
    Some(if confirmed.len() < 2 {
        Finding::note(
            "A membership change has not reached every member",
            describe(&all),
        )
        .step("Run doctor again when the members have caught up.")
    } else {
        Finding::bad(format!("The member lists differ at Raft index {index}"), describe(&confirmed))
            .step("Save a snapshot, and set the same --max-learners on every member. A restart does not repair the lists.")
            .step("If a quorum of voters shares one list, replace the other members one at a time: stop the member, remove it through that quorum, and add it with an empty data directory.")
            .step("Otherwise, stop all members and restore the snapshot into a new cluster.")
    })
}

fn group<'a>(views: impl IntoIterator<Item = &'a View>) -> Groups<'a> {
    let mut groups = Groups::new();
    for view in views {
        groups.entry(&view.list).or_default().push(&view.name);
    }
    groups
}

fn describe(groups: &Groups<'_>) -> String {
    let is_disputed = |entry: &&String| groups.keys().any(|list| !list.contains(*entry));
    let parts = groups.iter().map(|(list, names)| {
        let entries: Vec<_> = list.iter().filter(is_disputed).cloned().collect();
        format!("[{}] on {}", entries.join(", "), names.join(", "))
    });
    format!(
        "The differing entries are {}.",
        parts.collect::<Vec<_>>().join("; ")
    )
}
