//! An embedded member whose ports are known before it starts.
use varve_machine::StartError;

use super::server::Server;
use super::settings::Settings;
use super::supervisor::MemberThread;
use crate::config::{Config, InitialCluster, Url};

/// A member that has bound its ports, but has not opened its data directory. Its peer URL can now be added to a cluster.
///
/// ```
/// # use varve_server::Server;
/// use varve_server::client::proto::etcdserverpb::MemberAddRequest;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let first = Server::builder().name("first").temporary().start()?;
/// first.ready().await?;
/// let second = Server::builder().name("second").temporary().bind()?;
/// let request = MemberAddRequest { peer_urls: vec![second.peer_url().to_string()], is_learner: true };
/// first.client().member_add(request).await?;
/// let members = format!("first={},second={}", first.peer_url(), second.peer_url());
/// second.join(&members)?.ready().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct BoundServer {
    thread: MemberThread,
    pub(super) settings: Settings,
    pub(super) config: Config,
}

impl BoundServer {
    pub(super) fn new(mut settings: Settings) -> Result<Self, StartError> {
        settings.create_temporary_dir()?;
        let (thread, bound) = MemberThread::bind(settings.config()?.config)?;
        settings.pin_ports(&bound);
        let config = settings.config()?.config;
        Ok(Self {
            thread,
            settings,
            config,
        })
    }

    /// The first advertised peer URL, with the port that was bound.
    pub fn peer_url(&self) -> &Url {
        &self.config.initial_advertise_peer_urls[0]
    }

    /// Starts the member; see [`ServerBuilder::start`](crate::ServerBuilder::start).
    pub fn start(mut self) -> Result<Server, StartError> {
        self.begin()?;
        self.finish()
    }

    /// Starts a member that has been added to a running cluster. `initial_cluster` lists all members, including this
    /// one, as `name=peer URL,...`.
    pub fn join(mut self, initial_cluster: &str) -> Result<Server, StartError> {
        self.settings.set("initial-cluster", initial_cluster);
        self.settings.set("initial-cluster-state", "existing");
        self.start()
    }

    /// Starts the members as one cluster. If one fails, all are stopped.
    pub(super) fn start_cluster(mut members: Vec<Self>) -> Result<Vec<Server>, StartError> {
        let entries = members.iter().map(|member| {
            let Config {
                name,
                initial_advertise_peer_urls: urls,
                ..
            } = &member.config;
            InitialCluster::single(name, urls).to_string()
        });
        let initial_cluster = entries.collect::<Vec<_>>().join(",");
        for (at, member) in members.iter().enumerate() {
            let name = &member.config.name;
            if members[..at]
                .iter()
                .any(|earlier| earlier.config.name == *name)
            {
                return Err(StartError::Other(format!("two members are named {name:?}")));
            }
        }
        for member in &mut members {
            member.settings.set("initial-cluster", &initial_cluster);
            member.begin()?;
        }
        members.into_iter().map(Self::finish).collect()
    }

    fn begin(&mut self) -> Result<(), StartError> {
        self.config = self.settings.config()?.config;
        self.thread.start(self.settings.clone());
        Ok(())
    }

    fn finish(self) -> Result<Server, StartError> {
        Server::new(self.thread, self.settings, self.config)
    }
}
