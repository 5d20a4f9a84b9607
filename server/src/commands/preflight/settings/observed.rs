//! A running member's settings, as far as `/metrics` and the command line in `/debug/vars` show them.
use std::collections::BTreeMap;

use serde::Deserialize;
use varve_diagnosis::Metrics;
use varve_raftnode::membership::Member;
use varve_tls::directory::MEMBER_HOST;

use super::table::{Kind, Setting};
use crate::commands::preflight::connect::{self, TIMEOUT};
use crate::config::Config;
use crate::peers::client::PeerClient;

const GATES: &str = "etcd_server_feature_enabled";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    Known(i64),
    /// The member is configured with flags, and this one is not among them. A variable could still set it.
    Default,
    Unknown,
}

pub(super) struct Observed {
    metrics: Metrics,
    flags: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Vars {
    cmdline: Vec<String>,
}

impl Observed {
    /// Tries both of this member's certificates, because the server certificate may not be valid for a client.
    pub(super) async fn fetch(config: &Config, member: &Member) -> Result<Self, String> {
        let mut first_error = None;
        for client in [connect::as_client(config), connect::as_peer(config)]
            .iter()
            .flatten()
        {
            for url in &member.client_urls {
                match Self::fetch_from(client, url, member.id).await {
                    Ok(observed) => return Ok(observed),
                    Err(error) => first_error = first_error.or(Some(error)),
                }
            }
        }
        Err(first_error.unwrap_or_else(|| "it has no client URLs".to_owned()))
    }

    async fn fetch_from(client: &PeerClient, url: &str, id: u64) -> Result<Self, String> {
        let response = client
            .get(url, "/metrics", TIMEOUT)
            .await
            .map_err(|error| error.to_string())?;
        let metrics = Metrics::parse(&response.text());
        if !metrics
            .values_of("etcd_server_id", "server_id")
            .contains(&format!("{id:x}"))
        {
            return Err(format!(
                "{url}/metrics did not return that member's metrics ({})",
                response.status
            ));
        }
        let vars = client.get(url, "/debug/vars", TIMEOUT).await.ok();
        let vars = vars.and_then(|response| serde_json::from_slice::<Vars>(&response.body).ok());
        // With a configuration file, all other flags are ignored.
        let flags = vars
            .map(|vars| flags(&vars.cmdline))
            .filter(|flags| !flags.contains_key("config-file"));
        Ok(Self {
            metrics,
            flags: flags.unwrap_or_default(),
        })
    }

    pub(super) fn value(&self, setting: &Setting) -> Value {
        let parsed = |text: &str| setting.parse(text).map_or(Value::Unknown, Value::Known);
        if let Some(value) = setting.metric.and_then(|name| self.metrics.sum(name)) {
            return parsed(&value.to_string());
        }
        match (setting.kind, self.flags.get(setting.flag)) {
            (Kind::Gate(name), _) if self.metrics.values_of(GATES, "name").contains(name) => {
                Value::Known(
                    (self
                        .metrics
                        .sum_where(GATES, &[&format!("name=\"{name}\"")])
                        > 0.0)
                        .into(),
                )
            }
            (Kind::Gate(_), None) if self.flags.contains_key("feature-gates") => Value::Unknown,
            (Kind::ClientAuth(ca), _)
                if self.flags.get(ca).is_some_and(|path| !path.is_empty()) =>
            {
                Value::Known(1)
            }
            // 0 means the default in the flag, but unlimited in the metric.
            (Kind::Quota, _) => Value::Unknown,
            (_, Some(text)) => parsed(text),
            _ if self.flags.contains_key("listen-peer-urls")
                || self.flags.contains_key("advertise-host") =>
            {
                Value::Default
            }
            _ => Value::Unknown,
        }
    }
}

/// The last value of each flag, by its name without dashes and `experimental-`.
fn flags(arguments: &[String]) -> BTreeMap<String, String> {
    let mut flags = BTreeMap::new();
    let mut arguments = arguments.iter().skip(1).map(String::as_str).peekable();
    while let Some(argument) = arguments.next() {
        let (name, value) = argument.split_once('=').unwrap_or_else(|| {
            (
                argument,
                arguments
                    .next_if(|next| !next.starts_with('-'))
                    .unwrap_or("true"),
            )
        });
        let name = name
            .trim_start_matches('-')
            .trim_start_matches("experimental-");
        flags.insert(name.to_owned(), value.to_owned());
    }
    add_certs_dir_flags(&mut flags);
    flags
}

/// Adds the restrictions that `--certs-dir` implies.
fn add_certs_dir_flags(flags: &mut BTreeMap<String, String>) {
    let is_set = |flag: &str| flags.get(flag).is_some_and(|value| !value.is_empty());
    if !is_set("certs-dir") {
        return;
    }
    let mut implied = vec![
        ("client-cert-auth", "true"),
        ("peer-client-cert-auth", "true"),
    ];
    if !is_set("peer-cert-allowed-cn") {
        implied.push(("peer-cert-allowed-hostname", MEMBER_HOST));
    }
    for (flag, value) in implied {
        flags.entry(flag.to_owned()).or_insert(value.to_owned());
    }
}

#[cfg(test)]
mod tests;
