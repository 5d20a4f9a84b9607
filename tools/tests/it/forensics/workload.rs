//! A seeded workload that records what each client was told.
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::Path;

use bytes::Bytes;
use fastrand::Rng;
use varve_client::proto::authpb::Permission;
use varve_client::proto::etcdserverpb as pb;
use varve_client::{Client, Config, Error};

use self::pb::compare::TargetUnion;
use self::pb::request_op::Request;
use self::pb::response_op::Response;

pub(super) const PASSWORD: &str = "hunter2";
/// A lease that expires, and its key. The random requests use neither.
pub(super) const EXPIRING_LEASE: i64 = 0x99;
pub(super) const EXPIRING_KEY: &str = "x";

/// A request and its response.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) kind: &'static str,
    /// The entries that were committed meanwhile.
    pub(super) indexes: RangeInclusive<u64>,
    pub(super) result: Result<Success, String>,
    /// Each changed key, and whether it was deleted.
    pub(super) changes: BTreeSet<(String, bool)>,
}

#[derive(Debug, Default)]
pub(super) struct Success {
    pub(super) revision: Option<i64>,
    pub(super) branches: Vec<bool>,
}

pub(super) struct Workload {
    pub(super) root: Client,
    /// May use the keys below `a/`.
    restricted: Client,
    rng: Rng,
    pub(super) exchanges: Vec<Exchange>,
    keys: BTreeMap<String, i64>,
    revision: i64,
    index: u64,
}

fn key(slot: usize) -> Bytes {
    format!("{}/{slot:02}", if slot < 16 { 'a' } else { 'b' }).into()
}

fn branches(response: &pb::TxnResponse, all: &mut Vec<bool>) {
    all.push(response.succeeded);
    for op in &response.responses {
        if let Some(Response::ResponseTxn(nested)) = &op.response {
            branches(nested, all);
        }
    }
}

fn at(header: Option<pb::ResponseHeader>) -> Success {
    Success {
        revision: header.map(|header| header.revision),
        branches: Vec::new(),
    }
}

impl Workload {
    /// Creates the users, and enables authentication.
    pub(super) async fn new(address: SocketAddr, seed: u64) -> Self {
        let connect = |user: Option<&str>| {
            let config = Config {
                user: user.map(|name| (name.to_owned(), PASSWORD.to_owned())),
                ..Config::new([address.to_string()])
            };
            Client::new(&config).unwrap()
        };
        let admin = connect(None);
        for name in ["root", "alice"] {
            let user = pb::AuthUserAddRequest {
                name: name.to_owned(),
                password: PASSWORD.to_owned(),
                ..Default::default()
            };
            admin.user_add(user).await.unwrap();
            let (user, role) = (name.to_owned(), name.to_owned());
            let added = admin.role_add(pb::AuthRoleAddRequest { name: role.clone() });
            added.await.unwrap();
            let granted = admin.user_grant_role(pb::AuthUserGrantRoleRequest { user, role });
            granted.await.unwrap();
        }
        let grant = pb::AuthRoleGrantPermissionRequest {
            name: "alice".to_owned(),
            perm: Some(Permission {
                perm_type: 2,
                key: "a/".into(),
                range_end: "a0".into(),
            }),
        };
        admin.role_grant_permission(grant).await.unwrap();
        admin.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
        let mut workload = Self {
            root: connect(Some("root")),
            restricted: connect(Some("alice")),
            rng: Rng::with_seed(seed),
            exchanges: Vec::new(),
            keys: BTreeMap::new(),
            revision: 1,
            index: 0,
        };
        workload.observe().await;
        workload
    }

    /// Returns the keys that have changed since the last call.
    async fn observe(&mut self) -> BTreeSet<(String, bool)> {
        let all = pb::RangeRequest {
            key: "a".into(),
            range_end: "c".into(),
            ..Default::default()
        };
        let found = self.root.range(all).await.unwrap();
        self.revision = found.header.unwrap().revision;
        self.index = (self.root.status(pb::StatusRequest {}).await.unwrap()).raft_index;
        let text = |key: &[u8]| String::from_utf8(key.to_vec()).unwrap();
        let keys = found.kvs.iter().map(|kv| (text(&kv.key), kv.mod_revision));
        let old = std::mem::replace(&mut self.keys, keys.collect());
        let put = self
            .keys
            .keys()
            .filter(|key| old.get(*key) != self.keys.get(*key));
        let deleted = old.keys().filter(|key| !self.keys.contains_key(*key));
        (put.map(|key| (key.clone(), false)))
            .chain(deleted.map(|key| (key.clone(), true)))
            .collect()
    }

    async fn record(&mut self, kind: &'static str, result: Result<Success, Error>) {
        let first = self.index + 1;
        let changes = self.observe().await;
        self.exchanges.push(Exchange {
            kind,
            indexes: first..=self.index,
            result: result.map_err(|error| error.status().unwrap().message.to_string()),
            changes,
        });
    }

