//! Generates requests from the `.proto` descriptors and the v2 API's parameters.

mod draw;
mod encode;
pub(crate) mod schema;
mod v2;

use std::fmt::{self, Display, Formatter};
use std::num::NonZero;
use std::ops::Range;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fastrand::Rng;
use protox::prost_reflect::{MethodDescriptor, ServiceDescriptor};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::draw::Drawer;

/// The users' passwords. The drill logs in with the first that works.
pub(crate) const PASSWORDS: [&str; 2] = ["pw", "other"];
pub(crate) const USERS: [&str; 3] = ["root", "alice", "bob"];
/// The usual lease IDs.
pub(crate) const LEASES: Range<i64> = 1..4;
/// `--max-request-bytes`. Some values are longer.
pub(crate) const MAX_REQUEST_BYTES: usize = 8192;
/// `--max-txn-ops`. Some transactions have more.
pub(crate) const MAX_TXN_OPS: usize = 6;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) user: User,
    pub(crate) form: Form,
    pub(crate) body: Body,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum User {
    Root,
    /// `alice`, who may at first write the keys from `a` to `b` and read those up to `c`.
    Restricted,
    Anonymous,
}

impl User {
    pub(crate) fn name(self) -> Option<&'static str> {
        match self {
            Self::Root => Some("root"),
            Self::Restricted => Some("alice"),
            Self::Anonymous => None,
        }
    }
}

/// How a message is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Form {
    Canonical,
    /// Legal, but not what a client library writes.
    Unusual,
    /// Fields are present with their default values.
    ExplicitDefaults,
    Truncated,
    /// A field has another wire type or JSON type.
    Mistyped,
    /// A string is not UTF-8.
    InvalidText,
}

const ODD_FORMS: [Form; 5] = [
    Form::Unusual,
    Form::ExplicitDefaults,
    Form::Truncated,
    Form::Mistyped,
    Form::InvalidText,
];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum Body {
    /// The messages are in base64. Only a client stream has more than one.
    Grpc {
        method: String,
        messages: Vec<String>,
    },
    Json {
        method: String,
        text: String,
    },
    V2 {
        method: String,
        target: String,
        form: String,
    },
}

impl Request {
    /// A canonical gRPC request by root.
    pub(crate) fn new(method: &str, message: &Value) -> Result<Self> {
        let bytes = schema::encode(&schema::method(method)?.input(), message)?;
        Ok(Self {
            user: User::Root,
            form: Form::Canonical,
            body: Body::Grpc {
                method: method.to_owned(),
                messages: vec![BASE64_STANDARD.encode(bytes)],
            },
        })
    }

    /// The name of the gRPC method, or `V2`.
    pub(crate) fn method(&self) -> &str {
        match &self.body {
            Body::Grpc { method, .. } | Body::Json { method, .. } => method,
            Body::V2 { .. } => "V2",
        }
    }

    /// The messages in the form of [`schema::decode`], with `null` for one that is malformed.
    pub(crate) fn messages(&self) -> Result<Vec<Value>> {
        let input = || schema::method(self.method()).map(|method| method.input());
        let encoded = match &self.body {
            Body::Grpc { messages, .. } => {
                let bytes = |text| {
                    BASE64_STANDARD
                        .decode(text)
                        .context("a message is not base64")
                };
                messages
                    .iter()
                    .map(|text| bytes(text).map(Some))
                    .collect::<Result<_>>()?
            }
            Body::Json { text, .. } => {
                // The gateway takes an empty body for an empty message.
                let text = if text.is_empty() { "{}" } else { text };
                let (input, message) = (input()?, serde_json::from_str(text).ok());
                vec![message.and_then(|message| schema::encode(&input, &message).ok())]
            }
            Body::V2 { .. } => return Ok(Vec::new()),
        };
        let input = input()?;
        let decode = |bytes: Option<Vec<u8>>| schema::decode(&input, &bytes?).ok();
        Ok(encoded
            .into_iter()
            .map(|bytes| decode(bytes).unwrap_or_default())
            .collect())
    }
}

impl Display for Request {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let text = match &self.body {
            Body::Grpc { method, messages } => {
                let decoded = Value::from(self.messages().unwrap_or_default());
                match self.form {
                    Form::Canonical => format!("{method} {decoded}"),
                    form => format!("{method} {decoded}, encoded as {messages:?} ({form:?})"),
                }
            }
            Body::Json { method, text } => format!("{method} through the gateway: {text}"),
            Body::V2 {
                method,
                target,
                form,
            } => format!("{method} {target} with the form {form:?}"),
        };
        let user = self.user.name().unwrap_or("anonymous");
        write!(f, "As {user}, send {text:.700}")
    }
}

/// Draws sequences of requests.
#[derive(Debug)]
pub(crate) struct Generator {
    length: usize,
    services: Vec<ServiceDescriptor>,
    enable_auth: Vec<Request>,
    disarm: Vec<Request>,
}

