//! A fixed rate of puts and linearizable reads from etcd's Go client (`benches/clients/steady`).

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::api::Api;
use crate::cluster::retry;
use crate::programs::Program;
use crate::stats::{number, quantile};

pub(crate) struct Outcome {
    pub(crate) requests: Vec<Value>,
    pub(crate) is_lease_lost: bool,
}

/// Runs the client, and calls `meanwhile` when it sends its first request.
pub(crate) fn run(
    client: &Program,
    targets: &[Api],
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<Outcome> {
    let endpoints = targets.iter().map(|api| api.address().to_string());
    let mut client = client.args(endpoints).piped()?;
    client.line()?;
    meanwhile()?;
    let mut report = client.json()?;
    Ok(Outcome {
        requests: serde_json::from_value(report["requests"].take())?,
        is_lease_lost: report["lease_lost"] == true,
    })
}

impl Outcome {
    pub(crate) fn count(&self, matches: impl Fn(&Value) -> bool) -> usize {
        self.requests.iter().filter(|r| matches(r)).count()
    }

    pub(crate) fn failed(&self) -> usize {
        self.count(|request| request["failed"] == true)
    }

    /// Includes the time that failed requests took to fail.
    pub(crate) fn latency_ms(&self, per_mille: usize) -> f64 {
        quantile(self.requests.iter().map(|r| number(&r["ms"])), per_mille)
    }

    /// Fails unless each of `members` has every acknowledged put. Returns the number of these puts.
    pub(crate) fn verify(&self, members: &[Api]) -> Result<usize> {
        let succeeded = self.requests.iter().filter(|r| r["failed"] == false);
        let keys: Vec<&str> = succeeded.filter_map(|r| r["put"].as_str()).collect();
        for member in members {
            let stored = retry(|| member.read("steady/"))?;
            for key in &keys {
                let is_stored = stored.get(key.as_bytes()) == Some(&format!("{key:256}").into());
                ensure!(is_stored, "{} lost the acknowledged put {key}", member.0);
            }
        }
        Ok(keys.len())
    }
}
