//! A `varve` of its own for each test.
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use varve_client::{Client, Config};

/// A server with an empty store, which ends with this value.
pub(crate) struct Server {
    child: Child,
    pub(crate) address: String,
    _data: TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl Server {
    /// Starts a server on the `n`th loopback address reserved for this process.
    pub(crate) async fn start(n: u8) -> Self {
        let program = std::env::var_os("VARVE_TEST_BINARY")
            .map_or_else(|| varve_testkit::program("varve"), PathBuf::from);
        let [.., high, low] = std::process::id().to_be_bytes();
        let address = format!("127.{}.{low}.{n}:2379", high | 0x80);
        let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let url = format!("http://{address}");
        let child = Command::new(program)
            .args(["--data-dir", data.path().join("data").to_str().unwrap()])
            .args([
                "--listen-client-urls",
                &url,
                "--advertise-client-urls",
                &url,
            ])
            .args([
                "--listen-peer-urls",
                "http://127.0.0.1:0",
                "--console=write",
                "--bcrypt-cost=4",
            ])
            .args(["--heartbeat-interval=20", "--election-timeout=200"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let server = Self {
            child,
            address,
            _data: data,
        };
        let config = Config {
            wait_for_ready: true,
            ..Config::new([&server.address])
        };
        let client = Client::new(&config).unwrap();
        client
            .with_timeout(std::time::Duration::from_mins(1))
            .get("a")
            .await
            .unwrap();
        server
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(&Config::new([&self.address])).unwrap()
    }

    /// A page of its console.
    pub(crate) fn page(&self, page: &str) -> String {
        format!("http://{}/console/{page}", self.address)
    }
}
