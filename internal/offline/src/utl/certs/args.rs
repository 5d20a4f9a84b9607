//! The flags of `varveutl certs`.
use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};

const MAX_DAYS: i64 = 36_500;
/// RFC 5280's upper bound for a common name.
const MAX_NAME_LENGTH: usize = 64;

#[derive(Debug, Subcommand)]
pub enum CertsCommand {
    /// Issue member and client certificates, and create a CA if the directory has none
    Create(Create),
    /// Extend certificates under the same CA, keeping their keys, serial numbers, names and extensions
    Renew(Renew),
    /// List certificates with their expiry times and hosts
    List {
        /// Certificate directory
        dir: PathBuf,
    },
}

#[derive(Args, Debug)]
pub struct Create {
    /// Certificate directory; existing files are never overwritten
    pub(super) dir: PathBuf,
    /// Member name, and the DNS names and IP addresses in its client and peer URLs. Can be repeated
    #[arg(long, value_name = "NAME=HOST,...", value_parser = member)]
    pub(super) member: Vec<Subject>,
    /// User name of a client, which becomes its common name (CN). Can be repeated
    #[arg(long, value_name = "NAME", value_parser = client)]
    pub(super) client: Vec<Subject>,
    /// Name of a client that logs in with a password. Its certificate has no common name, as the JSON gateway and
    /// grpc-proxy require with authentication enabled. Can be repeated
    #[arg(long, value_name = "NAME", value_parser = password_client)]
    pub(super) password_client: Vec<Subject>,
    #[command(flatten)]
    pub(super) validity: Validity,
}

#[derive(Args, Debug)]
pub struct Renew {
    /// Certificate directory, which must contain ca.crt and ca.key
    pub(super) dir: PathBuf,
    /// Certificates to renew, without .crt; the name ca renews the CA [default: all except CAs]
    #[arg(value_name = "NAME", value_parser = name)]
    pub(super) names: Vec<String>,
    /// Validity period of member and client certificates, limited by the CA's expiry [default: each one's current period]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=MAX_DAYS))]
    pub(super) days: Option<u32>,
    /// Validity period of the CA [default: its current period]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=MAX_DAYS))]
    pub(super) ca_days: Option<u32>,
}

#[derive(Args, Debug)]
pub(super) struct Validity {
    /// Validity period of member and client certificates, limited by the CA's expiry
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = value_parser!(u32).range(1..=MAX_DAYS))]
    pub(super) days: u32,
    /// Validity period of a new CA [default: 3650]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=MAX_DAYS))]
    pub(super) ca_days: Option<u32>,
}

/// A member, or a client if `hosts` is empty.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) hosts: Vec<String>,
    pub(super) has_common_name: bool,
}

/// A name is both a common name and a file name.
fn name(text: &str) -> Result<String, String> {
    let is_valid = text.starts_with(char::is_alphanumeric)
        && text.chars().count() <= MAX_NAME_LENGTH
        && text
            .chars()
            .all(|c| c.is_alphanumeric() || "-_.:@".contains(c));
    if !is_valid {
        return Err(format!(
            "a name starts with a letter or digit, and has at most {MAX_NAME_LENGTH} letters, digits and -_.:@"
        ));
    }
    Ok(text.to_owned())
}

fn client(text: &str) -> Result<Subject, String> {
    if text.eq_ignore_ascii_case(super::CA) {
        return Err("this name is reserved for the CA".to_owned());
    }
    Ok(Subject {
        name: name(text)?,
        hosts: Vec::new(),
        has_common_name: true,
    })
}

fn password_client(text: &str) -> Result<Subject, String> {
    Ok(Subject {
        has_common_name: false,
        ..client(text)?
    })
}

fn member(text: &str) -> Result<Subject, String> {
    let (name, hosts) = text
        .split_once('=')
        .ok_or("expected NAME=HOST,..., such as a=10.0.0.1,a.example.com")?;
    if name == "root" {
        return Err("a member with this name would be the root user".to_owned());
    }
    let hosts = hosts.split(',').map(host).collect::<Result<_, _>>()?;
    Ok(Subject {
        hosts,
        ..client(name)?
    })
}

fn host(text: &str) -> Result<String, String> {
    let unbracketed = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    if let Ok(ip) = unbracketed.unwrap_or(text).parse::<IpAddr>() {
        if ip.is_unspecified() {
            return Err(format!(
                "{ip} is a listen address; use the advertised address"
            ));
        }
        return Ok(ip.to_string());
    }
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && label
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    let name = text.strip_suffix('.').unwrap_or(text);
    let domain = name.strip_prefix("*.").unwrap_or(name);
    let is_numeric = domain.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    if name.len() > 253 || is_numeric || !domain.split('.').all(is_label) {
        return Err(format!(
            "{text:?} is not an IP address or ASCII DNS name; omit any scheme and port"
        ));
    }
    Ok(name.to_owned())
}
