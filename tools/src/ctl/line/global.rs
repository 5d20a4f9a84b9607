//! The flags that every command has, and what they make of the client.
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::{Args, ValueEnum};
use varve_client::tls::TlsFiles;
use varve_client::{Client, Config, Endpoint, Secret, TlsPolicy, mask_endpoints};

use super::certs_dir;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::password;
use crate::flags::values;

/// Longest request where `--max-request-bytes` does not say; etcd's client has the same.
const MAX_REQUEST_BYTES: usize = 2 << 20;

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Comma-separated endpoints: HOST:PORT, http(s)://HOST:PORT or unix://PATH.
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:2379"
    )]
    pub(crate) endpoints: Vec<String>,
    /// Output format: simple, fields, json, protobuf or table.
    #[arg(
        short = 'w',
        long,
        global = true,
        value_name = "FORMAT",
        default_value = "simple"
    )]
    pub(crate) write_out: String,
    /// Print keys, values and IDs in hexadecimal.
    #[arg(long, global = true)]
    pub(crate) hex: bool,
    /// Enable client debug logging and print the effective settings.
    #[arg(long, global = true)]
    pub(crate) debug: bool,
    /// Connection timeout.
    #[arg(long, value_name = "DURATION", global = true, default_value = "2s", value_parser = values::duration)]
    pub(crate) dial_timeout: Duration,
    /// Timeout for short-running commands.
    #[arg(long, value_name = "DURATION", global = true, default_value = "5s", value_parser = values::duration)]
    pub(crate) command_timeout: Duration,
    /// Keepalive ping interval. Values below 10s are raised to 10s; 0 disables pings.
    #[arg(long, value_name = "DURATION", global = true, default_value = "2s", value_parser = values::duration)]
    pub(crate) keepalive_time: Duration,
    /// Timeout for a keepalive ping response.
    #[arg(long, value_name = "DURATION", global = true, default_value = "6s", value_parser = values::duration)]
    pub(crate) keepalive_timeout: Duration,
    /// Maximum request size (0 means 2 MiB).
    #[arg(long, global = true, value_name = "BYTES", default_value_t = 0)]
    pub(crate) max_request_bytes: i64,
    /// Maximum response size (0 means 2 GiB).
    #[arg(long, global = true, value_name = "BYTES", default_value_t = 0)]
    pub(crate) max_recv_bytes: i64,
    /// Connect without TLS unless the endpoint URL or a certificate flag requires it (default
    /// true).
    #[arg(long, global = true, default_value = "true")]
    pub(crate) insecure_transport: bool,
    /// Skip server certificate verification (for testing only).
    #[arg(long, global = true)]
    pub(crate) insecure_skip_tls_verify: bool,
    /// Client certificate file (PEM).
    #[arg(long, global = true, value_name = "FILE", value_parser = values::path())]
    pub(crate) cert: Option<PathBuf>,
    /// Client private key file (PEM).
    #[arg(long, global = true, value_name = "FILE", value_parser = values::path())]
    pub(crate) key: Option<PathBuf>,
    /// CA bundle for verifying servers (PEM). Defaults to the system roots.
    #[arg(long, global = true, value_name = "FILE", value_parser = values::path())]
    pub(crate) cacert: Option<PathBuf>,
    /// Directory from varveutl certs create. Provides the defaults of --cacert, --cert and --key.
    #[arg(long, global = true, value_name = "DIR", value_parser = values::path())]
    pub(crate) certs_dir: Option<PathBuf>,
    /// Certificate to use from --certs-dir, without .crt. Defaults to the only client certificate,
    /// or else the only member certificate.
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) cert_name: Option<String>,
    /// NAME[:PASSWORD] for authentication. Prompts if the password is omitted.
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub(crate) user: Secret<String>,
    /// Password for authentication. If set, --user must contain only the name.
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub(crate) password: Secret<String>,
    /// JWT to authenticate with, instead of --user and --password.
    #[arg(
        long,
        global = true,
        value_name = "TOKEN",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) auth_jwt_token: Secret<String>,
    /// Domain to query for SRV records that list the endpoints. Overrides --endpoints.
    #[arg(
        short = 'd',
        long,
        global = true,
        value_name = "DOMAIN",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) discovery_srv: String,
    /// Service name suffix for DNS SRV discovery.
    #[arg(
        long,
        global = true,
        value_name = "SUFFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) discovery_srv_name: String,
    /// Accept non-TLS endpoints from SRV records (default true).
    #[arg(long, global = true, default_value = "true")]
    pub(crate) insecure_discovery: bool,
    /// etcdctl version whose output format to use.
    #[arg(long, value_name = "VERSION", global = true, value_enum, default_value_t = Release::V36)]
    pub(crate) compat_version: Release,
    /// The user name and password, cached so that a command prompts only once.
    #[arg(skip)]
    login: Arc<OnceLock<Option<(String, String)>>>,
}

