//! Discovery by keys at another cluster.
//!
//! `/_etcd/registry/TOKEN/_config/size` says how many members there will be; each puts `name=url,..` under
//! `/_etcd/registry/TOKEN/members/ID`. The first so many make the cluster.
//! Source: etcd `server/etcdserver/api/v3discovery/discovery.go`.
use varve_client::proto::etcdserverpb::WatchCreateRequest;
use varve_client::proto::mvccpb::KeyValue;
use varve_client::{Client, Config, Error, range_prefix, watch_prefix};
use varve_proto::rpc::RpcError;

use super::registry::{Patience, Registration, Registry, parse_size};

/// Why a member cannot join. Everything else is tried again.
#[derive(Debug, thiserror::Error)]
pub(super) enum V3Error {
    #[error("discovery: size key not found")]
    SizeNotFound,
    #[error("discovery: size key is bad")]
    BadSize,
    #[error("discovery: cluster is full")]
    ClusterFull,
    #[error("discovery: invalid peer URL")]
    InvalidUrl,
    /// The client cannot be set up, or its password is wrong.
    #[error(transparent)]
    Client(#[from] Error),
}

/// What the service knows.
struct State {
    size: usize,
    members: Registry,
    revision: i64,
}

struct Service<'a> {
    client: Client,
    prefix: String,
    own_key: String,
    patience: Patience,
    token: &'a str,
}

/// Registers this member and waits for the others.
pub(super) async fn join(
    config: &Config,
    token: &str,
    id: u64,
    own: &str,
) -> Result<String, V3Error> {
    // etcd joins the token as a path, and all members must use the same keys.
    let segments = token
        .split('/')
        .filter(|segment| !matches!(*segment, "" | "."));
    let prefix = segments.fold("/_etcd/registry".to_owned(), |path, segment| {
        path + "/" + segment
    });
    let mut service = Service {
        client: Client::new(config)?,
        own_key: format!("{prefix}/members/{id:x}"),
        prefix,
        patience: Patience::default(),
        token,
    };
    service.state().await?;
    service.register(own).await;
    let State {
        size,
        mut members,
        revision,
    } = service.state().await?;
    service.wait(size, &mut members, revision).await;
    let cluster = members.initial_cluster(size);
    let parsed = crate::config::InitialCluster::parse(&cluster);
    parsed.map_err(|_| V3Error::InvalidUrl)?;
    Ok(cluster)
}

impl Service<'_> {
    /// Reads size and members until the service answers. A cluster that is full without this member is an error.
    async fn state(&mut self) -> Result<State, V3Error> {
        loop {
            match self.read().await {
                Ok(state) => {
                    self.patience.restore();
                    let state = state?;
                    return if state.members.is_full_without(&self.own_key, state.size) {
                        Err(V3Error::ClusterFull)
                    } else {
                        Ok(state)
                    };
                }
                Err(error) if is_failed_login(&error) => return Err(error.into()),
                Err(error) => self.patience.wait("cluster status check", &error).await,
            }
        }
    }

    async fn read(&self) -> Result<Result<State, V3Error>, Error> {
        let size = self
            .client
            .get(format!("{}/_config/size", self.prefix))
            .await?;
        let Some(size) = size.kvs.first() else {
            return Ok(Err(V3Error::SizeNotFound));
        };
        let size = std::str::from_utf8(&size.value).ok().and_then(parse_size);
        let Some(size) = size else {
            return Ok(Err(V3Error::BadSize));
        };
        let answer = self
            .client
            .range(range_prefix(self.members_prefix()))
            .await?;
        let mut members = Registry::default();
        for kv in answer.kvs {
            add(&mut members, &kv);
        }
        Ok(Ok(State {
            size,
            members,
            revision: answer.header.map_or(0, |header| header.revision),
        }))
    }

    fn members_prefix(&self) -> String {
        format!("{}/members", self.prefix)
    }

    async fn register(&mut self, own: &str) {
        while let Err(error) = self.client.put(self.own_key.clone(), own.to_owned()).await {
            self.patience.wait("register member itself", &error).await;
        }
        self.patience.restore();
        tracing::info!(
            member_key = self.own_key,
            member_info = own,
            "registered with the discovery service"
        );
    }

    /// Waits until so many have registered.
    async fn wait(&mut self, size: usize, members: &mut Registry, mut revision: i64) {
        while members.0.len() < size {
            let (found, token) = (members.0.len(), self.token);
            tracing::info!(
                on_terminal = tracing::field::Empty,
                token,
                cluster_size = size,
                found_peers = found,
                "waiting for peers from discovery service"
            );
            let request = WatchCreateRequest {
                start_revision: revision + 1,
                ..watch_prefix(self.members_prefix())
            };
            let watched = async {
                let mut watcher = self.client.watch(request).await?;
                while members.0.len() < size {
                    let Some(answer) = watcher.next().await.transpose()? else {
                        return Ok(());
                    };
                    for kv in answer.events.into_iter().filter_map(|event| event.kv) {
                        revision = kv.mod_revision;
                        add(members, &kv);
                    }
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = watched.await {
                self.patience
                    .wait("waiting for other members", &error)
                    .await;
                // The watch may have been too late for what was compacted.
                if let Ok(Ok(state)) = self.read().await {
                    (*members, revision) = (state.members, state.revision);
                }
            }
        }
    }
}

fn is_failed_login(error: &Error) -> bool {
    error
        .status()
        .is_some_and(|status| status.message == RpcError::AuthFailed.text())
}

/// Takes a registration, or says what is wrong with it.
fn add(members: &mut Registry, kv: &KeyValue) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    let (key, member) = (text(&kv.key), text(&kv.value));
    if member.contains('=') {
        tracing::info!(
            member_key = key,
            member_info = member,
            "found peer from discovery service"
        );
        members.add(Registration {
            key,
            member,
            created: kv.create_revision,
        });
    } else {
        tracing::warn!(
            member_key = key,
            member_info = member,
            "invalid peer info returned from discovery service"
        );
    }
}
