//! A server for the examples that ask one.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;

/// Where examples look for it.
pub(super) const ADDRESS: &str = "127.0.0.1:2379";
/// How long it may take to start.
const PATIENCE: Duration = Duration::from_secs(30);

/// A server with nothing in it. It ends with this value.
pub(super) struct Server {
    process: Child,
    _directory: TempDir,
}

impl Server {
    /// Starts the `varve` that lies in `programs`.
    pub(super) fn start(programs: &Path) -> Result<Self> {
        ensure!(
            TcpStream::connect(ADDRESS).is_err(),
            "somebody listens on {ADDRESS}, where an example needs a server of its own"
        );
        let directory = tempfile::tempdir().context("cannot make a directory")?;
        let binary = programs.join("varve");
        let process = Command::new(&binary)
            .arg("--data-dir")
            .arg(directory.path())
            .stderr(Stdio::null())
            .spawn()
            .with_context(|| format!("cannot run {}: build the workspace", binary.display()))?;
        let server = Self {
            process,
            _directory: directory,
        };
        let began = Instant::now();
        while TcpStream::connect(ADDRESS).is_err() {
            if began.elapsed() > PATIENCE {
                bail!("{} does not listen on {ADDRESS}", binary.display());
            }
            sleep(Duration::from_millis(20));
        }
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ended = self.process.kill();
        let _status = self.process.wait();
    }
}
