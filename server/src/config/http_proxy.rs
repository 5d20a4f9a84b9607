//! The reverse proxy for the v2 API (`--proxy`), as in etcd up to 3.5.
use std::time::Duration;

use varve_syntax::parse_uint;

/// The flags, as clap reads them. Times are in milliseconds; 0 is no limit.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "v2 proxy")]
pub(crate) struct HttpProxyFlags {
    /// Run as a v2 API proxy instead of a member: off, on, or readonly to forward only GET requests (default off)
    #[arg(long, value_name = "MODE", value_parser = ProxyMode::from_flag)]
    pub proxy: Option<ProxyMode>,
    /// Delay before the proxy retries a failed endpoint, in milliseconds (default 5000)
    #[arg(long, value_name = "MS", value_parser = parse_uint::<u64>)]
    pub proxy_failure_wait: Option<u64>,
    /// Interval between the proxy's member list refreshes, in milliseconds (default 30000)
    #[arg(long, value_name = "MS", value_parser = parse_uint::<u64>)]
    pub proxy_refresh_interval: Option<u64>,
    /// Proxy dial timeout in milliseconds (default 1000)
    #[arg(long, value_name = "MS", value_parser = parse_uint::<u64>)]
    pub proxy_dial_timeout: Option<u64>,
    /// Proxy write timeout in milliseconds (default 5000)
    #[arg(long, value_name = "MS", value_parser = parse_uint::<u64>)]
    pub proxy_write_timeout: Option<u64>,
    /// Proxy read timeout in milliseconds; 0 = none, which watches require (default 0)
    #[arg(long, value_name = "MS", value_parser = parse_uint::<u64>)]
    pub proxy_read_timeout: Option<u64>,
}

/// The v2 proxy mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProxyMode {
    /// Runs as a member.
    #[default]
    Off,
    /// Forwards all requests.
    On,
    /// Forwards only GET requests.
    Readonly,
}

impl ProxyMode {
    fn from_flag(text: &str) -> Result<Self, String> {
        match text {
            "off" => Ok(Self::Off),
            "on" => Ok(Self::On),
            "readonly" => Ok(Self::Readonly),
            other => Err(format!("expected off, on or readonly, found {other:?}")),
        }
    }
}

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

pub(super) fn read(flags: &HttpProxyFlags) -> HttpProxyConfig {
    let time = |given: Option<u64>, default| Duration::from_millis(given.unwrap_or(default));
    let limit = |given, default| Some(time(given, default)).filter(|limit| !limit.is_zero());
    HttpProxyConfig {
        mode: flags.proxy.unwrap_or_default(),
        failure_wait: time(flags.proxy_failure_wait, 5000),
        refresh_interval: time(flags.proxy_refresh_interval, 30_000),
        dial_timeout: limit(flags.proxy_dial_timeout, 1000),
        write_timeout: limit(flags.proxy_write_timeout, 5000),
        read_timeout: limit(flags.proxy_read_timeout, 0),
    }
}
