//! The command line of `varve grpc-proxy`.
use std::path::PathBuf;
use std::time::Duration;

use varve_client::{Client, Config as ClientConfig, mask_endpoints};
use varve_proxy::grpc::Options;
use varve_proxy::tcp::discovered;
use varve_settings::flags::Flags;
use varve_settings::protections::{self, Protection, Side, refusal};
use varve_syntax::{parse_bool, parse_duration, parse_int, split_host_port};
use varve_tls::TlsFiles;

use crate::config::{Config, Environment, Parsed};
use crate::launch::{common_name, list_item};

/// Longest answer of the cluster unless a flag says it: gRPC's own bound.
const MAX_RECV_BYTES: i64 = i32::MAX as i64;
/// The request size that gRPC servers accept by default.
const MAX_REQUEST_BYTES: usize = 4 << 20;
/// The connection timeout of grpc-go. It includes the name lookup, which takes 5 s if a name server is down.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// The command.
#[derive(clap::Parser, Debug)]
#[command(
    about = "Run a gRPC proxy that coalesces watches and lease renewals and caches reads",
    disable_help_subcommand = true,
    args_override_self = true
)]
pub(super) enum Args {
    /// Start the proxy
    Start(Box<Start>),
}

/// What `start` takes.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct Start {
    /// Address to listen on for client connections
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub(super) listen_addr: String,
    /// DNS domain whose SRV records list the cluster endpoints; overrides --endpoints
    #[arg(long, value_name = "DOMAIN", default_value = "")]
    discovery_srv: String,
    /// Service name suffix for DNS SRV discovery
    #[arg(long, value_name = "NAME", default_value = "")]
    discovery_srv_name: String,
    /// Additional URL that serves only metrics and health endpoints
    #[arg(long, value_name = "URL", default_value = "")]
    metrics_addr: String,
    /// Accept SRV endpoints that do not use TLS
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    insecure_discovery: bool,
    /// Comma-separated cluster endpoints
    #[arg(
        long,
        value_name = "ENDPOINTS",
        value_delimiter = ',',
        value_parser = list_item,
        default_value = "127.0.0.1:2379"
    )]
    pub(super) endpoints: Vec<String>,
    /// Interval between endpoint updates from the member list; 0 = disabled
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "0")]
    pub(super) endpoints_auto_sync_interval: Duration,
    /// Keepalive ping interval for cluster connections, at least 10s; 0 = disabled
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "0")]
    dial_keepalive_time: Duration,
    /// Keepalive ping timeout for cluster connections
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "20s")]
    dial_keepalive_timeout: Duration,
    /// Send keepalive pings to the cluster even with no active RPCs
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    permit_without_stream: bool,
    /// Proxy address returned in member lists. If empty, the cluster's members are returned
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub(super) advertise_client_url: String,
    /// Key prefix for proxy registration, shared by all proxies in a group
    #[arg(long, value_name = "PREFIX", default_value = "")]
    pub(super) resolver_prefix: String,
    /// TTL of the proxy's registration, in seconds
    #[arg(
        long,
        value_name = "SECONDS",
        value_parser = parse_int,
        default_value_t = 0
    )]
    pub(super) resolver_ttl: i64,
    /// Prefix added to keys in requests and removed from keys in responses
    #[arg(long, value_name = "PREFIX", default_value = "")]
    pub(super) namespace: String,
    /// Serve profiles under /debug/pprof/
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) enable_pprof: bool,
    /// Directory for generated self-signed certificates
    #[arg(long, value_name = "DIR", default_value = "default.proxy")]
    data_dir: String,
    /// Maximum size of a request sent to the cluster
    #[arg(
        long,
        value_name = "BYTES",
        value_parser = parse_int,
        default_value_t = 1_572_864
    )]
    max_send_bytes: i64,
    /// Maximum size of a response received from the cluster
    #[arg(long, value_name = "BYTES", value_parser = parse_int, default_value_t = MAX_RECV_BYTES)]
    max_recv_bytes: i64,
    /// Minimum interval between client keepalive pings. Clients without TLS that ping more often are disconnected
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    grpc_keepalive_min_time: String,
    /// Idle time before a keepalive ping is sent to a client; 0 = disabled
    #[arg(long, value_name = "DURATION", default_value = "2h")]
    grpc_keepalive_interval: String,
    /// Timeout for a client's response to a keepalive ping; 0 = none
    #[arg(long, value_name = "DURATION", default_value = "20s")]
    grpc_keepalive_timeout: String,
    /// Client certificate (PEM) for cluster connections. Its common name (CN) must be empty
    #[arg(long, value_name = "FILE", default_value = "")]
    cert: String,
    /// Private key (PEM) for --cert
    #[arg(long, value_name = "FILE", default_value = "")]
    key: String,
    /// CA bundle (PEM) for verifying the cluster's certificates
    #[arg(long, value_name = "FILE", default_value = "")]
    cacert: String,
    /// Skip verification of the cluster's certificates
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    insecure_skip_tls_verify: bool,
    /// TLS server certificate (PEM) for client connections
    #[arg(long, value_name = "FILE", default_value = "")]
    cert_file: String,
    /// Private key (PEM) for --cert-file
    #[arg(long, value_name = "FILE", default_value = "")]
    key_file: String,
    /// CA bundle (PEM) for verifying client certificates
    #[arg(long, value_name = "FILE", default_value = "")]
    trusted_ca_file: String,
    /// Comma-separated TLS 1.2 cipher suites for client connections, using Go's names
    #[arg(long, value_name = "SUITES", value_delimiter = ',', value_parser = list_item)]
    listen_cipher_suites: Vec<String>,
    /// Use a generated self-signed certificate for client connections
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    auto_tls: bool,
    /// Certificate revocation list (PEM or DER) for client certificates
    #[arg(long, value_name = "FILE", default_value = "")]
    client_crl_file: String,
    /// Validity period of generated self-signed certificates, in years
    #[arg(long, value_name = "YEARS", default_value = "1")]
    self_signed_cert_validity: String,
    /// Minimum TLS version for client connections: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", default_value = "TLS1.2")]
    tls_min_version: String,
    /// Maximum TLS version for client connections: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", default_value = "")]
    tls_max_version: String,
    /// Ensure that serializable reads never return an older revision than a previous read
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) experimental_serializable_ordering: bool,
    /// Key prefix for leasing metadata, which lets the proxy own keys and serve their reads from its cache
    #[arg(long, value_name = "PREFIX", default_value = "")]
    pub(super) experimental_leasing_prefix: String,
    /// Log all gRPC requests and responses
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) experimental_enable_grpc_logging: bool,
    /// Enable debug logging
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    pub(super) debug: bool,
    /// Maximum number of concurrent streams per client connection
    #[arg(long, value_name = "N", default_value = "4294967295")]
    max_concurrent_streams: String,
}

