//! How members of a new cluster find each other, where `--initial-cluster` does not say it.
//!
//! Source of the checks and texts: `Validate` in etcd's `server/embed/config.go`.
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use varve_client::Config as ClientConfig;
use varve_syntax::{parse_bool, parse_duration};
use varve_tls::TlsFiles;

use super::error::ConfigError;
use super::warning::Warning;

/// The flags, as clap reads them.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Discovery")]
pub(crate) struct DiscoveryFlags {
    /// v2 discovery URL for bootstrapping, such as <http://host:2379/v2/keys/discovery/TOKEN>
    #[arg(long, value_name = "URL")]
    pub discovery: Option<String>,
    /// HTTP proxy for requests to the v2 discovery service
    #[arg(long, value_name = "URL")]
    pub discovery_proxy: Option<String>,
    /// Action if the discovered cluster is full: exit, or proxy to run as a v2 proxy (default exit)
    #[arg(long, value_name = "ACTION", value_parser = parse_fallback)]
    pub discovery_fallback: Option<bool>,
    /// DNS domain whose SRV records list the cluster members
    #[arg(long, value_name = "DOMAIN")]
    pub discovery_srv: Option<String>,
    /// Service name suffix for DNS SRV discovery
    #[arg(long, value_name = "NAME")]
    pub discovery_srv_name: Option<String>,
    /// Comma-separated endpoints of the v3 discovery service
    #[arg(long, value_name = "ENDPOINTS")]
    pub discovery_endpoints: Option<String>,
    /// Token that identifies the new cluster in the v3 discovery service
    #[arg(long, value_name = "TOKEN")]
    pub discovery_token: Option<String>,
    /// Dial timeout for the v3 discovery service (default 2s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub discovery_dial_timeout: Option<Duration>,
    /// Request timeout for the v3 discovery service (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub discovery_request_timeout: Option<Duration>,
    /// Keepalive ping interval for the v3 discovery service; values below 10s are raised to 10s (default 2s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub discovery_keepalive_time: Option<Duration>,
    /// Keepalive ping timeout for the v3 discovery service (default 6s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub discovery_keepalive_timeout: Option<Duration>,
    /// Use plaintext for discovery endpoints without a scheme, unless a certificate is set (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub discovery_insecure_transport: Option<bool>,
    /// Skip verification of the discovery service's certificate (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub discovery_insecure_skip_tls_verify: Option<bool>,
    /// Client certificate (PEM) for the discovery service
    #[arg(long, value_name = "FILE")]
    pub discovery_cert: Option<String>,
    /// Private key (PEM) for --discovery-cert
    #[arg(long, value_name = "FILE")]
    pub discovery_key: Option<String>,
    /// CA bundle (PEM) for verifying the discovery service
    #[arg(long, value_name = "FILE")]
    pub discovery_cacert: Option<String>,
    /// User for the discovery service, as name or name:password
    #[arg(long, value_name = "USER")]
    pub discovery_user: Option<String>,
    /// Password for --discovery-user
    #[arg(long, value_name = "PASSWORD")]
    pub discovery_password: Option<String>,
}

impl DiscoveryFlags {
    /// Drops v2 discovery variables and keys that conflict with another bootstrap method. etcd 3.7 ignores them.
    pub(super) fn drop_stale_v2(
        &mut self,
        static_cluster: bool,
        inherited: &BTreeSet<String>,
        warnings: &mut Vec<Warning>,
    ) {
        let mut others = self.discovery_srv.iter().chain(&self.discovery_endpoints);
        if !static_cluster && others.all(String::is_empty) {
            return;
        }
        for (name, value) in [
            ("discovery", &mut self.discovery),
            ("discovery-proxy", &mut self.discovery_proxy),
        ] {
            if inherited.contains(name) && given(value.take()).is_some() {
                warnings.push(Warning::skipped(
                    name,
                    "another bootstrap method is configured",
                ));
            }
        }
    }
}

/// A method of discovering the initial cluster members.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Discovery {
    /// Uses a v2 discovery service.
    Url {
        /// The discovery URL, which is also the cluster token.
        url: String,
        /// HTTP proxy for discovery requests.
        proxy: Option<String>,
        /// Whether to run as a v2 proxy if the cluster is full.
        falls_back_to_proxy: bool,
    },
    /// Uses another cluster as a v3 discovery service.
    Endpoints {
        /// Client settings for the discovery service.
        client: Box<ClientConfig>,
        /// Token that identifies the new cluster.
        token: String,
    },
    /// Uses DNS SRV records.
    Srv {
        /// The domain to query.
        domain: String,
        /// Service name suffix; may be empty.
        service: String,
    },
}

