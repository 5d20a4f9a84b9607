//! Where a server listens, as etcd's flag `--endpoints` writes it.
use std::fmt;
use std::str::FromStr;

use crate::error::Error;
use crate::rpc::in_process::InProcess;

/// Port of URLs that name none.
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// One address of a server: `host:port`, or a URL with the scheme `http`, `https`, `unix` or `unixs`. The server in this
/// process is `in-process://` ([`InProcess`]).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint {
    text: String,
    pub(crate) security: Security,
    pub(crate) place: Place,
}

/// Whether TLS is spoken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Security {
    Never,
    /// If the client has TLS settings, or its first endpoint requires TLS.
    Optional,
    Always,
}

/// What is dialled.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Place {
    Tcp {
        host: String,
        port: u16,
    },
    Unix(String),
    /// The server that the client was given.
    InProcess,
}

impl Endpoint {
    /// `host:port` as a URL has it, or the path of a socket.
    pub fn address(&self) -> String {
        match &self.place {
            Place::Tcp { host, port } if host.contains(':') => format!("[{host}]:{port}"),
            Place::Tcp { host, port } => format!("{host}:{port}"),
            Place::Unix(path) => path.clone(),
            Place::InProcess => self.text.clone(),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Endpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let wrong = |reason| Error::Endpoint {
            endpoint: text.to_owned(),
            reason,
        };
        if text == InProcess::ENDPOINT {
            return Ok(Self {
                text: text.to_owned(),
                security: Security::Never,
                place: Place::InProcess,
            });
        }
        let socket = text
            .split_once(':')
            .filter(|(scheme, _)| matches!(*scheme, "unix" | "unixs"));
        let (scheme, rest) = text.split_once("://").or(socket).unwrap_or(("", text));
        let scheme = scheme.to_ascii_lowercase();
        let (security, port) = match scheme.as_str() {
            "" => (Security::Optional, None),
            "http" => (Security::Never, Some(HTTP_PORT)),
            "https" => (Security::Always, Some(HTTPS_PORT)),
            "unix" => (Security::Optional, None),
            "unixs" => (Security::Always, None),
            _ => return Err(wrong("scheme must be http, https, unix or unixs")),
        };
        let place = if scheme.starts_with("unix") {
            if rest.is_empty() {
                return Err(wrong("missing socket path"));
            }
            Place::Unix(rest.to_owned())
        } else {
            let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
            // etcd's client ignores user information in a URL.
            let authority = authority.rsplit('@').next().unwrap_or_default();
            let (host, port) = split(authority, port).map_err(wrong)?;
            // A URL escapes the percent sign before an IPv6 zone (RFC 6874).
            let host = if scheme.is_empty() {
                host
            } else {
                host.replacen("%25", "%", 1)
            };
            Place::Tcp { host, port }
        };
        Ok(Self {
            text: text.to_owned(),
            security,
            place,
        })
    }
}

/// Splits `host:port`; IPv6 addresses stand in brackets.
fn split(authority: &str, default: Option<u16>) -> Result<(String, u16), &'static str> {
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => {
            let (host, port) = rest.split_once(']').ok_or("missing ']' in address")?;
            (host, port.strip_prefix(':'))
        }
        None => match authority.rsplit_once(':') {
            Some((host, _)) if host.contains(':') => {
                return Err("IPv6 addresses must be enclosed in brackets");
            }
            Some(("", port)) => ("localhost", Some(port)),
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        },
    };
    if host.is_empty() {
        return Err("the host is missing");
    }
    let port = match port {
        Some(port) => port
            .parse()
            .map_err(|_| "port must be a number from 0 to 65535")?,
        None => default.ok_or("the port is missing")?,
    };
    Ok((host.to_owned(), port))
}

#[cfg(test)]
mod tests;