impl Start {
    /// etcd's checks of flags that belong together.
    pub(super) fn check(&self) -> Result<(), String> {
        let has_prefix = !self.resolver_prefix.is_empty();
        if has_prefix && self.resolver_ttl < 1 {
            return Err(format!("invalid resolver-ttl {}", self.resolver_ttl));
        }
        if !has_prefix && self.resolver_ttl > 0 {
            return Err(format!(
                "invalid resolver-prefix {:?}",
                self.resolver_prefix
            ));
        }
        if has_prefix && self.advertise_client_url.is_empty() {
            return Err("invalid advertise-client-url \"\"".to_owned());
        }
        if !self.trusted_ca_file.is_empty() && self.cert_file.is_empty() {
            return Err("--trusted-ca-file requires --cert-file and --key-file".to_owned());
        }
        if !self.client_crl_file.is_empty() && self.trusted_ca_file.is_empty() {
            let cause = "without --trusted-ca-file, clients are not asked for a certificate";
            let enforce = "set --trusted-ca-file, --cert-file and --key-file";
            return Err(refusal("--client-crl-file", cause, enforce, "remove it").to_string());
        }
        if !self.cert.is_empty()
            && let Some(name) = common_name(self.cert.as_ref())?
        {
            return Err(format!(
                "cert has non empty Common Name ({}): {}; every client of the proxy would get this user's \
                 permissions, so use a certificate without a common name",
                varve_syntax::escape(&name),
                self.cert
            ));
        }
        Ok(())
    }

