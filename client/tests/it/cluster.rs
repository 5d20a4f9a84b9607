//! Clusters of any of the servers, each member on an address of its own.
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use varve_client::{Client, Config};
use varve_server::Server;

/// How long a cluster may take to answer; far above what it takes.
const PATIENCE: Duration = Duration::from_mins(1);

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
        test(cluster).await;
    });
}

/// Puts until it succeeds; the revision.
pub(crate) async fn put(client: &Client, key: &str, value: String) -> i64 {
    loop {
        match client.put(key.to_owned(), value.clone()).await {
            Ok(answer) => return answer.header.unwrap().revision,
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// The members of a cluster, whether or not they run.
pub(crate) struct Cluster {
    embedded: Vec<Server>,
    dir: TempDir,
    program: PathBuf,
    flags: Vec<String>,
    addresses: Vec<Ipv4Addr>,
    members: Vec<Option<Child>>,
    pub(crate) secure: bool,
}

impl Cluster {
    fn new(program: &Path, size: usize, flags: &[&str]) -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let [.., high, low] = std::process::id().to_be_bytes();
        let address = |_| Ipv4Addr::new(127, 64 | high, low, NEXT.fetch_add(1, Ordering::Relaxed));
        Self {
            embedded: Vec::new(),
            dir: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
            program: program.to_owned(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            addresses: (0..size).map(address).collect(),
            members: (0..size).map(|_| None).collect(),
            secure: flags.contains(&"--auto-tls"),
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
            .map(|address| format!("{scheme}://{address}:2379"))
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
        if let Some(mut child) = self.members[member].take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    pub(crate) fn restart(&mut self, member: usize) {
        self.kill(member);
        let name = |member: usize| format!("m{member}");
        let peer = |member: usize| format!("http://{}:2380", self.addresses[member]);
        let initial: Vec<String> = (0..self.addresses.len())
            .map(|member| format!("{}={}", name(member), peer(member)))
            .collect();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join(name(member)).with_extension("log"))
            .unwrap();
        let client = &self.urls()[member];
        let mut command = Command::new(&self.program);
        command
            .arg("--data-dir")
            .arg(self.dir.path().join(name(member)))
            .args(["--name", &name(member), "--listen-client-urls", client])
            .args(["--advertise-client-urls", client])
            .args(["--listen-peer-urls", &peer(member)])
            .args(["--initial-advertise-peer-urls", &peer(member)])
            .args(["--initial-cluster", &initial.join(",")])
            .args(["--heartbeat-interval=50", "--election-timeout=500"])
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        self.members[member] = Some(command.spawn().unwrap());
    }

    /// Waits until the cluster takes a write.
    async fn wait(&self) {
        let client = self.client().with_timeout(Duration::from_secs(2));
        let began = Instant::now();
        while let Err(error) = client.put("ready", "").await {
            assert!(
                began.elapsed() < PATIENCE,
                "no write: {error}: {}",
                self.logs()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until a member that was started again answers.
    pub(crate) async fn answers(&self, member: usize) {
        let back = self.client().at(&self.urls()[member]).unwrap();
        while back.get("x").await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn logs(&self) -> String {
        let logs = (0..self.members.len()).map(|member| {
            let path = self.dir.path().join(format!("m{member}.log"));
            std::fs::read_to_string(path).unwrap_or_default()
        });
        logs.collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.embedded.clear();
        for member in 0..self.members.len() {
            self.kill(member);
        }
    }
}
