//! Clusters of any of the servers, each member on an address of its own.
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use varve_client::{Client, Config};
use varve_server::Server;
use varve_testkit::{
    CLIENT_PORT, ClusterPermit, PEER_PORT, Process, TIMEOUT, loopback_address, member_args,
};

/// The Varve server: `VARVE_TEST_BINARY`, or the one in this workspace.
pub(crate) fn varve() -> PathBuf {
    std::env::var_os("VARVE_TEST_BINARY")
        .map_or_else(|| varve_testkit::program("varve"), PathBuf::from)
}

/// Defines the tests `$test::varve` and `$test::etcd`, which call `$test` with the path of each server.
macro_rules! test_each_server {
    ($test:ident) => {
        mod $test {
            #[test]
            fn varve() {
                super::$test(&crate::cluster::varve());
            }

            #[test]
            #[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36)"]
            fn etcd() {
                super::$test(&varve_testkit::etcd35("etcd"));
                super::$test(&varve_testkit::required_path("VARVE_ETCD36"));
            }
        }
    };
}
pub(crate) use test_each_server;

/// Runs `test` against a new cluster of `size` members. This workspace's Varve runs embedded.
pub(crate) fn with_cluster<F: Future<Output = ()>>(
    server: &Path,
    size: usize,
    flags: &[&str],
    test: impl Fn(Cluster) -> F,
) {
    let mut cluster = Cluster::new(server, size, flags);
    if server == varve_testkit::program("varve") {
        cluster.embed();
    } else {
        cluster.spawn();
    }
    run(cluster, test);
}

/// Like [`with_cluster`], for tests that kill members.
pub(crate) fn with_processes<F: Future<Output = ()>>(
    server: &Path,
    size: usize,
    flags: &[&str],
    test: impl Fn(Cluster) -> F,
) {
    let mut cluster = Cluster::new(server, size, flags);
    cluster.spawn();
    run(cluster, test);
}

fn run<F: Future<Output = ()>>(cluster: Cluster, test: impl Fn(Cluster) -> F) {
    eprintln!("with {}", cluster.program.display());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        cluster.wait().await;
        // The test outlives the timeout, so that its members print their logs during the panic.
        let mut test = Box::pin(test(cluster));
        let timeout = TIMEOUT * u32::try_from(crate::kills::kill_count().max(2)).unwrap();
        let finished = tokio::time::timeout(timeout, &mut test).await;
        finished.expect("the test timed out");
    });
}

