//! Where a server listens, as etcd's flag `--endpoints` writes it.
use std::fmt;
use std::str::FromStr;

use crate::error::Error;
use crate::rpc::in_process::InProcess;
use crate::secret::mask_credentials;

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
    /// [`TlsPolicy`] decides.
    Optional,
    Always,
}

/// Decides which endpoints use TLS. It is fixed by a client's configuration, and applies to all its connections.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct TlsPolicy {
    is_default: bool,
}

impl TlsPolicy {
    /// As in etcd's client, TLS settings or the first endpoint's scheme make TLS the default. That endpoint may be invalid.
    #[must_use]
    pub fn new(has_tls_settings: bool, endpoints: &[String]) -> Self {
        let requires_tls = |text: &String| matches!(&*split_scheme(text).0, "https" | "unixs");
        Self {
            is_default: has_tls_settings || endpoints.first().is_some_and(requires_tls),
        }
    }

    /// Whether `unix` endpoints and those without a scheme use TLS.
    #[must_use]
    pub const fn is_default(self) -> bool {
        self.is_default
    }

    /// Whether connections to `endpoint` use TLS.
    #[must_use]
    pub const fn is_secure(self, endpoint: &Endpoint) -> bool {
        match endpoint.security {
            Security::Never => false,
            Security::Optional => self.is_default,
            Security::Always => true,
        }
    }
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
            endpoint: mask_credentials(text),
            reason,
        };
        if text == InProcess::ENDPOINT {
            return Ok(Self {
                text: text.to_owned(),
                security: Security::Never,
                place: Place::InProcess,
            });
        }
        let (scheme, rest) = split_scheme(text);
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

/// Masks the credentials in a flag's comma-separated endpoints, so that no message can show them. Clients ignore them.
///
/// # Errors
/// The list has credentials and an invalid endpoint, which may be the part of a password before a comma.
#[doc(hidden)]
pub fn mask_endpoints(texts: &[String]) -> Result<Vec<String>, Error> {
    let list = texts.join(",");
    let masked_list = mask_credentials(&list);
    if masked_list == list {
        return Ok(texts.to_vec());
    }
    let mask = |text: &String| {
        let masked = mask_credentials(text);
        let place = |text: &str| text.parse::<Endpoint>().map(|endpoint| endpoint.place);
        let reason = match (place(text), place(&masked)) {
            (Ok(given), Ok(same)) if given == same => return Ok(masked),
            (_, Err(Error::Endpoint { reason, .. })) => reason,
            _ => "special characters in the user name or password must be percent-encoded",
        };
        let endpoint = masked_list.clone();
        Err(Error::Endpoint { endpoint, reason })
    };
    texts.iter().map(mask).collect()
}

/// The scheme in lower case, which is empty if there is none, and the text after it.
fn split_scheme(text: &str) -> (String, &str) {
    let socket = text
        .split_once(':')
        .filter(|(scheme, _)| matches!(*scheme, "unix" | "unixs"));
    let (scheme, rest) = text.split_once("://").or(socket).unwrap_or(("", text));
    (scheme.to_ascii_lowercase(), rest)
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