/// Releases of etcdctl that print differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Release {
    /// Output of etcdctl 3.5.
    #[value(name = "3.5")]
    V35,
    /// Output of etcdctl 3.6.
    #[value(name = "3.6")]
    V36,
}

impl Global {
    /// The client as the flags describe it. Its calls wait for a server until their timeout.
    ///
    /// # Errors
    /// A flag contradicts another, or names a file that cannot be used.
    pub(crate) fn config(&self) -> Result<Config, Failure> {
        // As in etcdctl, one usable endpoint is enough.
        let mut endpoints = self.endpoints.clone();
        if endpoints
            .iter()
            .any(|text| text.parse::<Endpoint>().is_ok())
        {
            endpoints.clear();
            for text in &self.endpoints {
                match text.parse::<Endpoint>() {
                    Ok(_) => endpoints.push(text.clone()),
                    Err(error) => writeln!(std::io::stderr(), "Warning: skipping {error}")?,
                }
            }
        }
        let or = |bytes: i64, default| {
            usize::try_from(bytes)
                .ok()
                .filter(|bytes| *bytes > 0)
                .unwrap_or(default)
        };
        // A first endpoint that was skipped must not leave the others without TLS.
        let [given, kept] = [&self.endpoints, &endpoints].map(|list| TlsPolicy::new(false, list));
        let mut valid = endpoints.iter().filter_map(|text| text.parse().ok());
        let implied = valid.any(|it| given.is_secure(&it) && !kept.is_secure(&it));
        Ok(Config {
            tls: self.tls()?.or_else(|| implied.then(TlsFiles::default)),
            user: self.login()?,
            dial_timeout: self.dial_timeout,
            wait_for_ready: true,
            keepalive_time: Some(self.keepalive_time),
            keepalive_timeout: self.keepalive_timeout,
            max_send_bytes: or(self.max_request_bytes, MAX_REQUEST_BYTES),
            max_receive_bytes: or(self.max_recv_bytes, i32::MAX as usize),
            ..Config::new(endpoints)
        })
    }

    fn login(&self) -> Result<Option<(String, String)>, Failure> {
        if !self.auth_jwt_token.is_empty() {
            return Ok(None);
        }
        if let Some(login) = self.login.get() {
            return Ok(login.clone());
        }
        let login = credentials(&self.user, &self.password, "Password: ")?;
        Ok(self.login.get_or_init(|| login).clone())
    }

    /// Masks the endpoints' credentials. Removes whitespace around them, and empty items such as a trailing comma leaves.
    pub(crate) fn clean_endpoints(&mut self) {
        let trimmed = self.endpoints.iter().map(|text| text.trim().to_owned());
        let endpoints: Vec<_> = trimmed.filter(|text| !text.is_empty()).collect();
        self.endpoints = mask_endpoints(&endpoints);
    }

    /// Replaces the endpoints by those that `--discovery-srv` finds, if it is given.
    pub(crate) async fn discover(&mut self) -> Result<(), Failure> {
        if self.discovery_srv.is_empty() {
            return Ok(());
        }
        let found =
            varve_rpc::dns::client_urls(&self.discovery_srv, &self.discovery_srv_name).await;
        let mut found = found.map_err(|error| Failure::new(Exit::Error, error))?;
        let has_credentials = !self.user.is_empty() || !self.auth_jwt_token.is_empty();
        let protects_credentials = has_credentials && self.tls()?.is_some();
        if protects_credentials || !self.insecure_discovery {
            found.retain(|url| url.starts_with("https://"));
        }
        if protects_credentials && found.is_empty() {
            let text = "--discovery-srv found no TLS endpoint, and credentials are not sent in plaintext when TLS flags are set";
            return Err(Failure::new(Exit::Error, text));
        }
        if !found.is_empty() {
            self.endpoints = found;
        }
        Ok(())
    }