/// Repeats a request until it succeeds. Panics with its last error after [`TIMEOUT`].
pub(crate) async fn retry<T, F>(request: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, varve_client::Error>>,
{
    let mut last_error = None;
    let attempts = async {
        loop {
            match request().await {
                Ok(response) => return response,
                Err(error) => last_error = Some(error),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let response = tokio::time::timeout(TIMEOUT, attempts).await;
    response.unwrap_or_else(|_| panic!("the request timed out; last error: {last_error:?}"))
}

/// Puts until it succeeds; the revision.
pub(crate) async fn put(client: &Client, key: &str, value: String) -> i64 {
    let response = retry(|| client.put(key.to_owned(), value.clone())).await;
    response.header.unwrap().revision
}

/// The members of a cluster, whether or not they run.
pub(crate) struct Cluster {
    embedded: Vec<Server>,
    /// Declared before `dir`, so that the processes are killed and their logs printed before it is removed.
    members: Vec<Option<Process>>,
    dir: TempDir,
    program: PathBuf,
    flags: Vec<String>,
    addresses: Vec<Ipv4Addr>,
    pub(crate) secure: bool,
    _permit: ClusterPermit,
}

impl Cluster {
    fn new(program: &Path, size: usize, flags: &[&str]) -> Self {
        Self {
            embedded: Vec::new(),
            dir: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
            program: program.to_owned(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            addresses: (0..size).map(|_| loopback_address()).collect(),
            members: (0..size).map(|_| None).collect(),
            secure: flags.contains(&"--auto-tls"),
            _permit: ClusterPermit::acquire(),
        }
    }

    fn spawn(&mut self) {
        for member in 0..self.members.len() {
            self.restart(member);
        }
    }

    fn embed(&mut self) {
        let members = self.urls().into_iter().enumerate().map(|(member, url)| {
            let builder = Server::builder()
                .temporary()
                .name(&format!("m{member}"))
                .client_url(url);
            self.flags.iter().fold(builder, |builder, flag| {
                let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
                builder.flag(name, value)
            })
        });
        self.embedded = Server::start_cluster(members).unwrap();
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        let scheme = if self.secure { "https" } else { "http" };
        let addresses = self.addresses.iter();
        addresses
            .map(|address| format!("{scheme}://{address}:{CLIENT_PORT}"))
            .collect()
    }

    /// A client of all members.
    pub(crate) fn client(&self) -> Client {
        Client::new(&self.config()).unwrap()
    }

    pub(crate) fn config(&self) -> Config {
        let mut config = Config::new(self.urls());
        config.dial_timeout = Duration::from_secs(2);
        if self.secure {
            config.tls = Some(varve_client::tls::TlsFiles {
                skip_server_verification: true,
                ..Default::default()
            });
        }
        config
    }

    pub(crate) fn kill(&mut self, member: usize) {
        assert!(self.embedded.is_empty(), "use with_processes");
        if let Some(process) = &mut self.members[member] {
            process.kill().unwrap();
        }
    }

    /// Stops a member's process, which keeps its connections open, and waits until all its threads have stopped.
    pub(crate) fn freeze(&self, member: usize) {
        let process = self.members[member].as_ref().unwrap();
        process.signal(rustix::process::Signal::STOP).unwrap();
        let is_stopped = |thread: std::fs::DirEntry| {
            let stat = std::fs::read_to_string(thread.path().join("stat"));
            stat.map_or(true, |stat| stat.contains(") T "))
        };
        let threads = || std::fs::read_dir(format!("/proc/{}/task", process.id()));
        while !threads().into_iter().flatten().flatten().all(is_stopped) {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub(crate) fn restart(&mut self, member: usize) {
        self.kill(member);
        let name = |member: usize| format!("m{member}");
        let peer = |member: usize| format!("http://{}:{PEER_PORT}", self.addresses[member]);
        let initial: Vec<String> = (0..self.addresses.len())
            .map(|member| format!("{}={}", name(member), peer(member)))
            .collect();
        let dir = self.dir.path().join(name(member));
        let mut command = Command::new(&self.program);
        command
            .args(member_args(
                &name(member),
                &dir,
                &self.urls()[member],
                &peer(member),
            ))
            .args(["--initial-cluster", &initial.join(",")])
            .args(["--heartbeat-interval=50", "--election-timeout=500"])
            .args(&self.flags);
        let process = Process::spawn(&mut command, dir.with_extension("log"));
        self.members[member] = Some(process.unwrap());
    }

    /// Starts a gRPC proxy, and returns it with a client.
    pub(crate) fn proxy(&self) -> (Process, Client) {
        let address = format!("{}:{CLIENT_PORT}", loopback_address());
        let mut command = Command::new(&self.program);
        command
            .current_dir(self.dir.path())
            .args(["grpc-proxy", "start", "--endpoints", &self.urls().join(",")])
            .args([
                "--listen-addr",
                &address,
                "--advertise-client-url",
                &address,
            ]);
        let process = Process::spawn(&mut command, self.dir.path().join("proxy.log"));
        (
            process.unwrap(),
            Client::new(&Config::new([address])).unwrap(),
        )
    }

    /// Replaces a single member with an empty one, as a restore of its first revision would. The token decides the cluster ID.
    pub(crate) async fn roll_back(&mut self, token: &str) {
        self.kill(0);
        std::fs::remove_dir_all(self.dir.path().join("m0")).unwrap();
        self.flags = vec![format!("--initial-cluster-token={token}")];
        self.restart(0);
        self.wait().await;
    }

    /// Lets a member continue alone where its peers cannot reach it, which leaves them running without a leader.
    pub(crate) async fn secede(&mut self, member: usize) {
        let listen = format!(
            "--listen-peer-urls=http://{}:{PEER_PORT}",
            loopback_address()
        );
        self.flags
            .extend(["--force-new-cluster".to_owned(), listen]);
        // Watches continue only if the history stays, as it does in etcd.
        if self.program == varve() {
            self.flags.push("--bump-revision=0".to_owned());
        }
        self.restart(member);
        self.answers(member).await;
    }

    /// Adds and starts a learner, and returns its client URL once it responds.
    pub(crate) async fn add_learner(&mut self) -> String {
        let (client, address) = (self.client(), loopback_address());
        let request = varve_client::proto::etcdserverpb::MemberAddRequest {
            peer_urls: vec![format!("http://{address}:{PEER_PORT}")],
            is_learner: true,
        };
        client.member_add(request).await.unwrap();
        self.addresses.push(address);
        self.members.push(None);
        self.flags.push("--initial-cluster-state=existing".into());
        self.restart(self.members.len() - 1);
        let url = self.urls().pop().unwrap();
        let learner = client.at(&url).unwrap();
        retry(|| learner.status(varve_client::proto::etcdserverpb::StatusRequest {})).await;
        url
    }

    /// Waits until the cluster accepts a write.
    async fn wait(&self) {
        let client = self.client().with_timeout(Duration::from_secs(2));
        retry(|| client.put("ready", "")).await;
        // A member that has never caught up does not vote, so the quorum would not survive the loss of another.
        for url in self.urls() {
            let client = client.at(&url).unwrap();
            retry(|| client.get("ready")).await;
        }
    }

    /// Waits until a restarted member responds.
    pub(crate) async fn answers(&self, member: usize) {
        let client = self.client().at(&self.urls()[member]).unwrap();
        retry(|| client.get("x")).await;
    }
}