fn parse_fallback(text: &str) -> Result<bool, String> {
    match text {
        "exit" => Ok(false),
        "proxy" => Ok(true),
        other => Err(format!("expected exit or proxy, found {other:?}")),
    }
}

fn given(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

/// Reads the flags. `static_cluster`: `--initial-cluster` is given.
pub(super) fn read(
    flags: DiscoveryFlags,
    static_cluster: bool,
) -> Result<Option<Discovery>, ConfigError> {
    let invalid = |text: &str| Err(ConfigError::Invalid(text.to_owned()));
    let (url, domain) = (
        given(flags.discovery.clone()),
        given(flags.discovery_srv.clone()),
    );
    let endpoints = given(flags.discovery_endpoints.clone());
    let proxy = given(flags.discovery_proxy.clone());
    let ways = [
        url.is_some(),
        static_cluster,
        domain.is_some(),
        endpoints.is_some(),
    ];
    if ways.into_iter().filter(|given| *given).count() > 1 {
        return invalid(
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\", \
             \"discovery-endpoints\" or \"discovery-srv\"",
        );
    }
    let of_v3 = [
        &flags.discovery_endpoints,
        &flags.discovery_token,
        &flags.discovery_cert,
        &flags.discovery_key,
        &flags.discovery_cacert,
        &flags.discovery_user,
        &flags.discovery_password,
    ];
    if proxy.is_some() && of_v3.into_iter().any(|flag| given(flag.clone()).is_some()) {
        return invalid(
            "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery settings (discovery-token, \
             discovery-endpoints, discovery-cert, discovery-key, discovery-cacert, discovery-user, \
             discovery-password) are set",
        );
    }
    let token = given(flags.discovery_token.clone());
    if token.is_some() != endpoints.is_some() {
        return invalid("both --discovery-token and --discovery-endpoints must be set");
    }
    if let (Some(endpoints), Some(token)) = (endpoints, token) {
        let client = Box::new(client(&endpoints, flags));
        return Ok(Some(Discovery::Endpoints { client, token }));
    }
    if let Some(url) = url {
        return Ok(Some(Discovery::Url {
            url,
            proxy,
            falls_back_to_proxy: flags.discovery_fallback.unwrap_or(false),
        }));
    }
    Ok(domain.map(|domain| Discovery::Srv {
        domain,
        service: flags.discovery_srv_name.unwrap_or_default(),
    }))
}

fn client(endpoints: &str, flags: DiscoveryFlags) -> ClientConfig {
    let path = |file: Option<String>| given(file).map(PathBuf::from);
    let files = [
        &flags.discovery_cert,
        &flags.discovery_key,
        &flags.discovery_cacert,
    ];
    let certified = files.into_iter().flatten().any(|file| !file.is_empty());
    let tls = (certified
        || flags.discovery_insecure_transport == Some(false)
        || flags.discovery_insecure_skip_tls_verify == Some(true))
    .then(|| TlsFiles {
        cert: path(flags.discovery_cert).unwrap_or_default(),
        key: path(flags.discovery_key).unwrap_or_default(),
        trusted_ca: path(flags.discovery_cacert),
        skip_server_verification: flags.discovery_insecure_skip_tls_verify.unwrap_or(false),
        ..TlsFiles::default()
    });
    let password = given(flags.discovery_password);
    let user = given(flags.discovery_user).map(|user| match (password, user.split_once(':')) {
        (Some(password), _) => (user, password),
        (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
        (None, None) => (user, String::new()),
    });
    let seconds = Duration::from_secs;
    ClientConfig {
        tls,
        user,
        dial_timeout: flags.discovery_dial_timeout.unwrap_or(seconds(2)),
        request_timeout: Some(flags.discovery_request_timeout.unwrap_or(seconds(5))),
        keepalive_time: Some(flags.discovery_keepalive_time.unwrap_or(seconds(2)))
            .filter(|time| !time.is_zero()),
        keepalive_timeout: flags.discovery_keepalive_timeout.unwrap_or(seconds(6)),
        ..ClientConfig::new(endpoints.split(',').filter(|endpoint| !endpoint.is_empty()))
    }
}

#[cfg(test)]
mod tests;
