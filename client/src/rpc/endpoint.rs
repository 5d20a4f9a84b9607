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
    has_tls_settings: bool,
    is_first_secure: bool,
}

impl TlsPolicy {
    /// The first of `endpoints` may be invalid.
    #[must_use]
    pub fn new(has_tls_settings: bool, endpoints: &[String]) -> Self {
        let requires_tls = |text: &String| matches!(&*split_scheme(text).0, "https" | "unixs");
        Self {
            has_tls_settings,
            is_first_secure: endpoints.first().is_some_and(requires_tls),
        }
    }

    /// Whether connections to `endpoint` use TLS. The first endpoint's scheme does not apply to a socket, which is local.
    #[must_use]
    pub const fn is_secure(self, endpoint: &Endpoint) -> bool {
        match (endpoint.security, &endpoint.place) {
            (Security::Never, _) => false,
            (Security::Optional, Place::Unix(_)) => self.has_tls_settings,
            (Security::Optional, _) => self.has_tls_settings || self.is_first_secure,
            (Security::Always, _) => true,
        }
    }

    /// The endpoint's address, with the scheme that this policy chooses.
    #[must_use]
    pub fn url(self, endpoint: &Endpoint) -> String {
        let scheme = match endpoint.place {
            Place::Tcp { .. } => "http",
            Place::Unix(_) => "unix",
            Place::InProcess => return endpoint.address(),
        };
        let secure = if self.is_secure(endpoint) { "s" } else { "" };
        format!("{scheme}{secure}://{}", endpoint.address())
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
            // etcd's client ignores user information in a URL.
            let authority = authority(rest).rsplit('@').next().unwrap_or_default();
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
/// A valid endpoint keeps its meaning, and an invalid one stays invalid.
#[doc(hidden)]
#[must_use]
pub fn mask_endpoints(texts: &[String]) -> Vec<String> {
    let mask = |(index, text): (usize, &String)| {
        let scheme = text.split_once("://").map(|(scheme, _)| scheme);
        let scheme = scheme.filter(|scheme| scheme.chars().all(char::is_alphabetic));
        let (start, rest) = text.split_at(scheme.map_or(0, |scheme| scheme.len() + "://".len()));
        // A comma in a password splits it over several items.
        let is_in_password = texts[..=index].iter().any(|text| text.contains(':'))
            && texts[index + 1..].iter().any(|text| text.contains('@'));
        let length = match text.parse::<Endpoint>().map(|endpoint| endpoint.place) {
            Ok(Place::Tcp { .. }) => authority(rest).rfind('@'),
            Ok(_) => None,
            Err(_) if is_in_password => Some(rest.len()),
            Err(_) => rest.rfind('@'),
        };
        let (secret, end) = rest.split_at(length.unwrap_or(0));
        format!("{start}{}{end}", mask_words(secret))
    };
    texts.iter().enumerate().map(mask).collect()
}

/// Keeps the delimiters of a URL, which decide how it is parsed, and masks the text between them.
fn mask_words(text: &str) -> String {
    const MASK: &str = "xxxxx";
    let mut masked = String::new();
    for character in text.chars() {
        if ":/?#[]@".contains(character) {
            masked.push(character);
        } else if !masked.ends_with(MASK) {
            masked.push_str(MASK);
        }
    }
    masked
}

/// The user information, host and port in the text after a scheme.
fn authority(rest: &str) -> &str {
    rest.split(['/', '?', '#']).next().unwrap_or_default()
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