    fn put(&mut self, slot: usize) -> pb::PutRequest {
        let ignore_value = self.rng.u8(..12) == 0;
        pb::PutRequest {
            key: key(slot),
            value: if ignore_value {
                Bytes::new()
            } else {
                self.rng.u8(..4).to_string().into()
            },
            lease: if self.rng.u8(..5) == 0 {
                self.rng.i64(1..=3)
            } else {
                0
            },
            prev_kv: self.rng.u8(..8) == 0,
            ignore_value,
            ignore_lease: false,
        }
    }

    /// Each operation takes a pair of keys from `pairs`, because writes must not overlap.
    fn txn(&mut self, pairs: &mut Vec<usize>, depth: u8) -> pb::TxnRequest {
        let slot = self.rng.usize(..17);
        let modified = self.keys.get(&*String::from_utf8_lossy(&key(slot)));
        let (target, union) = match self.rng.u8(..4) {
            0 => (0, TargetUnion::Version(self.rng.i64(0..3))),
            1 => (1, TargetUnion::CreateRevision(0)),
            2 => (2, TargetUnion::ModRevision(modified.copied().unwrap_or(0))),
            _ => (3, TargetUnion::Value("1".into())),
        };
        let compare = pb::Compare {
            result: self.rng.i32(0..4),
            target,
            key: key(slot),
            range_end: if self.rng.u8(..5) == 0 {
                key(slot + 3)
            } else {
                Bytes::new()
            },
            target_union: Some(union),
        };
        let [success, failure] = [(); 2].map(|()| {
            let mut operations = Vec::new();
            for _ in 0..self.rng.u8(1..3) {
                let Some(slot) = pairs.pop() else { break };
                let request = Some(match self.rng.u8(..8) {
                    0 | 1 if depth < 2 => Request::RequestTxn(self.txn(pairs, depth + 1)),
                    2 => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                        key: key(slot),
                        range_end: [&key(slot + 1)[..], b"!"].concat().into(),
                        prev_kv: false,
                    }),
                    3 if !operations.is_empty() => Request::RequestRange(pb::RangeRequest {
                        key: key(slot),
                        revision: self.rng.i64(0..self.revision + 9),
                        ..Default::default()
                    }),
                    _ => Request::RequestPut(self.put(slot)),
                });
                operations.push(pb::RequestOp { request });
            }
            operations
        });
        pb::TxnRequest {
            compare: vec![compare],
            success,
            failure,
        }
    }

    pub(super) async fn run(&mut self, requests: usize) {
        for _ in 0..requests {
            let client = [&self.root, &self.restricted][self.rng.usize(..2)].clone();
            let (slot, id) = (self.rng.usize(..20), self.rng.i64(1..=3));
            let (kind, result) = match self.rng.u8(..40) {
                0..12 => (
                    "put",
                    client
                        .put_with(self.put(slot))
                        .await
                        .map(|it| at(it.header)),
                ),
                12..16 => {
                    let delete = pb::DeleteRangeRequest {
                        key: key(slot),
                        range_end: key(slot + self.rng.usize(1..5)),
                        prev_kv: self.rng.bool(),
                    };
                    (
                        "delete_range",
                        client.delete_range(delete).await.map(|it| at(it.header)),
                    )
                }
                16..21 => {
                    let granted = client
                        .lease_grant(pb::LeaseGrantRequest { id, ttl: 9999 })
                        .await;
                    ("lease_grant", granted.map(|_| Success::default()))
                }
                21..23 => {
                    let revoked = client.lease_revoke(pb::LeaseRevokeRequest { id }).await;
                    ("lease_revoke", revoked.map(|_| Success::default()))
                }
                23 => {
                    let compaction = pb::CompactionRequest {
                        revision: self.rng.i64(1..=self.revision * 2 / 3 + 1),
                        physical: true,
                    };
                    (
                        "compaction",
                        self.root
                            .compact(compaction)
                            .await
                            .map(|_| Success::default()),
                    )
                }
                _ => {
                    let mut pairs: Vec<_> = (0..18).step_by(2).collect();
                    self.rng.shuffle(&mut pairs);
                    let response = client.txn(self.txn(&mut pairs, 0)).await;
                    let success = response.map(|response| {
                        let mut success = at(response.header);
                        branches(&response, &mut success.branches);
                        success
                    });
                    ("txn", success)
                }
            };
            self.record(kind, result).await;
        }
    }

    /// Puts a key whose lease soon expires. Returns false if the lease expired first.
    pub(super) async fn put_expiring_key(&mut self) -> bool {
        let grant = pb::LeaseGrantRequest {
            id: EXPIRING_LEASE,
            ttl: 1,
        };
        self.root.lease_grant(grant).await.unwrap();
        let put = pb::PutRequest {
            key: EXPIRING_KEY.into(),
            lease: EXPIRING_LEASE,
            ..Default::default()
        };
        let is_put = self.root.put_with(put).await.is_ok();
        self.observe().await;
        is_put
    }

    pub(super) async fn save(&self, path: &Path) {
        let (mut chunks, mut bytes) = (self.root.snapshot().await.unwrap(), Vec::new());
        while let Some(chunk) = chunks.next().await.unwrap() {
            bytes.extend_from_slice(&chunk.blob);
        }
        std::fs::write(path, bytes).unwrap();
    }
}
