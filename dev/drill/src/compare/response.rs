//! A response in a form that can be compared across servers.

use std::fmt::{self, Display, Formatter};
use std::io;

use anyhow::Result;
use serde_json::{Value, json};
use varve_testkit::HttpResponse;

use crate::grpc::Received;
use crate::requests::schema;

const DEADLINE_EXCEEDED: u64 = 4;
const UNAVAILABLE: u64 = 14;

/// Fields whose values depend on the member, its files or the time. Only their presence is compared.
const LOCAL_FIELDS: [&str; 16] = [
    "cluster_id",
    "member_id",
    "raft_term",
    "token",
    "members",
    "leader",
    "raftIndex",
    "raftTerm",
    "raftAppliedIndex",
    "dbSize",
    "dbSizeInUse",
    "errors",
    "remaining_bytes",
    "blob",
    "expiration",
    "ttl",
];

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Response {
    /// The gRPC code, or the v2 API's error code.
    pub(super) code: u64,
    pub(super) error: String,
    /// The message, or an array of them for a stream.
    pub(super) body: Value,
    pub(super) http_status: Option<u16>,
}

impl Response {
    pub(super) fn from_grpc(method: &str, received: &Received) -> Result<Self> {
        let method = schema::method(method)?;
        let decode = |message: &bytes::Bytes| {
            schema::decode(&method.output(), message)
                .unwrap_or_else(|_| json!({"undecodable": message.escape_ascii().to_string()}))
        };
        let mut messages: Vec<_> = received.messages.iter().map(decode).collect();
        let (code, error) = received
            .status
            .clone()
            .unwrap_or((DEADLINE_EXCEEDED, "no response".to_owned()));
        let body = if method.is_server_streaming() {
            messages.into()
        } else {
            messages.pop().unwrap_or_default()
        };
        Ok(Self {
            code,
            error,
            body,
            http_status: None,
        })
    }

    pub(super) fn from_http(result: io::Result<HttpResponse>) -> Self {
        match result {
            Ok(response) => {
                let body = serde_json::from_slice(response.body())
                    .unwrap_or_else(|_| Value::from(response.text()));
                Self {
                    code: body["code"]
                        .as_u64()
                        .or(body["errorCode"].as_u64())
                        .unwrap_or_default(),
                    error: body["message"].as_str().unwrap_or_default().to_owned(),
                    body,
                    http_status: Some(response.status()),
                }
            }
            Err(error) => Self {
                code: UNAVAILABLE,
                error: error.to_string(),
                ..Self::default()
            },
        }
    }

    pub(super) fn is_ok(&self) -> bool {
        self.code == 0 && self.http_status.is_none_or(|status| status < 300)
    }

    pub(super) fn is_unavailable(&self) -> bool {
        matches!(self.code, DEADLINE_EXCEEDED | UNAVAILABLE)
    }

    /// Removes what differs between any two servers, including two of one program.
    pub(super) fn normalize(&mut self, method: &str, message: &Value) {
        match method {
            // Whether it responds before the drill cancels it depends on timing.
            "Observe" => *self = Self::default(),
            "Snapshot" => self.body = Value::Null,
            "Hash" => mask(&mut self.body, &["hash"]),
            // etcd sets the storage version some seconds after its start.
            "Status" => mask(&mut self.body, &["version", "storageVersion"]),
            "LeaseGrant" if message["ID"].is_null() => mask(&mut self.body, &["ID"]),
            "LeaseTimeToLive" if self.body.get("grantedTTL").is_some() => {
                mask(&mut self.body, &["TTL"]);
                sort(self.body.get_mut("keys"));
            }
            "MemberAdd" => mask(&mut self.body, &["ID"]),
            "LeaseLeases" => sort(self.body.get_mut("leases")),
            "Alarm" => sort(self.body.get_mut("alarms")),
            "V2" => visit(&mut self.body, &mut |node| sort(node.get_mut("nodes"))),
            _ => {}
        }
        let is_local = |name: &&str| *name != "leader" || method == "Status";
        mask(
            &mut self.body,
            &LOCAL_FIELDS
                .into_iter()
                .filter(is_local)
                .collect::<Vec<_>>(),
        );
    }
}

impl Display for Response {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            code,
            error,
            body,
            http_status,
        } = self;
        match http_status {
            Some(status) => write!(f, "HTTP {status} {:.1500}", body.to_string()),
            None if *code == 0 => write!(f, "{:.1500}", body.to_string()),
            None if body.is_null() => write!(f, "code {code} {error:?}"),
            None => write!(f, "{:.1500}, then code {code} {error:?}", body.to_string()),
        }
    }
}

/// Calls `change` for every value, innermost first.
pub(super) fn visit(value: &mut Value, change: &mut impl FnMut(&mut Value)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, change)),
        Value::Object(fields) => fields.values_mut().for_each(|field| visit(field, change)),
        _ => {}
    }
    change(value);
}

/// Replaces the values of these fields at any depth.
pub(super) fn mask(value: &mut Value, names: &[&str]) {
    visit(value, &mut |value| {
        for name in names {
            if let Some(field) = value.get_mut(name) {
                *field = "*".into();
            }
        }
    });
}

/// Removes these fields at any depth.
pub(super) fn remove(value: &mut Value, names: &[&str]) {
    visit(value, &mut |value| {
        if let Value::Object(fields) = value {
            fields.retain(|name, _| !names.contains(&name.as_str()));
        }
    });
}

pub(super) fn sort(list: Option<&mut Value>) {
    if let Some(Value::Array(items)) = list {
        items.sort_by_cached_key(Value::to_string);
    }
}
