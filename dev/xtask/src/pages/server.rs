//! A server for the examples that connect to one.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;
use varve_testkit::{CLIENT_PORT, PEER_PORT, Process, TIMEOUT, is_healthy, member_args};

/// The endpoint in the examples. It is replaced with the server's before they are compiled.
pub(super) const DOCUMENTED_ENDPOINT: &str = "127.0.0.1:2379";

/// An empty server, which is killed when this is dropped.
pub(super) struct Server {
    _process: Process,
    _directory: TempDir,
}

impl Server {
    /// Returns the client endpoint of a server at `address`.
    pub(super) fn endpoint(address: Ipv4Addr) -> SocketAddr {
        (address, CLIENT_PORT).into()
    }

    /// Starts the `varve` in the directory `programs`.
    pub(super) fn start(programs: &Path, address: Ipv4Addr) -> Result<Self> {
        let directory = tempfile::tempdir().context("failed to create a directory")?;
        let (data, log) = (directory.path().join("data"), directory.path().join("log"));
        let endpoint = Self::endpoint(address);
        let (client, peer) = (
            format!("http://{endpoint}"),
            format!("http://{address}:{PEER_PORT}"),
        );
        let mut command = Command::new(programs.join("varve"));
        command
            .args(member_args("default", &data, &client, &peer))
            .arg(format!("--initial-cluster=default={peer}"));
        let mut process = Process::spawn(&mut command, log).context("build the workspace first")?;
        let ready = process.wait_until(TIMEOUT, |_| is_healthy(endpoint));
        ready.with_context(|| process.log_tail())?;
        Ok(Self {
            _process: process,
            _directory: directory,
        })
    }
}
