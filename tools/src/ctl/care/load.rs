//! `load`: the users, connections and prefixes that cost the most.
use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use serde_json::json;
use varve_diagnosis::reports::{self, Usage};
use varve_diagnosis::units::size_per_second;

use super::reports::{MemberReport, Section, Selection, prefix_cell};
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::output::Columns;
use crate::ctl::output::text::word;

/// Shows the users, connections and prefixes that cause the most load.
#[derive(Debug, Args)]
pub(crate) struct Load {
    #[command(flatten)]
    selection: Selection,
}

/// Usage summed over members. Their windows can differ, so each contributes its own rate.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Rates {
    cost_per_second: f64,
    requests_per_second: f64,
    keys_per_second: f64,
    request_bytes_per_second: f64,
    response_bytes_per_second: f64,
    usage: Usage,
}

#[expect(clippy::cast_precision_loss, reason = "rates are approximate")]
impl Rates {
    fn add(&mut self, usage: Usage, window_seconds: f64) {
        let rate = |count: u64| count as f64 / window_seconds.max(1.0);
        self.cost_per_second += rate(usage.cost);
        self.requests_per_second += rate(usage.requests);
        self.keys_per_second += rate(usage.keys);
        self.request_bytes_per_second += rate(usage.request_bytes);
        self.response_bytes_per_second += rate(usage.response_bytes);
        self.usage += usage;
    }

    /// A table row that begins with `labels`.
    fn row(&self, labels: &[String], total: &Self) -> Vec<String> {
        let share = self.cost_per_second / total.cost_per_second.max(f64::MIN_POSITIVE);
        let queue_micros = self.usage.queue_micros as f64 / self.usage.requests.max(1) as f64;
        let cells = [
            format!("{:.0}%", share.min(1.0) * 100.0),
            format!("{:.1}", self.requests_per_second),
            format!("{:.1}", self.keys_per_second),
            size_per_second(self.request_bytes_per_second),
            size_per_second(self.response_bytes_per_second),
            format!("{:.1} ms", queue_micros / 1e3),
            self.usage.rejected.to_string(),
        ];
        labels.iter().cloned().chain(cells).collect()
    }
}

#[derive(Debug, Default, Serialize)]
struct User<'a> {
    #[serde(rename = "user")]
    name: &'a str,
    connections: usize,
    #[serde(flatten)]
    rates: Rates,
}

#[derive(Debug, Serialize)]
struct Connection<'a> {
    user: &'a str,
    address: &'a str,
    member: &'a str,
    #[serde(flatten)]
    rates: Rates,
}

#[derive(Debug, Serialize)]
struct Prefix<'a> {
    prefix: &'a str,
    #[serde(flatten)]
    rates: Rates,
}

/// The members' reports, merged. Each list is in descending order of cost.
struct Merged<'a> {
    total: Rates,
    users: Vec<User<'a>>,
    connections: Vec<Connection<'a>>,
    prefixes: Vec<Prefix<'a>>,
}

fn merge(members: &[MemberReport<reports::Load>]) -> Merged<'_> {
    let mut total = Rates::default();
    let mut users: BTreeMap<&str, User<'_>> = BTreeMap::new();
    let mut prefixes: BTreeMap<&str, Rates> = BTreeMap::new();
    let mut connections = Vec::new();
    for MemberReport { member, report, .. } in members {
        let window = report.window_seconds;
        total.add(report.total, window);
        for client in &report.clients {
            let user = users.entry(&client.user).or_default();
            user.name = &client.user;
            user.connections += 1;
            user.rates.add(client.usage, window);
            let mut rates = Rates::default();
            rates.add(client.usage, window);
            connections.push(Connection {
                user: &client.user,
                address: &client.address,
                member,
                rates,
            });
        }
        for entry in &report.prefixes {
            prefixes
                .entry(&entry.prefix)
                .or_default()
                .add(entry.usage, window);
        }
    }
    let by_cost = |a: &Rates, b: &Rates| b.cost_per_second.total_cmp(&a.cost_per_second);
    let mut users: Vec<_> = users.into_values().collect();
    let mut prefixes: Vec<_> = prefixes
        .into_iter()
        .map(|(prefix, rates)| Prefix { prefix, rates })
        .collect();
    users.sort_by(|a, b| by_cost(&a.rates, &b.rates));
    connections.sort_by(|a, b| by_cost(&a.rates, &b.rates));
    prefixes.sort_by(|a, b| by_cost(&a.rates, &b.rates));
    Merged {
        total,
        users,
        connections,
        prefixes,
    }
}

