//! The reverse proxy for the v2 API (`--proxy`), as in etcd up to 3.5.
use std::path::Path;
use std::time::Duration;

use varve_settings::ProxyMode;
use varve_settings::flags::Flags;
use varve_state::layout::{self, DataDir};
use varve_vfs::RealFs;

/// Settings of the v2 proxy.
#[derive(Clone, Copy, Debug)]
pub struct HttpProxyConfig {
    /// The proxy mode.
    pub mode: ProxyMode,
    /// Delay before a failed endpoint is retried.
    pub failure_wait: Duration,
    /// Interval between member list refreshes.
    pub refresh_interval: Duration,
    /// Dial timeout, if any.
    pub dial_timeout: Option<Duration>,
    /// Write timeout, if any.
    pub write_timeout: Option<Duration>,
    /// Read timeout, if any.
    pub read_timeout: Option<Duration>,
}

impl HttpProxyConfig {
    /// Whether the flags ask for a proxy, or the data directory is that of a proxy.
    pub(super) fn applies(&self, data_dir: &Path, wal_dir: Option<&Path>) -> bool {
        let has = |name| data_dir.join(name).is_dir();
        if !has(layout::MEMBER) {
            return self.mode != ProxyMode::Off || has(layout::PROXY);
        }
        // A member that fell back to a proxy leaves an empty database behind, but never a WAL.
        let wal = DataDir::new(data_dir, wal_dir).wal;
        has(layout::PROXY) && matches!(varve_raftnode::has_wal(&RealFs::shared(), &wal), Ok(false))
    }
}

pub(super) fn read(flags: &Flags) -> HttpProxyConfig {
    let limit = |ms| Some(Duration::from_millis(ms)).filter(|limit| !limit.is_zero());
    HttpProxyConfig {
        mode: flags.proxy(),
        failure_wait: Duration::from_millis(flags.proxy_failure_wait()),
        refresh_interval: Duration::from_millis(flags.proxy_refresh_interval()),
        dial_timeout: limit(flags.proxy_dial_timeout()),
        write_timeout: limit(flags.proxy_write_timeout()),
        read_timeout: limit(flags.proxy_read_timeout()),
    }
}
