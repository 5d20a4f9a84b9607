//! The flags that every command has, and what they make of the client.
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use varve_client::tls::TlsFiles;
use varve_client::{Client, Config, Endpoint};

use crate::ctl::failure::{Exit, Failure};
use crate::ctl::password;
use crate::flags::values;

/// Longest request where `--max-request-bytes` does not say; etcd's client has the same.
const MAX_REQUEST_BYTES: usize = 2 << 20;

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Servers, comma separated: HOST:PORT, http(s)://HOST:PORT, unix://PATH.
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:2379"
    )]
    pub(crate) endpoints: Vec<String>,
    /// Form of the output: simple, fields, json, protobuf, table.
    #[arg(
        short = 'w',
        long,
        global = true,
        value_name = "FORM",
        default_value = "simple"
    )]
    pub(crate) write_out: String,
    /// Print keys and values as \xNN, and ids in hexadecimal digits.
    #[arg(long, global = true)]
    pub(crate) hex: bool,
    /// Log what the client does, and the effective ETCDCTL_ variables.
    #[arg(long, global = true)]
    pub(crate) debug: bool,
    /// How long a connection may take to be made.
    #[arg(long, global = true, default_value = "2s", value_parser = values::duration)]
    pub(crate) dial_timeout: Duration,
    /// How long a short command may take.
    #[arg(long, global = true, default_value = "5s", value_parser = values::duration)]
    pub(crate) command_timeout: Duration,
    /// Idle time until a connection is probed.
    #[arg(long, global = true, default_value = "2s", value_parser = values::duration)]
    pub(crate) keepalive_time: Duration,
    /// How long the answer to a probe may take.
    #[arg(long, global = true, default_value = "6s", value_parser = values::duration)]
    pub(crate) keepalive_timeout: Duration,
    /// Longest request; 0: 2 MiB.
    #[arg(long, global = true, value_name = "BYTES", default_value_t = 0)]
    pub(crate) max_request_bytes: i64,
    /// Longest answer; 0: 2 GiB.
    #[arg(long, global = true, value_name = "BYTES", default_value_t = 0)]
    pub(crate) max_recv_bytes: i64,
    /// Speak without TLS where neither certificates nor an endpoint ask for it.
    #[arg(long, global = true, default_value = "true")]
    pub(crate) insecure_transport: bool,
    /// Accept any certificate of a server: for tests.
    #[arg(long, global = true)]
    pub(crate) insecure_skip_tls_verify: bool,
    /// Certificate that this client shows, PEM.
    #[arg(long, global = true, value_name = "FILE", value_parser = values::path())]
    pub(crate) cert: Option<PathBuf>,
    /// Key of that certificate, PEM.
    #[arg(long, global = true, value_name = "FILE", value_parser = values::path())]
    pub(crate) key: Option<PathBuf>,
    /// Authorities that vouch for servers, PEM; the system's without it.
    #[arg(long, global = true, value_name = "FILE", value_parser = values::path())]
    pub(crate) cacert: Option<PathBuf>,
    /// NAME[:PASSWORD]; asks for a password that is missing.
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub(crate) user: String,
    /// Password of --user, which then is a name alone.
    #[arg(long, global = true, default_value = "", hide_default_value = true)]
    pub(crate) password: String,
    /// JWT to authenticate with, instead of --user and --password.
    #[arg(
        long,
        global = true,
        value_name = "TOKEN",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) auth_jwt_token: String,
    /// Domain whose SRV records name the servers, instead of --endpoints.
    #[arg(
        short = 'd',
        long,
        global = true,
        value_name = "DOMAIN",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) discovery_srv: String,
    /// What the name of the service ends with in those records.
    #[arg(
        long,
        global = true,
        value_name = "SUFFIX",
        default_value = "",
        hide_default_value = true
    )]
    pub(crate) discovery_srv_name: String,
    /// Take servers without TLS from those records, too.
    #[arg(long, global = true, default_value = "true")]
    pub(crate) insecure_discovery: bool,
    /// The etcdctl whose words and columns are printed.
    #[arg(long, global = true, value_enum, default_value_t = Release::V36)]
    pub(crate) compat_version: Release,
}

/// Releases of etcdctl that print differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Release {
    /// As etcdctl 3.5.
    #[value(name = "3.5")]
    V35,
    /// As etcdctl 3.6.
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
        Ok(Config {
            tls: self.tls()?,
            user: if self.auth_jwt_token.is_empty() {
                credentials(&self.user, &self.password, "Password: ")?
            } else {
                None
            },
            dial_timeout: self.dial_timeout,
            wait_for_ready: true,
            keepalive_time: Some(self.keepalive_time),
            keepalive_timeout: self.keepalive_timeout,
            max_send_bytes: or(self.max_request_bytes, MAX_REQUEST_BYTES),
            max_receive_bytes: or(self.max_recv_bytes, i32::MAX as usize),
            ..Config::new(endpoints)
        })
    }

    /// Removes whitespace around endpoints, and empty items such as a trailing comma leaves.
    pub(crate) fn trim_endpoints(&mut self) {
        let trimmed = self.endpoints.iter().map(|text| text.trim().to_owned());
        self.endpoints = trimmed.filter(|text| !text.is_empty()).collect();
    }

    /// Replaces the endpoints by those that `--discovery-srv` finds, if it is given.
    pub(crate) async fn discover(&mut self) -> Result<(), Failure> {
        if self.discovery_srv.is_empty() {
            return Ok(());
        }
        let found = varve_server::client_urls(&self.discovery_srv, &self.discovery_srv_name).await;
        let mut found = found.map_err(|error| Failure::new(Exit::Error, error))?;
        if !self.insecure_discovery {
            found.retain(|url| url.starts_with("https://"));
        }
        if !found.is_empty() {
            self.endpoints = found;
        }
        Ok(())
    }

    pub(crate) fn tls(&self) -> Result<Option<TlsFiles>, Failure> {
        let files = tls_files(
            [&self.cert, &self.key, &self.cacert],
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
            "--cert and --key belong together, one is missing",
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
    Ok(Some((name.to_owned(), password)))
}

/// A client of this configuration.
pub(crate) fn connect(config: &Config) -> Result<Client, Failure> {
    Client::new(config).map_err(Failure::arguments)
}