    /// `--cert`, `--key` and `--cacert`, with the defaults from `--certs-dir`.
    fn certificates(&self) -> Result<[Option<PathBuf>; 3], Failure> {
        let [mut cert, mut key, mut cacert] =
            [&self.cert, &self.key, &self.cacert].map(Clone::clone);
        let name = self.cert_name.as_deref();
        match &self.certs_dir {
            None if name.is_some() => {
                return Err(Failure::arguments("--cert-name requires --certs-dir"));
            }
            None => {}
            Some(dir) if dir.as_os_str().is_empty() => {
                return Err(Failure::arguments(
                    "empty string is passed to --certs-dir option",
                ));
            }
            Some(dir) => {
                cacert.get_or_insert_with(|| varve_tls::directory::ca(dir));
                if cert.is_none() && key.is_none() {
                    let own = certs_dir::select(dir, name).map_err(Failure::arguments)?;
                    (cert, key) = (Some(own.cert), Some(own.key));
                }
            }
        }
        Ok([cert, key, cacert])
    }

    pub(crate) fn tls(&self) -> Result<Option<TlsFiles>, Failure> {
        let files = tls_files(
            self.certificates()?.each_ref(),
            self.insecure_transport,
            self.insecure_skip_tls_verify,
        )?;
        // Servers that a domain names have to show a certificate for it, unless anybody may be named there.
        let domain = Some(self.discovery_srv.clone());
        let server_name = domain.filter(|name| !name.is_empty() && !self.insecure_discovery);
        Ok(files.map(|files| TlsFiles {
            server_name,
            ..files
        }))
    }
}

/// What to show and to trust, or `None` where nothing asks for TLS.
pub(crate) fn tls_files(
    [cert, key, cacert]: [&Option<PathBuf>; 3],
    insecure_transport: bool,
    skip_server_verification: bool,
) -> Result<Option<TlsFiles>, Failure> {
    for (name, path) in [("cert", cert), ("key", key), ("cacert", cacert)] {
        if path
            .as_ref()
            .is_some_and(|path| path.as_os_str().is_empty())
        {
            let text = format!("empty string is passed to --{name} option");
            return Err(Failure::arguments(text));
        }
    }
    let is_asked_for = cert.is_some() || key.is_some() || cacert.is_some();
    if !is_asked_for && insecure_transport && !skip_server_verification {
        return Ok(None);
    }
    if cert.is_some() != key.is_some() {
        return Err(Failure::arguments(
            "--cert and --key must be specified together",
        ));
    }
    Ok(Some(TlsFiles {
        cert: cert.clone().unwrap_or_default(),
        key: key.clone().unwrap_or_default(),
        trusted_ca: cacert.clone(),
        skip_server_verification,
        ..TlsFiles::default()
    }))
}

/// Name and password from `name[:password]` and a password flag; asks at the terminal for what is missing.
pub(crate) fn credentials(
    user: &str,
    password: &str,
    prompt: &str,
) -> Result<Option<(String, String)>, Failure> {
    if user.is_empty() {
        return Ok(None);
    }
    let (name, password) = match user.split_once(':') {
        _ if !password.is_empty() => (user, password.to_owned()),
        Some((name, password)) => (name, password.to_owned()),
        None => {
            let asked = password::ask(prompt);
            (user, asked.map_err(|e| Failure::new(Exit::Error, e))?)
        }
    };
    // As in etcdctl, a client certificate then identifies the user.
    let is_complete = !name.is_empty() && !password.is_empty();
    Ok(is_complete.then(|| (name.to_owned(), password)))
}

/// A client of this configuration.
pub(crate) fn connect(config: &Config) -> Result<Client, Failure> {
    Client::new(config).map_err(Failure::arguments)
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_empty_name_or_password_skips_the_login() {
        let login = |user| super::credentials(user, "", "").ok().unwrap();
        assert_eq!([login("root:"), login(":x")], [None, None]);
        assert_eq!(login("root:x"), Some(("root".into(), "x".into())));
    }
}
