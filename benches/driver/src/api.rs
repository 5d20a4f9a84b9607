//! Controls a member through its JSON gateway and reads its metrics.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use serde_json::{Value, json};
use varve_testkit::{CLIENT_PORT, HttpRequest};

use crate::stats::number;

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) type KeyValues = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Api(pub(crate) Ipv4Addr);

impl Api {
    pub(crate) fn address(self) -> SocketAddr {
        (self.0, CLIENT_PORT).into()
    }

    fn send(self, request: HttpRequest, timeout: Duration) -> Result<String> {
        let response = request.timeout(timeout).send(self.address())?;
        ensure!(response.status() == 200, "{}: {}", self.0, response.text());
        Ok(response.text())
    }

    pub(crate) fn call(self, path: &str, body: Value) -> Result<Value> {
        let request = HttpRequest::new("POST", &format!("/v3/{path}")).body(body.to_string());
        let response = self.send(request, TIMEOUT);
        let response = response.with_context(|| format!("failed to call {path}"))?;
        Ok(serde_json::from_str(&response)?)
    }

    pub(crate) fn status(self) -> Result<Value> {
        self.status_within(TIMEOUT)
    }

    pub(crate) fn status_within(self, timeout: Duration) -> Result<Value> {
        let request = HttpRequest::new("POST", "/v3/maintenance/status").body("{}");
        Ok(serde_json::from_str(&self.send(request, timeout)?)?)
    }

    pub(crate) fn id(self) -> Result<Value> {
        Ok(self.status()?["header"]["member_id"].take())
    }

    pub(crate) fn term(self) -> Result<f64> {
        Ok(number(&self.status()?["raftTerm"]))
    }

    /// Returns the sum of a metric's series. Unlike the status, this needs no login.
    pub(crate) fn metric(self, name: &str) -> Result<f64> {
        let text = self.send(HttpRequest::get("/metrics"), TIMEOUT)?;
        let value = |line: &str| {
            let rest = line.strip_prefix(name)?.strip_prefix([' ', '{'])?;
            rest.rsplit(' ').next()?.parse::<f64>().ok()
        };
        let sum = text.lines().filter_map(value).reduce(|a, b| a + b);
        sum.with_context(|| format!("{} has no metric {name}", self.0))
    }

    pub(crate) fn revision(self) -> Result<f64> {
        self.metric("etcd_debugging_mvcc_current_revision")
    }

    pub(crate) fn put(self, pairs: &KeyValues) -> Result<()> {
        let put =
            |(k, v)| json!({"request_put": {"key": BASE64.encode(k), "value": BASE64.encode(v)}});
        let puts: Value = pairs.iter().map(put).collect();
        self.call("kv/txn", json!({"success": puts})).map(drop)
    }

    /// Reads a prefix linearizably.
    pub(crate) fn read(self, prefix: &str) -> Result<KeyValues> {
        let [key, end] = [prefix, &format!("{prefix}\x7f")].map(|key| BASE64.encode(key));
        let response = self.call("kv/range", json!({"key": key, "range_end": end}))?;
        let decode = |field: &Value| BASE64.decode(field.as_str().unwrap_or_default());
        let pair = |kv: &Value| Ok((decode(&kv["key"])?, decode(&kv["value"])?));
        let kvs = response["kvs"].as_array();
        kvs.into_iter().flatten().map(pair).collect()
    }

    /// Enables authentication, and returns the flag that logs in as a user who is not root but may use every key.
    pub(crate) fn enable_auth(self) -> Result<String> {
        for name in ["root", "bench"] {
            self.call("auth/user/add", json!({"name": name, "password": name}))?;
            self.call("auth/role/add", json!({"name": name}))?;
            self.call("auth/user/grant", json!({"user": name, "role": name}))?;
        }
        let all = json!({"permType": "READWRITE", "key": "AA==", "range_end": "AA=="});
        self.call("auth/role/grant", json!({"name": "bench", "perm": all}))?;
        self.call("auth/enable", json!({}))?;
        Ok("--user=bench:bench".into())
    }
}
