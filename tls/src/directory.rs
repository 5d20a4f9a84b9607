//! The layout of a certificate directory, which `varveutl certs` writes and `--certs-dir` reads.
//!
//! It has the CA bundle `ca.crt`, and the files `NAME.crt` and `NAME.key` for each member and client.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::error::TlsError;
use super::files::read_certificates;
use super::x509::certificate::Certificate;
use super::x509::chain::{self, Usage};
pub use super::x509::names::MEMBER_HOST;

/// The path of the CA bundle.
pub fn ca(dir: &Path) -> PathBuf {
    dir.join("ca.crt")
}

/// The path of the file that names the client to use if there are several.
#[doc(hidden)]
pub fn default_client(dir: &Path) -> PathBuf {
    dir.join("default-client")
}

/// Whether to ignore a file, such as the `._NAME` that macOS adds to an archive.
#[doc(hidden)]
pub fn is_hidden(name: &str) -> bool {
    name.starts_with('.')
}

/// Whether the first certificate in a file is valid for [`MEMBER_HOST`].
pub fn is_member(cert: &Path) -> Result<bool, TlsError> {
    let names = read_certificates(cert)?.remove(0).extensions.names;
    Ok(names.verify_host(MEMBER_HOST).is_ok())
}

/// The earliest expiry in a certificate or CA file, or `None` if the file cannot be loaded.
pub fn expiry(path: &Path) -> Option<SystemTime> {
    let certificates = read_certificates(path).ok()?;
    // A renewed CA supersedes its older copies in the same bundle.
    let mut latest = BTreeMap::new();
    for certificate in &certificates {
        let identity = (certificate.subject(), certificate.public_key_der());
        let time = latest.entry(identity).or_insert(SystemTime::UNIX_EPOCH);
        *time = certificate.not_after().max(*time);
    }
    latest.into_values().min()
}

/// A member's or a client's certificate and key.
#[derive(Debug)]
pub struct Credentials {
    /// The file name without its extension.
    pub name: String,
    pub cert: PathBuf,
    pub key: PathBuf,
    leaf: Certificate,
}

impl Credentials {
    /// Returns `None` if there is no certificate of this name.
    pub fn named(dir: &Path, name: &str) -> Result<Option<Self>, TlsError> {
        let cert = dir.join(format!("{name}.crt"));
        if matches!(cert.try_exists(), Ok(false)) {
            return Ok(None);
        }
        Ok(Some(Self {
            name: name.to_owned(),
            key: dir.join(format!("{name}.key")),
            leaf: read_certificates(&cert)?.remove(0),
            cert,
        }))
    }

    /// Returns all certificates that have a key and are not a CA, sorted by name.
    pub fn list(dir: &Path) -> Result<Vec<Self>, TlsError> {
        let failed = |source| TlsError::Read {
            path: dir.to_owned(),
            source,
        };
        let mut found = Vec::new();
        for entry in dir.read_dir().map_err(failed)? {
            let file = entry.map_err(failed)?.file_name();
            if let Some(name) = file.to_str().and_then(|file| file.strip_suffix(".key"))
                && !is_hidden(name)
            {
                found.extend(Self::named(dir, name)?.filter(|one| !one.leaf.extensions.is_ca));
            }
        }
        found.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(found)
    }

    /// The user name that this certificate has on a client port.
    pub fn user(&self) -> Option<&str> {
        self.leaf.common_name()
    }

    /// Whether the certificate names any host, which a client's does not.
    pub fn has_hosts(&self) -> bool {
        self.leaf.extensions.names.has_hosts()
    }

    /// Checks that the certificate is valid for a DNS name or IP address.
    pub fn verify_host(&self, host: &str) -> Result<(), String> {
        let names = &self.leaf.extensions.names;
        names.verify_host(host).map_err(|error| error.to_string())
    }
}

/// Verifies a leaf and its issuers, in DER, for each use of a member's or client's certificate. The last one is trusted.
pub fn verify_path(path: &[&[u8]]) -> Result<(), String> {
    let parsed: Result<Vec<_>, _> = path.iter().map(|der| Certificate::parse(der)).collect();
    let parsed = parsed.map_err(|error| error.to_string())?;
    let [leaf, intermediates @ .., root] = &parsed[..] else {
        return Err("the certificate has no issuer".to_owned());
    };
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let as_server = leaf.extensions.names.has_hosts().then_some(Usage::Server);
    for usage in as_server.into_iter().chain([Usage::Client]) {
        chain::verify(leaf, intermediates, std::slice::from_ref(root), usage, now)
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}
