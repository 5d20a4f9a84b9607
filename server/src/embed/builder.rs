//! Configures an embedded member.
use std::fmt::Display;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use varve_backend::Engine;
use varve_machine::StartError;
use varve_state::database::{CustomEngine, Database};
use varve_state::layout::DataDir;

use super::bound::BoundServer;
use super::server::Server;
use super::settings::{ADVERTISE_HOST, CERTS_DIR, Directory, LISTEN_CLIENT, LISTEN_PEER, Settings};
use crate::config::EngineKind;
use crate::start::bootstrap::engine_options;

/// Configures a [`Server`]. Invalid settings are reported when it starts.
///
/// The defaults are those of the `varve` binary, except that both listeners use a free port on 127.0.0.1, the listen URLs
/// are also advertised, and the data directory must be chosen.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = varve_server::Server::builder().temporary().start_cluster(3)?;
/// for member in &cluster {
///     member.ready().await?;
/// }
/// cluster[0].client().put("color", "blue").await?;
/// assert_eq!(cluster[2].client().get("color").await?.kvs[0].value, "blue");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct ServerBuilder(Settings);

impl Server {
    /// Returns a builder with the default settings.
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// Returns a builder that restarts this member after a shutdown, with the same ports and data. A temporary
    /// directory lasts as long as the builder.
    pub fn to_builder(&self) -> ServerBuilder {
        ServerBuilder(self.settings.clone())
    }

    /// Starts differently configured members as one cluster. Each needs a distinct name.
    pub fn start_cluster(
        members: impl IntoIterator<Item = ServerBuilder>,
    ) -> Result<Vec<Self>, StartError> {
        let members: Vec<_> = members
            .into_iter()
            .map(ServerBuilder::bind)
            .collect::<Result<_, _>>()?;
        if members.is_empty() {
            return Err(StartError::Other(
                "a cluster needs at least one member".to_owned(),
            ));
        }
        BoundServer::start_cluster(members)
    }
}

impl ServerBuilder {
    /// Sets any [flag](crate::commands::command_line) of the `varve` binary, such as `flag("snapshot-count", 1000)`. Flags
    /// that configure a process, such as logging and `--config-file`, are rejected at startup.
    pub fn flag(mut self, name: &str, value: impl Display) -> Self {
        match name.trim_start_matches('-') {
            "data-dir" => return self.data_dir(value.to_string()),
            name => self.0.set(name, value.to_string()),
        }
        self
    }

    /// Sets the member's name.
    pub fn name(self, name: &str) -> Self {
        self.flag("name", name)
    }

