//! Listen and advertise URLs, with the rules etcd puts on them.
//!
//! A URL keeps the text of its authority: peer URLs are hashed into member ids, so they are never
//! rewritten. Lists are sorted, as etcd sorts them.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use super::values::parse_digits;

/// How a URL is spoken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Scheme {
    /// Plain text over TCP.
    Http,
    /// TLS over TCP.
    Https,
    /// Plain text over a unix socket.
    Unix,
    /// TLS over a unix socket.
    Unixs,
}

impl Scheme {
    /// The text before `://`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Unix => "unix",
            Self::Unixs => "unixs",
        }
    }
}

/// One URL of a member: scheme, host and port, without a path.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Url {
    scheme: Scheme,
    /// `://`, or `:` in the short form `unix:/path`.
    separator: &'static str,
    authority: String,
    host: String,
    port: u16,
}

impl Url {
    /// Reads one URL.
    ///
    /// # Errors
    /// The text etcd's `types.NewURLs` would give.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let is_short =
            !text.contains("://") && matches!(text.split_once(":/"), Some(("unix" | "unixs", _)));
        let separator = if is_short { ":" } else { "://" };
        let (scheme, rest) = text.split_once(separator).unwrap_or(("", text));
        // Go writes schemes in lower case.
        let scheme = match scheme.to_ascii_lowercase().as_str() {
            "http" => Scheme::Http,
            "https" => Scheme::Https,
            "unix" => Scheme::Unix,
            "unixs" => Scheme::Unixs,
            _ => {
                return Err(format!(
                    "URL scheme must be http, https, unix, or unixs: {text}"
                ));
            }
        };
        if matches!(scheme, Scheme::Unix | Scheme::Unixs) {
            let authority = rest.to_owned();
            return Ok(Self {
                scheme,
                separator,
                host: authority.clone(),
                authority,
                port: 0,
            });
        }
        let (authority, path) = match rest.find(['/', '?', '#']) {
            Some(at) => rest.split_at(at),
            None => (rest, ""),
        };
        if !path.is_empty() {
            return Err(format!("URL must not contain a path: {text}"));
        }
        let form = || format!("URL address does not have the form \"host:port\": {text}");
        // A user's name is kept and means nothing.
        let address = authority
            .rsplit_once('@')
            .map_or(authority, |(_, address)| address);
        let (host, port) = split_host_port(address).ok_or_else(form)?;
        if let Some(odd) = host.bytes().find(|byte| !may_be_in_host(*byte)) {
            let odd = odd.escape_ascii();
            return Err(format!("invalid character \"{odd}\" in host name: {text}"));
        }
        let port = parse_digits(port, 10).ok_or_else(form)?;
        Ok(Self {
            scheme,
            separator,
            authority: authority.to_owned(),
            host: host.to_owned(),
            port,
        })
    }

    /// Reads a comma-separated list and sorts it, each URL once; an empty text is an empty list.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }
        let mut urls = text
            .split(',')
            .map(Self::parse)
            .collect::<Result<Vec<_>, _>>()?;
        urls.sort();
        urls.dedup();
        Ok(urls)
    }

    /// The scheme.
    pub const fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// The host as given, without the brackets of an IPv6 address.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The TCP port (0 for unix sockets).
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Whether TLS is spoken there.
    pub const fn is_secure(&self) -> bool {
        matches!(self.scheme, Scheme::Https | Scheme::Unixs)
    }

    /// Where it leads, whatever is spoken there: `host:port`, or the name of a unix socket.
    pub fn address(&self) -> &str {
        &self.authority
    }

    /// The same URL at another address, as the default advertise URL gets the host's.
    #[must_use]
    pub fn with_address(&self, host: IpAddr, port: u16) -> Self {
        Self {
            scheme: self.scheme,
            separator: self.separator,
            authority: SocketAddr::from((host, port)).to_string(),
            host: host.to_string(),
            port,
        }
    }

    /// The same URL with another TCP port. A Unix socket's URL is returned unchanged.
    #[must_use]
    pub fn with_port(&self, port: u16) -> Self {
        match self.authority.rsplit_once(':') {
            Some((host, _)) if !self.is_unix() => Self {
                authority: format!("{host}:{port}"),
                port,
                ..self.clone()
            },
            _ => self.clone(),
        }
    }

    /// Whether it names a Unix socket.
    pub const fn is_unix(&self) -> bool {
        matches!(self.scheme, Scheme::Unix | Scheme::Unixs)
    }

    /// A URL to listen on must name an address of this machine, never a name to be resolved.
    pub fn check_bind(&self) -> Result<(), String> {
        let unix = matches!(self.scheme, Scheme::Unix | Scheme::Unixs);
        if unix || self.host == "localhost" || self.host.parse::<IpAddr>().is_ok() {
            return Ok(());
        }
        // Go's net.Listen takes an empty host for "every address"; etcd's check does not.
        Err(format!("expected IP in URL for binding ({self})"))
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{}{}",
            self.scheme.as_str(),
            self.separator,
            self.authority
        )
    }
}

/// By text, which is the order etcd sorts a list of URLs in.
impl Ord for Url {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.to_string().cmp(&other.to_string())
    }
}

impl PartialOrd for Url {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// What Go's URLs take in a host, without brackets and colons in the wrong places.
fn may_be_in_host(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"-_.~!$&'()*+,;=:[]<>\"%".contains(&byte)
}

/// Splits `host:port` or `[v6]:port`.
pub fn split_host_port(authority: &str) -> Option<(&str, &str)> {
    if let Some(rest) = authority.strip_prefix('[') {
        let (host, tail) = rest.split_once(']')?;
        return Some((host, tail.strip_prefix(':')?));
    }
    let (host, port) = authority.rsplit_once(':')?;
    if host.contains(':') {
        None
    } else {
        Some((host, port))
    }
}

#[cfg(test)]
mod tests;
