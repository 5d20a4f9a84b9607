//! Certificates that a member makes for itself (`--auto-tls`, `--peer-auto-tls`).
//!
//! Names, key and content are those of etcd, so that either finds what the other left. They prove nothing: who
//! dials must not ask whose certificate it is ([`TlsFiles::skip_server_verification`]).
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P521_SHA512,
};

use super::error::TlsError;
use super::settings::TlsFiles;

const YEAR: Duration = Duration::from_hours(24 * 365);
/// Certificates end with the year 9999 at the latest.
const MAX_YEARS: u32 = 1000;
/// Permission bits of directories, certificates and keys.
#[cfg(unix)]
const DIR_MODE: u32 = 0o700;
const CERT_MODE: u32 = 0o644;
const KEY_MODE: u32 = 0o600;

/// Gives the certificate and key in `dir`, and makes them if one is missing: valid for `hosts` (names or addresses)
/// and for this many years from now.
pub fn self_signed(dir: &Path, hosts: &[String], years: u32) -> Result<TlsFiles, TlsError> {
    if years == 0 || years > MAX_YEARS {
        return Err(TlsError::Validity(years));
    }
    let dir = std::path::absolute(dir).map_err(|e| unwritable(dir, e))?;
    let (cert, key) = (dir.join("cert.pem"), dir.join("key.pem"));
    if !(cert.exists() && key.exists()) {
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        builder.mode(DIR_MODE);
        builder
            .recursive(true)
            .create(&dir)
            .map_err(|e| unwritable(&dir, e))?;
        let (certificate, private) = make(hosts, years).map_err(TlsError::Make)?;
        // The certificate last: with it the pair is complete.
        write(&key, &private, KEY_MODE)?;
        write(&cert, &certificate, CERT_MODE)?;
        tracing::warn!(
            cert_file = %cert.display(),
            key_file = %key.display(),
            years,
            "automatically generated certificates"
        );
    }
    Ok(TlsFiles {
        cert,
        key,
        skip_server_verification: true,
        ..TlsFiles::default()
    })
}

/// A certificate and its key, PEM.
fn make(hosts: &[String], years: u32) -> Result<(String, String), rcgen::Error> {
    let mut params = CertificateParams::new(hosts.to_vec())?;
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::OrganizationName, "etcd");
    let now = SystemTime::now();
    params.not_before = now.into();
    params.not_after = (now + YEAR * years).into();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
        KeyUsagePurpose::CrlSign,
    ];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate_for(&PKCS_ECDSA_P521_SHA512)?;
    let certificate = params.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Writes a file whole or not at all: half a key would keep the member from ever starting again.
fn write(path: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    let unfinished = path.with_extension("tmp");
    let write = || -> io::Result<()> {
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        options.mode(mode);
        // Elsewhere, the file inherits the directory's access control list.
        #[cfg(not(unix))]
        let _ = mode;
        let mut file = options
            .write(true)
            .create(true)
            .truncate(true)
            .open(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, path)
    };
    write().map_err(|e| unwritable(path, e))
}

fn unwritable(path: &Path, source: io::Error) -> TlsError {
    TlsError::Write {
        path: PathBuf::from(path),
        source,
    }
}

#[cfg(test)]
mod tests;