    /// The proxy reads no variables. Fails if one asks for a protection of clients that the flags do not provide.
    fn check_variables(
        &self,
        variables: &[(String, String)],
        args: &[String],
    ) -> Result<(), String> {
        let flags = Flags::read(args).map_err(|error| error.to_string())?;
        let for_members = [&self.cacert, &self.cert, &self.key].map(String::as_str);
        for (variable, protection) in protections::ignored(variables, &flags, &for_members) {
            let enforce = match protection {
                Protection::Tls(Side::Clients) => "pass --cert-file and --key-file",
                Protection::Authentication(Side::Clients) => {
                    "pass --trusted-ca-file, --cert-file and --key-file"
                }
                Protection::Revocation(Side::Clients) => "pass --client-crl-file",
                Protection::AllowedNames(Side::Clients) => {
                    "connect the clients to the members instead"
                }
                Protection::CipherSuites => "pass --listen-cipher-suites",
                Protection::Tls13 => "pass --tls-min-version",
                _ => continue,
            };
            let cause = "grpc-proxy reads no variables";
            let waive = "unset the variable";
            return Err(refusal(&variable, cause, enforce, waive).to_string());
        }
        Ok(())
    }

    /// The listeners as those of a server with these flags, so that both read and check them alike.
    pub(super) fn listening(&self, variables: &[(String, String)]) -> Result<Config, String> {
        let is_secure = self.auto_tls || !self.cert_file.is_empty() || !self.key_file.is_empty();
        if !is_secure
            && matches!(
                self.listen_addr.split_once("://"),
                Some(("https" | "unixs", _))
            )
        {
            let cause = "the proxy has no certificate";
            let enforce = "set --cert-file and --key-file";
            let waive = "use HOST:PORT or unix://PATH";
            return Err(refusal("TLS in --listen-addr", cause, enforce, waive).to_string());
        }
        let scheme = if is_secure { "https" } else { "http" };
        let listen = match self.listen_addr.split_once("://") {
            Some((_, path)) => format!("{}://{path}", if is_secure { "unixs" } else { "unix" }),
            None => format!("{scheme}://{}", bindable(&self.listen_addr)?),
        };
        let mut args = vec![
            format!("--listen-client-urls={listen}"),
            "--advertise-client-urls=http://localhost:2379".to_owned(),
            format!("--data-dir={}", self.data_dir),
            format!("--auto-tls={}", self.auto_tls),
        ];
        for (flag, value) in [
            ("cert-file", &self.cert_file),
            ("key-file", &self.key_file),
            ("trusted-ca-file", &self.trusted_ca_file),
            ("client-crl-file", &self.client_crl_file),
            ("cipher-suites", &self.listen_cipher_suites.join(",")),
            ("tls-min-version", &self.tls_min_version),
            ("tls-max-version", &self.tls_max_version),
            ("self-signed-cert-validity", &self.self_signed_cert_validity),
            ("grpc-keepalive-min-time", &self.grpc_keepalive_min_time),
            ("grpc-keepalive-interval", &self.grpc_keepalive_interval),
            ("grpc-keepalive-timeout", &self.grpc_keepalive_timeout),
            ("max-concurrent-streams", &self.max_concurrent_streams),
        ] {
            if !value.is_empty() {
                args.push(format!("--{flag}={value}"));
            }
        }
        self.check_variables(variables, &args)?;
        if let Some((scheme, rest)) = self.metrics_addr.split_once("://") {
            // etcd ignores the path, and serves HTTP for `tcp`.
            let address = rest.split(['/', '?', '#']).next().unwrap_or_default();
            let scheme = if scheme == "tcp" { "http" } else { scheme };
            args.push(format!(
                "--listen-metrics-urls={scheme}://{}",
                bindable(address)?
            ));
        }
        match Config::parse(&args, &Environment::default()) {
            Ok(Parsed::Run(run)) => Ok(run.config),
            Ok(Parsed::Print(text)) => Err(text),
            Err(error) => Err(error.to_string()),
        }
    }

