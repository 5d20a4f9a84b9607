//! How the transport of a member runs.
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use varve_snap::Snapshotter;
use varve_tls::ClientTls;
use varve_vfs::DynFs;

/// The configuration of the peer transport.
#[derive(Clone, Debug)]
pub struct PeerConfig {
    /// This member's ID.
    pub local_id: u64,
    /// The cluster ID.
    pub cluster_id: u64,
    /// The full etcd version to advertise, such as `3.6.5`.
    pub server_version: String,
    /// The advertised peer URLs, which let members respond before they know this one.
    pub advertised_urls: Vec<String>,
    /// The TLS configuration for connecting to `https` peers.
    pub tls: Option<ClientTls>,
    /// The source address for outgoing connections. With `None`, the OS chooses it.
    pub local_address: Option<IpAddr>,
    /// The timeouts.
    pub timings: PeerTimings,
    /// The file system of `snap_dir`.
    pub fs: DynFs,
    /// The directory for received snapshot databases (`member/snap`).
    pub snap_dir: PathBuf,
}

impl PeerConfig {
    pub(crate) fn snapshotter(&self) -> Snapshotter {
        Snapshotter::new(DynFs::clone(&self.fs), &self.snap_dir)
    }
}

/// The timeouts of the peer transport.
#[derive(Clone, Copy, Debug)]
pub struct PeerTimings {
    /// The connection timeout. A TLS handshake then has at least as long again.
    pub dial: Duration,
    /// The idle read timeout (etcd's `--raft-read-timeout`).
    pub read: Duration,
    /// The timeout for a stalled write (etcd's `--raft-write-timeout`).
    pub write: Duration,
    /// The delay between attempts to open a stream.
    pub redial: Duration,
    /// The response timeout after a snapshot is sent, during which the receiver syncs it. 0.5 s per MiB is added.
    /// Without that addition, it is also the timeout for a stalled write of a snapshot.
    pub snapshot_answer: Duration,
}

impl PeerTimings {
    /// Returns etcd's defaults, with a connection timeout derived from `election_timeout`.
    pub fn new(election_timeout: Duration) -> Self {
        Self {
            dial: Duration::from_secs(1) + election_timeout,
            read: Duration::from_secs(5),
            write: Duration::from_secs(5),
            redial: Duration::from_millis(100),
            snapshot_answer: Duration::from_mins(2),
        }
    }

    /// The timeouts of a snapshot transfer, which starts over after a failure. Its writes stall while the receiver syncs,
    /// and on a slow link until a large part of the socket buffer has drained.
    pub(crate) fn for_snapshots(self) -> Self {
        Self {
            write: self.write.max(self.snapshot_answer),
            ..self
        }
    }

    /// Between two signs of life on a stream that has nothing else to say.
    pub(crate) fn heartbeat(&self) -> Duration {
        self.read / 3
    }

    /// Between two probes: often enough to keep the connection within the peer's read timeout.
    pub(crate) fn probe(&self) -> Duration {
        self.read * 4 / 5
    }

    /// How long a connection may have been silent and still be used: the peer cuts it after its read
    /// timeout.
    pub(crate) fn reuse(&self) -> Duration {
        self.read * 9 / 10
    }
}
