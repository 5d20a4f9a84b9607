//! A client for the JSON gateway of one server process. It shares no code with the server.

use std::io::{BufRead, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use parking_lot::Mutex;
use serde_json::{Value, json};
use varve_testkit::HttpRequest;

use crate::grpc::Channel;
use crate::model::KeyValue;
use crate::record::{self, Write};

pub(crate) const ROOT: &str = "root";
pub(crate) const PASSWORD: &str = "drill";

#[derive(Debug)]
pub(crate) struct Api {
    address: SocketAddr,
    token: Mutex<Option<String>>,
    /// Whether watches ask to be ended when the member has no leader.
    pub(crate) requires_leader: bool,
    pub(crate) reads_locally: bool,
}

impl Api {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            token: Mutex::new(None),
            requires_leader: false,
            reads_locally: false,
        }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Calls `/v3/METHOD`, and logs in if the server requires it.
    pub(crate) fn call(&self, method: &str, request: &Value, timeout: Duration) -> Result<Value> {
        match self.call_once(method, request, timeout) {
            Err(error) if is_rejected_login(&error.to_string()) => {
                *self.token.lock() = None;
                let login = json!({"name": ROOT, "password": PASSWORD});
                let response = self.call_once("auth/authenticate", &login, timeout)?;
                *self.token.lock() = response["token"].as_str().map(str::to_owned);
                self.call_once(method, request, timeout)
            }
            result => result,
        }
    }

    /// Sends a protobuf message over gRPC with the current token, and discards the response.
    pub(crate) fn send_encoded(
        &self,
        method: &str,
        message: &[u8],
        timeout: Duration,
    ) -> Result<()> {
        let (path, token) = (format!("/etcdserverpb.{method}"), self.token.lock().clone());
        let channel = Channel::connect(self.address)?;
        let mut call = channel.start(&path, token.as_deref(), &[message.to_vec()], false)?;
        call.wait(timeout, |_| false)
            .status
            .map(drop)
            .context("timed out")
    }

    fn call_once(&self, method: &str, request: &Value, timeout: Duration) -> Result<Value> {
        Ok(serde_json::from_slice(
            &self.post(method, request, timeout)?,
        )?)
    }

    fn post(&self, method: &str, request: &Value, timeout: Duration) -> Result<Vec<u8>> {
        let mut http = HttpRequest::new("POST", &format!("/v3/{method}"));
        if let Some(token) = &*self.token.lock() {
            http = http.header("Authorization", token);
        }
        let response = http
            .body(request.to_string())
            .timeout(timeout)
            .send(self.address)?;
        if response.status() != 200 {
            bail!("{}", response.text().trim());
        }
        Ok(response.body().to_vec())
    }

    /// Returns the revision.
    pub(crate) fn put(&self, key: &str, value: &str, lease: u32, timeout: Duration) -> Result<u64> {
        let request = json!({"key": encode(key), "value": encode(value), "lease": lease});
        Ok(number(
            &self.call("kv/put", &request, timeout)?["header"]["revision"],
        ))
    }

    /// Deletes the keys of all writes before `end`. Returns the revision.
    pub(crate) fn delete_before(&self, end: Write, timeout: Duration) -> Result<u64> {
        let request =
            json!({"key": encode(&record::key(0)), "range_end": encode(&record::key(end))});
        let response = self.call("kv/deleterange", &request, timeout)?;
        Ok(number(&response["header"]["revision"]))
    }

    pub(crate) fn delete_aged(&self, timeout: Duration) -> Result<()> {
        let request = json!({"key": encode(record::AGED), "range_end": encode(record::AGED_END)});
        self.call("kv/deleterange", &request, timeout).map(drop)
    }

    pub(crate) fn serves_revision(&self, revision: u64, timeout: Duration) -> bool {
        let request = json!({"key": encode("probe"), "revision": revision});
        self.call("kv/range", &request, timeout).is_ok()
    }

    /// Also succeeds if an earlier attempt has taken effect.
    pub(crate) fn compact(&self, revision: u64, timeout: Duration) -> Result<()> {
        match self.call("kv/compaction", &json!({"revision": revision}), timeout) {
            Err(error) if !error.to_string().contains("has been compacted") => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether a linearizable read succeeds.
    pub(crate) fn responds(&self, timeout: Duration) -> bool {
        self.call("kv/range", &json!({"key": encode("probe")}), timeout)
            .is_ok()
    }

    /// Whether a serializable read succeeds.
    pub(crate) fn responds_locally(&self, timeout: Duration) -> bool {
        let request = json!({"key": encode("probe"), "serializable": true});
        self.call("kv/range", &request, timeout).is_ok()
    }

    pub(crate) fn is_ready(&self, timeout: Duration) -> bool {
        let response = HttpRequest::get("/readyz")
            .timeout(timeout)
            .send(self.address);
        response.is_ok_and(|response| response.status() == 200)
    }

    pub(crate) fn cluster_version(&self, timeout: Duration) -> Result<Value> {
        let request = HttpRequest::get("/version").timeout(timeout);
        let mut versions: Value = serde_json::from_slice(request.send(self.address)?.body())?;
        Ok(versions["etcdcluster"].take())
    }

    /// A gauge without labels, whose value is an integer below 2^53.
    pub(crate) fn gauge(&self, name: &str, timeout: Duration) -> Result<u64> {
        let request = HttpRequest::get("/metrics").timeout(timeout);
        let metrics = request.send(self.address)?.text();
        let value = metrics
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        // Large values can have an exponent.
        let value: f64 = value.context("the metric is missing")?.parse()?;
        Ok(value.to_string().parse()?)
    }

    pub(crate) fn read_all(&self, timeout: Duration) -> Result<Vec<KeyValue>> {
        let mut request = all_keys();
        request["serializable"] = self.reads_locally.into();
        let response = self.call("kv/range", &request, timeout)?;
        Ok(items(&response["kvs"]).iter().map(key_value).collect())
    }

    pub(crate) fn snapshot(&self, timeout: Duration) -> Result<Vec<u8>> {
        let body = self.post("maintenance/snapshot", &json!({}), timeout)?;
        let mut snapshot = Vec::new();
        for message in serde_json::Deserializer::from_slice(&body).into_iter::<Value>() {
            let message = message?;
            let result = message.get("result").with_context(|| message.to_string())?;
            snapshot.extend(decode(&result["blob"]));
        }
        Ok(snapshot)
    }

    /// Watches all keys from `revision` on, until the server ends the watch.
    pub(crate) fn watch(
        &self,
        revision: u64,
        mut on_event: impl FnMut(&KeyValue, bool),
    ) -> Result<()> {
        let mut request = all_keys();
        request["start_revision"] = revision.into();
        let body = json!({"create_request": request}).to_string();
        let token = self.token.lock().clone();
        let mut headers =
            token.map_or(String::new(), |token| format!("Authorization: {token}\r\n"));
        if self.requires_leader {
            headers += "Grpc-Metadata-Hasleader: true\r\n";
        }
        let mut stream = TcpStream::connect(self.address)?;
        // HTTP/1.0 has no chunked encoding, so each message is one line.
        let (host, length) = (self.address, body.len());
        let head =
            format!("POST /v3/watch HTTP/1.0\r\nHost: {host}\r\n{headers}Content-Length: {length}");
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
        for line in BufReader::new(stream).lines() {
            let message: Value = serde_json::from_str(&line?).unwrap_or_default();
            if message["result"]["canceled"] == true {
                break;
            }
            for event in items(&message["result"]["events"]) {
                on_event(&key_value(&event["kv"]), event["type"] == "DELETE");
            }
        }
        Ok(())
    }
}

/// These errors mean that the request had no effect.
fn is_rejected_login(error: &str) -> bool {
    [
        "user name is empty",
        "invalid auth token",
        "revision of auth store is old",
    ]
    .iter()
    .any(|text| error.contains(text))
}

fn all_keys() -> Value {
    json!({"key": encode("\0"), "range_end": encode("\0")})
}

fn key_value(pair: &Value) -> KeyValue {
    let text = |field| String::from_utf8_lossy(&decode(&pair[field])).into_owned();
    KeyValue {
        key: text("key"),
        value: text("value"),
        revision: number(&pair["mod_revision"]),
    }
}

fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

fn decode(value: &Value) -> Vec<u8> {
    BASE64_STANDARD
        .decode(value.as_str().unwrap_or_default())
        .unwrap_or_default()
}

/// The gateway encodes 64-bit integers as strings, and omits zero.
pub(crate) fn number(value: &Value) -> u64 {
    value
        .as_str()
        .and_then(|text| text.parse().ok())
        .unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