impl Load {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (selection, timeout) = (&self.selection, context.global.command_timeout);
        let gathered = selection
            .gather::<reports::Load>(context, "load", "/varve/load", timeout)
            .await?;
        let mut merged = merge(&gathered.reports);
        selection.truncate(&mut merged.users);
        selection.truncate(&mut merged.connections);
        selection.truncate(&mut merged.prefixes);
        let members = gathered.reports.iter().map(|it| {
            json!({
                "member": it.member,
                "endpoint": it.endpoint,
                "window_seconds": it.report.window_seconds,
                "usage": it.report.total,
            })
        });
        let json = json!({
            "total": merged.total,
            "users": merged.users,
            "connections": merged.connections,
            "prefixes": merged.prefixes,
            "members": members.collect::<Vec<_>>(),
        });
        let windows = gathered.reports.iter().map(|it| it.report.window_seconds);
        let sections = sections(&merged, windows.fold(0.0, f64::max));
        gathered.warn_if_partial()?;
        gathered.print(context, json, sections)
    }
}

fn sections(merged: &Merged<'_>, window_seconds: f64) -> Vec<Section> {
    let total = &merged.total;
    let summary = Section::Text(format!(
        "Last {window_seconds:.0} s: {:.1} requests/s, {} in, {} out, {} rejected",
        total.requests_per_second,
        size_per_second(total.request_bytes_per_second),
        size_per_second(total.response_bytes_per_second),
        total.usage.rejected,
    ));
    let users = merged.users.iter().map(|it| {
        it.rates
            .row(&[word(it.name), it.connections.to_string()], total)
    });
    let connections = merged.connections.iter().map(|it| {
        it.rates
            .row(&[it.address, it.user, it.member].map(word), total)
    });
    let prefixes = merged
        .prefixes
        .iter()
        .map(|it| it.rates.row(&[prefix_cell(it.prefix)], total));
    vec![
        summary,
        Section::Rows(Columns::new(
            &[
                "user",
                "connections",
                "cost",
                "req/s",
                "keys/s",
                "in",
                "out",
                "queue",
                "rejected",
            ],
            users,
        )),
        Section::Rows(Columns::new(
            &[
                "client", "user", "member", "cost", "req/s", "keys/s", "in", "out", "queue",
                "rejected",
            ],
            connections,
        )),
        Section::Rows(Columns::new(
            &[
                "prefix", "cost", "req/s", "keys/s", "in", "out", "queue", "rejected",
            ],
            prefixes,
        )),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(window_seconds: u32, clients: &[(&str, u64)]) -> MemberReport<reports::Load> {
        let entries = clients
            .iter()
            .map(|(user, cost)| json!({"user": user, "prefix": user, "usage": {"cost": cost}}));
        let entries: Vec<_> = entries.collect();
        let report =
            json!({"window_seconds": window_seconds, "clients": entries, "prefixes": entries});
        MemberReport {
            member: String::new(),
            endpoint: String::new(),
            report: serde_json::from_value(report).unwrap(),
        }
    }

    #[test]
    fn members_are_merged_by_rate_and_connections_by_user() {
        let members = [
            member(60, &[("one", 600), ("many", 240), ("many", 240)]),
            member(10, &[("many", 40)]),
        ];
        let merged = merge(&members);
        let users: Vec<_> = merged
            .users
            .iter()
            .map(|it| (it.name, it.connections, it.rates.usage.cost))
            .collect();
        assert_eq!(users, [("many", 3, 520), ("one", 1, 600)]);
        assert_eq!(merged.connections[0].user, "one");
        assert_eq!(merged.prefixes[0].prefix, "many");
    }
}