    pub(super) fn options(&self) -> Options {
        let mut options = Options::default();
        options.namespace.clone_from(&self.namespace);
        options
            .advertise_client_url
            .clone_from(&self.advertise_client_url);
        options.resolver_prefix.clone_from(&self.resolver_prefix);
        options.resolver_ttl = self.resolver_ttl;
        options.endpoints_auto_sync_interval = self.endpoints_auto_sync_interval;
        options.serializable_ordering = self.experimental_serializable_ordering;
        options
            .leasing_prefix
            .clone_from(&self.experimental_leasing_prefix);
        options.grpc_logging = self.experimental_enable_grpc_logging;
        options.tls = self.tls();
        options
    }

    /// The way to the cluster.
    pub(super) async fn client(&self) -> Result<Client, String> {
        let found = discovered(
            &self.discovery_srv,
            &self.discovery_srv_name,
            self.insecure_discovery,
            &self.cacert,
        );
        let mut found = found.await?;
        // Clients' passwords and tokens pass through.
        if self.tls().is_some() && !found.is_empty() {
            found.retain(|(is_secure, _)| *is_secure);
            if found.is_empty() {
                return Err("TLS flags are set, but --discovery-srv found no TLS endpoint".into());
            }
        }
        let found = found.into_iter().map(|(is_secure, target)| {
            let scheme = if is_secure { "https" } else { "http" };
            format!("{scheme}://{}", target.address())
        });
        let mut endpoints: Vec<String> = found.collect();
        if endpoints.is_empty() {
            endpoints.clone_from(&self.endpoints);
            endpoints.retain(|endpoint| !endpoint.is_empty());
            endpoints = mask_endpoints(&endpoints);
        }
        let limit = |bytes: i64, default: usize| match usize::try_from(bytes) {
            Ok(bytes @ 1..) => bytes,
            _ => default,
        };
        let config = ClientConfig::new(endpoints);
        let config = ClientConfig {
            tls: self.tls(),
            dial_timeout: DIAL_TIMEOUT,
            // Clients do not retry a failed write or a canceled watch, so their calls must outlast an outage.
            wait_for_ready: true,
            keepalive_time: Some(self.dial_keepalive_time).filter(|time| !time.is_zero()),
            keepalive_timeout: self.dial_keepalive_timeout,
            keepalive_without_stream: self.permit_without_stream,
            max_send_bytes: limit(self.max_send_bytes, config.max_send_bytes),
            max_receive_bytes: self.max_recv_bytes(),
            ..config
        };
        Client::new(&config).map_err(|error| error.to_string())
    }

    /// Certificates for connections to the cluster; `None` without a flag about them.
    pub(super) fn tls(&self) -> Option<TlsFiles> {
        let named = [&self.cert, &self.key, &self.cacert];
        let path = |file: &String| PathBuf::from(file);
        (self.insecure_skip_tls_verify || named.iter().any(|file| !file.is_empty())).then(|| {
            TlsFiles {
                cert: path(&self.cert),
                key: path(&self.key),
                trusted_ca: (!self.cacert.is_empty()).then_some(path(&self.cacert)),
                skip_server_verification: self.insecure_skip_tls_verify,
                ..TlsFiles::default()
            }
        })
    }

    /// The largest request that the proxy reads from a client.
    pub(super) fn max_request_bytes(&self) -> usize {
        MAX_REQUEST_BYTES.max(usize::try_from(self.max_send_bytes).unwrap_or(0))
    }

    fn max_recv_bytes(&self) -> usize {
        let bytes = Some(self.max_recv_bytes).filter(|bytes| *bytes > 0);
        usize::try_from(bytes.unwrap_or(MAX_RECV_BYTES)).unwrap_or(usize::MAX)
    }
}

/// An address that a listener takes: names become addresses, and no name means every address.
fn bindable(address: &str) -> Result<String, String> {
    let wrong = || format!("failed to validate listen address: {address}");
    let (host, port) = split_host_port(address).ok_or_else(wrong)?;
    let port: u16 = port.parse().map_err(|_| wrong())?;
    if host.is_empty() {
        return Ok(format!("0.0.0.0:{port}"));
    }
    if host == "localhost" {
        return Ok(address.to_owned());
    }
    let mut addresses =
        std::net::ToSocketAddrs::to_socket_addrs(&(host, port)).map_err(|_| wrong())?;
    addresses
        .next()
        .map(|address| address.to_string())
        .ok_or_else(wrong)
}

#[cfg(test)]
mod tests;
