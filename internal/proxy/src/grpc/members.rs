//! Who the members are for clients of a proxy: the proxies themselves.
//!
//! Proxies that share a `--resolver-prefix` register there, each with a lease, in the format of etcd's Go resolver
//! (`client/v3/naming/endpoints`). Clients that balance over the members then balance over the proxies.
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use varve_client::{Client, Error, range_prefix};
use varve_proto::etcdserverpb::{
    LeaseGrantRequest, Member, MemberListResponse, PutRequest, RangeResponse,
};

use super::namespace::Namespace;
use super::options::Options;

/// Pause after a registration was lost: etcd's rate.
const PAUSE: Duration = Duration::from_secs(1);

/// Timeout for reading the registrations.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// A registration. `Metadata` is JSON in a text.
#[derive(Debug, Deserialize, Serialize)]
struct Registration {
    #[serde(rename = "Op")]
    op: u8,
    #[serde(rename = "Addr")]
    addr: String,
    #[serde(rename = "Metadata", default)]
    metadata: serde_json::Value,
}

#[derive(Debug, Deserialize, Serialize)]
struct Metadata {
    name: String,
}

/// What `MemberList` answers with.
#[derive(Debug)]
pub(super) struct Members {
    advertised: String,
    prefix: String,
    ttl: i64,
    namespace: Namespace,
    /// The last registrations that could be read.
    registered: Mutex<Vec<Member>>,
}

impl Members {
    pub(super) fn new(options: &Options, namespace: Namespace) -> Self {
        Self {
            advertised: options.advertise_client_url.clone(),
            prefix: options.resolver_prefix.clone(),
            ttl: options.resolver_ttl,
            namespace,
            registered: Mutex::default(),
        }
    }

    /// The proxies, or this one alone; `None`: the cluster's own members, as nothing is advertised.
    pub(super) async fn list(&self, client: &Client) -> Option<MemberListResponse> {
        if self.advertised.is_empty() {
            return None;
        }
        if !self.prefix.is_empty() {
            let prefix = self.namespace.key(format!("{}/", self.prefix).as_bytes());
            let client = client.clone().with_timeout(LIST_TIMEOUT);
            match client.range(range_prefix(prefix)).await {
                Ok(found) => *self.registered.lock() = registrations(&found),
                Err(error) => tracing::debug!(%error, "failed to list registered proxies"),
            }
        }
        let mut members = self.registered.lock().clone();
        if members.is_empty() {
            members.push(member(hostname(), self.advertised.clone()));
        }
        Some(MemberListResponse {
            members,
            ..MemberListResponse::default()
        })
    }

    /// Registers this proxy and returns when the registration is lost.
    async fn register(&self, client: &Client) -> Result<(), Error> {
        let lease = client
            .lease_grant(LeaseGrantRequest {
                ttl: self.ttl,
                ..LeaseGrantRequest::default()
            })
            .await?
            .id;
        let metadata = Metadata { name: hostname() };
        let registration = Registration {
            op: 0,
            addr: self.advertised.clone(),
            metadata: serde_json::json!(metadata).to_string().into(),
        };
        let key = format!("{}/{}", self.prefix, self.advertised);
        let request = PutRequest {
            key: self.namespace.key(key.as_bytes()),
            value: serde_json::json!(registration).to_string().into(),
            lease,
            ..PutRequest::default()
        };
        client.put_with(request).await?;
        tracing::info!(
            prefix = self.prefix,
            addr = self.advertised,
            "registered session with lease"
        );
        let mut kept = client.keep_alive(lease);
        loop {
            kept.next().await?;
        }
    }
}

/// Registers this proxy for as long as it runs, if it is told to.
pub(super) fn register(members: Arc<Members>, client: Client) {
    if members.prefix.is_empty() {
        return;
    }
    drop(tokio::spawn(async move {
        loop {
            if let Err(error) = members.register(&client).await {
                tracing::warn!(%error, "session expired; registering again");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }));
}

fn registrations(answer: &RangeResponse) -> Vec<Member> {
    let registrations = answer.kvs.iter().filter_map(|kv| {
        let registration: Registration = serde_json::from_slice(&kv.value).ok()?;
        let text = registration.metadata.as_str().unwrap_or_default();
        let name = serde_json::from_str(text).map_or(String::new(), |Metadata { name }| name);
        Some(member(name, registration.addr))
    });
    registrations.collect()
}

fn member(name: String, address: String) -> Member {
    Member {
        name,
        client_urls: vec![address],
        ..Member::default()
    }
}

fn hostname() -> String {
    let name = rustix::system::uname();
    name.nodename().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use varve_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn registrations_of_gos_resolver_are_read() {
        let kv = |value: &str| KeyValue {
            value: value.to_owned().into(),
            ..KeyValue::default()
        };
        let answer = RangeResponse {
            kvs: vec![
                kv(r#"{"Op":0,"Addr":"127.0.0.1:23790","Metadata":"{\"name\":\"host\"}"}"#),
                kv(r#"{"Op":0,"Addr":"b:1","Metadata":null}"#),
                kv("x"),
            ],
            ..RangeResponse::default()
        };
        let members = registrations(&answer);
        assert_eq!(members.len(), 2);
        assert_eq!(
            (&*members[0].name, &*members[0].client_urls[0]),
            ("host", "127.0.0.1:23790")
        );
    }
}
