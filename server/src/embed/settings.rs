//! Turns an embedded member's settings into its configuration.
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use tempfile::TempDir;
use varve_machine::StartError;
use varve_state::database::CustomEngine;

use super::unmapped::unmapped;
use crate::config::{Config, EngineKind, Environment, Parsed, Run, Url};
use crate::start::Storage;

pub(super) const LISTEN_CLIENT: &str = "listen-client-urls";
pub(super) const LISTEN_PEER: &str = "listen-peer-urls";
const ADVERTISE_CLIENT: &str = "advertise-client-urls";
const ADVERTISE_PEER: &str = "initial-advertise-peer-urls";
pub(super) const ADVERTISE_HOST: &str = "advertise-host";
pub(super) const CERTS_DIR: &str = "certs-dir";
const ANY_LOOPBACK_PORT: &str = "127.0.0.1:0";

/// Where a member stores its data.
#[derive(Clone, Debug, Default)]
pub(super) enum Directory {
    #[default]
    Unset,
    Path(PathBuf),
    /// A temporary directory that is yet to be created.
    NewTemporary,
    /// Deleted with the last clone.
    Temporary(Arc<TempDir>),
}

#[derive(Clone, Default)]
pub(super) struct Settings {
    /// By name, without the dashes.
    pub(super) flags: BTreeMap<String, String>,
    pub(super) directory: Directory,
    pub(super) custom_engine: Option<CustomEngine>,
    pub(super) memory_map: bool,
}

fn invalid(message: impl Into<String>) -> StartError {
    StartError::Other(message.into())
}

pub(super) fn join(urls: &[Url]) -> String {
    urls.iter()
        .map(Url::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

/// Omits the flags' values, which may be credentials.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("flags", &self.flags.keys())
            .field("directory", &self.directory)
            .field("custom_engine", &self.custom_engine)
            .field("memory_map", &self.memory_map)
            .finish()
    }
}

impl Settings {
    pub(super) fn set(&mut self, flag: &str, value: impl Into<String>) {
        self.flags.insert(flag.to_owned(), value.into());
    }

    fn is_set(&self, flag: &str) -> bool {
        self.flags.get(flag).is_some_and(|value| !value.is_empty())
    }

    pub(super) fn create_temporary_dir(&mut self) -> Result<(), StartError> {
        if matches!(self.directory, Directory::NewTemporary) {
            let dir = TempDir::with_prefix("varve-").map_err(|source| StartError::DataDir {
                path: std::env::temp_dir(),
                source,
            })?;
            self.directory = Directory::Temporary(Arc::new(dir));
        }
        Ok(())
    }

    pub(super) fn storage(&self) -> Storage {
        let fs = Storage::default().fs;
        Storage {
            fs: if self.memory_map { fs } else { unmapped(fs) },
            custom_engine: self.custom_engine.clone(),
        }
    }

    /// Parses the flags. Environment variables have no effect.
    pub(super) fn config(&self) -> Result<Run, StartError> {
        self.reject_process_flags()?;
        // The parser would take these for unset, and the member would create a cluster or serve plaintext.
        for flag in ["join", CERTS_DIR] {
            if self
                .flags
                .get(flag)
                .is_some_and(|value| value.trim().is_empty())
            {
                return Err(invalid(format!("invalid flags: --{flag} is empty")));
            }
        }
        let mut flags = self.flags.clone();
        let data_dir = match &self.directory {
            Directory::Path(path) if !path.as_os_str().is_empty() => Some(path.clone()),
            Directory::Temporary(dir) => Some(dir.path().join("data")),
            _ => None,
        };
        if let Some(path) = &data_dir {
            // The parser must not look at the default directory. The exact path, which need not be UTF-8, is set below.
            flags.insert("data-dir".to_owned(), path.display().to_string());
        }
        let scheme = if self.is_set(CERTS_DIR) {
            "https"
        } else {
            "http"
        };
        let sides = [
            (LISTEN_CLIENT, ADVERTISE_CLIENT),
            (LISTEN_PEER, ADVERTISE_PEER),
        ];
        // An advertised host provides the default URLs.
        for (listen, advertise) in sides.into_iter().filter(|_| !self.is_set(ADVERTISE_HOST)) {
            let urls = flags
                .entry(listen.to_owned())
                .or_insert_with(|| format!("{scheme}://{ANY_LOOPBACK_PORT}"))
                .clone();
            // The parser would substitute etcd's fixed default ports.
            if urls.trim().is_empty() {
                return Err(invalid(format!("invalid flags: --{listen} is empty")));
            }
            flags.entry(advertise.to_owned()).or_insert(urls);
        }
        let args: Vec<_> = flags
            .iter()
            .map(|(name, value)| format!("--{name}={value}"))
            .collect();
        let parsed = Config::parse(&args, &Environment::default())
            .map_err(|error| invalid(format!("invalid flags: {error}")))?;
        let Parsed::Run(mut run) = parsed else {
            return Err(invalid(
                "invalid flags: --help and --version do not start a member",
            ));
        };
        let config = &mut run.config;
        config.is_temporary = matches!(self.directory, Directory::Temporary(_));
        config.data_dir = data_dir
            .ok_or_else(|| invalid("no data directory is set: call data_dir() or temporary()"))?;
        if self.custom_engine.is_some() && config.engine.replace(EngineKind::Custom).is_some() {
            return Err(invalid(
                "invalid flags: --backend conflicts with custom_engine()",
            ));
        }
        if config.enable_pprof {
            return Err(invalid(
                "invalid flags: --enable-pprof would install a signal handler in the embedding program",
            ));
        }
        if config.memory_mlock && !self.memory_map {
            return Err(invalid(
                "invalid flags: --memory-mlock requires memory_map(true)",
            ));
        }
        Ok(*run)
    }

    /// Rejects the flags that configure a process, which would have no effect.
    fn reject_process_flags(&self) -> Result<(), StartError> {
        for flag in self.flags.keys() {
            let advice = match flag.as_str() {
                "config-file" => "pass the settings as flags",
                "proxy" => "use the varve-proxy crate",
                name if name.starts_with("log-") || name == "enable-log-rotation" => {
                    "install a tracing subscriber to receive its logs"
                }
                _ => continue,
            };
            return Err(invalid(format!(
                "invalid flags: an embedded member does not support --{flag}; {advice}"
            )));
        }
        Ok(())
    }

    /// Replaces port 0 with the ports in `bound`, so that a restart uses the same ones.
    pub(super) fn pin_ports(&mut self, bound: &Config) {
        for (listen, urls, advertise, advertised) in [
            (
                LISTEN_CLIENT,
                &bound.listen_client_urls,
                ADVERTISE_CLIENT,
                &bound.advertise_client_urls,
            ),
            (
                LISTEN_PEER,
                &bound.listen_peer_urls,
                ADVERTISE_PEER,
                &bound.initial_advertise_peer_urls,
            ),
        ] {
            self.set(listen, join(urls));
            if self.flags.contains_key(advertise) || self.is_set(ADVERTISE_HOST) {
                let port = urls.first().map_or(0, Url::port);
                let resolve = |url: &Url| {
                    if url.port() == 0 {
                        url.with_port(port)
                    } else {
                        url.clone()
                    }
                };
                self.set(
                    advertise,
                    join(&advertised.iter().map(resolve).collect::<Vec<_>>()),
                );
            }
        }
        for (flag, urls) in [
            ("listen-client-http-urls", &bound.listen_client_http_urls),
            ("listen-metrics-urls", &bound.listen_metrics_urls),
        ] {
            if !urls.is_empty() {
                self.set(flag, join(urls));
            }
        }
    }
}