    /// Stores the data in `path`, which is created if it does not exist.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.0.directory = Directory::Path(path.into());
        self
    }

    /// Stores the data in a temporary directory that is deleted with the [`Server`].
    pub fn temporary(mut self) -> Self {
        self.0.directory = Directory::NewTemporary;
        self
    }

    /// Listens for clients on this URL. Port 0 selects a free port.
    pub fn client_url(self, url: impl Display) -> Self {
        self.flag(LISTEN_CLIENT, url)
    }

    /// Listens for peers on this URL. Port 0 selects a free port, but a member of a multi-member cluster must restart on
    /// its previous port; see [`Server::to_builder`].
    pub fn peer_url(self, url: impl Display) -> Self {
        self.flag(LISTEN_PEER, url)
    }

    /// Enables mTLS on both listeners with a directory from `varveutl certs create`, as `--certs-dir` does. The default
    /// URLs become `https`. The path must be UTF-8.
    pub fn certs_dir(self, path: impl AsRef<Path>) -> Self {
        self.flag(CERTS_DIR, path.as_ref().display())
    }

    /// Listens on and advertises `HOST[:PORT]`, as `--advertise-host` does: `PORT` (2379) for clients and the next port
    /// for peers. Port 0 selects two free ports. Requires [`certs_dir`](Self::certs_dir).
    pub fn advertise_host(self, host: impl Display) -> Self {
        self.flag(ADVERTISE_HOST, host)
    }

    /// Joins the running cluster at these client URLs, as `--join` does. A member without data adds itself as a learner,
    /// and is [ready](Server::ready) once it is a voter. A member with data restarts as usual.
    ///
    /// [`start`](Self::start) blocks until the cluster has added the member, for up to ten minutes. With authentication
    /// enabled, it needs `root.crt` in [`certs_dir`](Self::certs_dir), or the flag `join-password-file`.
    ///
    /// ```
    /// # use varve_server::Server;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let first = Server::builder().name("first").temporary().start()?;
    /// let second = Server::builder().name("second").temporary().join([first.client_url()]).start()?;
    /// second.ready().await?;
    /// second.client().put("color", "blue").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn join(self, urls: impl IntoIterator<Item: Display>) -> Self {
        let urls: Vec<_> = urls.into_iter().map(|url| url.to_string()).collect();
        self.flag("join", urls.join(","))
    }

    /// Selects a built-in storage engine. By default, an existing directory keeps its engine and a new one gets `btree`.
    pub fn engine(self, engine: EngineKind) -> Self {
        self.flag("backend", engine)
    }

    /// Stores the data with a third-party [`Engine`].
    ///
    /// `open` opens the store in a directory, or creates one if the directory is empty. The engine must keep all of its
    /// data there, lock it against other processes, and close it on drop. The member may rename a closed store's
    /// directory, and opens a second store while it installs a snapshot.
    ///
    /// `name` is recorded in the data directory, which no other engine will then open.
    pub fn custom_engine<E: Engine>(
        mut self,
        name: &str,
        open: impl Fn(&Path) -> varve_backend::Result<E> + Send + Sync + 'static,
    ) -> Self {
        self.0.custom_engine = Some(CustomEngine::new(name, open));
        self
    }

    /// Reads the database through a memory map, as the `varve` binary does. This avoids system calls, but a disk error ends
    /// the process with SIGBUS, and a handler is installed that logs the file and offset. The default is `false`.
    pub fn memory_map(mut self, enabled: bool) -> Self {
        self.0.memory_map = enabled;
        self
    }

    /// Binds the listeners without opening the data directory.
    pub fn bind(self) -> Result<BoundServer, StartError> {
        BoundServer::new(self.0)
    }

    /// Binds the listeners, opens the data directory and replays the WAL. It does not wait for a leader, so the members
    /// of a cluster can start one after another; call [`Server::ready`] for that. With discovery, it blocks until all
    /// members have registered. A member that has lost WAL entries blocks for up to ten minutes while no peer runs.
    pub fn start(self) -> Result<Server, StartError> {
        self.bind()?.start()
    }

    /// Starts a cluster of `size` members with these settings, named `m0`, `m1` and so on. A data or WAL directory gets
    /// one subdirectory for each member.
    pub fn start_cluster(self, size: usize) -> Result<Vec<Server>, StartError> {
        Server::start_cluster((0..size).map(|number| {
            let name = format!("m{number}");
            let mut member = self.clone().name(&name);
            if let Directory::Path(path) = &mut member.0.directory {
                path.push(&name);
            }
            if let Some(wal_dir) = member.0.flags.get_mut("wal-dir") {
                *wal_dir = format!("{wal_dir}/{name}");
            }
            member
        }))
    }

    /// Converts a stopped member's database, as `varve convert` does. A custom engine converts to and from `btree`, which
    /// is how it restores a backup or rolls back to etcd. Does nothing if the database already uses the engine.
    pub fn convert(&self, to: EngineKind) -> Result<(), StartError> {
        let config = self.0.config()?.config;
        let storage = self.0.storage();
        if to != EngineKind::Btree && (to == EngineKind::Custom) != storage.custom_engine.is_some()
        {
            return Err(StartError::Other(format!(
                "failed to convert to {to}: custom_engine() must be set for the custom engine, and unset for lsm"
            )));
        }
        let mut options = engine_options(&config);
        options.btree.lock_wait = Duration::ZERO;
        options.lsm.lock_wait = Duration::ZERO;
        options.custom = storage.custom_engine;
        let database = Database::find(
            &storage.fs,
            &DataDir::new(&config.data_dir, None).snap,
            None,
            options,
        )?;
        let path = database.path();
        if !path.exists() {
            return Err(StartError::DataDir {
                path,
                source: ErrorKind::NotFound.into(),
            });
        }
        if database.kind == to {
            database.remove_leftovers(&*database.open()?)?;
        } else {
            database.convert(to, &mut |_| ())?;
        }
        Ok(())
    }
}