impl Generator {
    pub(crate) fn new(length: NonZero<usize>) -> Result<Self> {
        let disarm = [(0, 1), (0, 2), (1, 1), (1, 2)]
            .into_iter()
            .map(|(member, alarm)| {
                Request::new(
                    "Alarm",
                    &json!({"action": "DEACTIVATE", "memberID": member, "alarm": alarm}),
                )
            });
        Ok(Self {
            length: length.get(),
            services: schema::services()?,
            enable_auth: enable_auth()?,
            disarm: disarm.collect::<Result<_>>()?,
        })
    }

    pub(crate) fn generate(&self, rng: &mut Rng) -> Vec<Request> {
        // A sequence that favors a few services and encodings reaches deeper states than one that uses all alike.
        // One that omits some also gets past their bugs.
        let mut forms = vec![Form::Canonical; 11];
        for form in ODD_FORMS {
            forms.extend(std::iter::repeat_n(form, [0, 1, 2, 5][rng.usize(..4)]));
        }
        let mut methods = Vec::new();
        for service in &self.services {
            let weight = [1, 1, 4, 16][rng.usize(..4)];
            for method in service.methods() {
                methods.extend(std::iter::repeat_n(
                    method.clone(),
                    weight * frequency(method.name()),
                ));
            }
        }
        let (has_auth, has_v2) = (rng.u8(..3) > 0, rng.u8(..3) == 0);
        let mut requests = if has_auth {
            self.enable_auth.clone()
        } else {
            Vec::new()
        };
        let (mut writes, mut disarm_at) = (0, None);
        while requests.len() < self.length {
            if has_v2 && rng.u8(..3) == 0 {
                requests.push(v2::draw(rng));
                continue;
            }
            let method = &methods[rng.usize(..methods.len())];
            writes += i64::from(matches!(method.name(), "Put" | "Txn"));
            requests.push(draw_request(rng, method, &forms, writes / 3));
            // An alarm rejects most writes, so it must not last.
            if method.name() == "Alarm" {
                disarm_at.get_or_insert(requests.len() + 15);
            }
            if disarm_at.take_if(|at| requests.len() >= *at).is_some() {
                requests.extend_from_slice(&self.disarm);
            }
        }
        requests.truncate(self.length);
        requests
    }
}

fn frequency(method: &str) -> usize {
    match method {
        "Txn" => 40,
        "Put" | "Range" => 24,
        "DeleteRange" | "LeaseGrant" | "Watch" => 8,
        "LeaseRevoke" | "LeaseTimeToLive" | "RoleGrantPermission" | "AuthEnable" => 3,
        _ => 1,
    }
}

fn draw_request(
    rng: &mut Rng,
    method: &MethodDescriptor,
    forms: &[Form],
    revision: i64,
) -> Request {
    let user = [
        User::Root,
        User::Root,
        User::Root,
        User::Restricted,
        User::Restricted,
        User::Anonymous,
    ][rng.usize(..6)];
    let is_stream = method.is_client_streaming() || method.is_server_streaming();
    let form = forms[rng.usize(..forms.len())];
    let needs_grpc = is_stream || matches!(form, Form::InvalidText | Form::ExplicitDefaults);
    let is_json = !needs_grpc && rng.u8(..4) == 0;
    let draw = |rng: &mut Rng| {
        Drawer {
            rng,
            revision,
            form,
        }
        .message(&method.input(), 0)
    };
    let name = method.name().to_owned();
    let body = if is_json {
        let message = draw(rng);
        Body::Json {
            method: name,
            text: encode::json(rng, &message, form),
        }
    } else {
        // Responses race with the error for a later message, so a malformed one is alone in its stream.
        let is_valid = matches!(
            form,
            Form::Canonical | Form::Unusual | Form::ExplicitDefaults
        );
        let count = if method.is_client_streaming() && is_valid {
            rng.usize(1..4)
        } else {
            1
        };
        let encode = |_| {
            let message = draw(rng);
            BASE64_STANDARD.encode(encode::protobuf(rng, &message, form))
        };
        Body::Grpc {
            method: name,
            messages: (0..count).map(encode).collect(),
        }
    };
    Request { user, form, body }
}

fn enable_auth() -> Result<Vec<Request>> {
    let grant = |kind: &str, key: &str, end: &str| {
        let [key, end] = [key, end].map(|key| BASE64_STANDARD.encode(key));
        let permission = json!({"permType": kind, "key": key, "range_end": end});
        (
            "RoleGrantPermission",
            json!({"name": "r", "perm": permission}),
        )
    };
    [
        ("UserAdd", json!({"name": "root", "password": PASSWORDS[0]})),
        (
            "UserAdd",
            json!({"name": "alice", "password": PASSWORDS[0]}),
        ),
        ("RoleAdd", json!({"name": "r"})),
        grant("READWRITE", "a", "b"),
        grant("READ", "b", "c"),
        ("UserGrantRole", json!({"user": "root", "role": "root"})),
        ("UserGrantRole", json!({"user": "alice", "role": "r"})),
        ("AuthEnable", json!({})),
    ]
    .iter()
    .map(|(method, message)| Request::new(method, message))
    .collect()
}

#[cfg(test)]
mod tests;
