//! What the process finds around it, gathered in one place so that parsing stays a pure function.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use super::error::ConfigError;

/// Stands for a value that is not UTF-8. No real variable can contain NUL.
const NOT_UTF8: &str = "\0";

/// Rejects a variable whose value was not UTF-8.
pub(crate) fn require_utf8(name: &str, value: &str) -> Result<(), ConfigError> {
    if value == NOT_UTF8 {
        return Err(ConfigError::Invalid(format!("{name} is not valid UTF-8")));
    }
    Ok(())
}

/// Environment variables and the host's own address.
#[derive(Clone, Default)]
pub struct Environment {
    /// Variables whose name is UTF-8. A value that is not is replaced with NUL.
    pub variables: Vec<(String, String)>,
    /// Address of the interface that the default route uses.
    pub default_host: Option<IpAddr>,
}

/// Omits the values, which may be credentials.
impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.variables.iter().map(|(name, _)| name).collect();
        f.debug_struct("Environment")
            .field("variables", &names)
            .field("default_host", &self.default_host)
            .finish()
    }
}

impl Environment {
    /// The environment of this process.
    pub fn of_process() -> Self {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| {
                let value = value.into_string().unwrap_or_else(|_| NOT_UTF8.to_owned());
                Some((name.into_string().ok()?, value))
            })
            .collect();
        Self {
            variables,
            default_host: default_host(),
        }
    }
}

/// The source address the kernel picks for a destination behind the default route.
///
/// Connecting a UDP socket sends nothing; the address is one reserved for documentation.
fn default_host() -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    if ip.is_unspecified() || ip.is_loopback() {
        None
    } else {
        Some(ip)
    }
}
