//! Trusted CAs: a bundle that reloads when its file changes, or the system's roots.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::{env, fs};

use rustls::DistinguishedName;

use super::error::TlsError;
use super::files;
use super::pem::{self, PemBlock};
use super::x509::certificate::Certificate;

/// The first readable file is used, unless `SSL_CERT_FILE` names another.
const SYSTEM_FILES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// Every file in these is used as well, unless `SSL_CERT_DIR` names other directories.
const SYSTEM_DIRS: &str = "/etc/ssl/certs:/etc/pki/tls/certs";
/// A CertificateRequest has a 16-bit length. A longer list of CA names is omitted.
const MAX_HINT_BYTES: usize = 60_000;

static SYSTEM: LazyLock<Arc<Roots>> = LazyLock::new(|| Arc::new(Roots::system()));

/// One version of the trusted set.
#[derive(Debug, Default)]
pub(super) struct Roots {
    pub(super) certificates: Vec<Certificate>,
    /// CA names that help a client choose its certificate.
    pub(super) hints: Vec<DistinguishedName>,
    /// Increases with every reload.
    pub(super) generation: u64,
}

impl Roots {
    fn parse(path: &Path, text: &[u8], generation: u64) -> Result<Self, TlsError> {
        let certificates = files::certificates(path, text)?;
        let names = || certificates.iter().map(|ca| &ca.subject.der);
        let fits = names().map(|name| name.len() + 2).sum::<usize>() <= MAX_HINT_BYTES;
        let hints = if fits {
            names().map(|name| name.clone().into()).collect()
        } else {
            Vec::new()
        };
        Ok(Self {
            certificates,
            hints,
            generation,
        })
    }

    /// As in Go, unreadable files and invalid certificates are skipped.
    fn system() -> Self {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        let bundle = match variable("SSL_CERT_FILE") {
            Some(path) => fs::read(path).ok(),
            None if cfg!(unix) => SYSTEM_FILES.iter().find_map(|path| fs::read(path).ok()),
            // On Windows, any user can create these paths.
            None => None,
        };
        let dirs = variable("SSL_CERT_DIR").or_else(|| cfg!(unix).then(|| SYSTEM_DIRS.into()));
        let entries = (dirs.iter().flat_map(env::split_paths))
            .flat_map(fs::read_dir)
            .flatten()
            .flatten();
        let texts: BTreeSet<_> = entries
            .flat_map(|entry| fs::read(entry.path()))
            .chain(bundle)
            .collect();
        let unique: BTreeSet<_> = texts
            .iter()
            .flat_map(|text| PemBlock::decode_all(text))
            .filter(|block| block.label() == "CERTIFICATE")
            .map(|block| block.der().to_vec())
            .collect();
        let certificates: Vec<_> = unique
            .iter()
            .filter_map(|der| Certificate::from_der(der))
            .collect();
        if certificates.is_empty() {
            tracing::warn!("{}", TlsError::NoRoots);
        }
        Self {
            certificates,
            ..Self::default()
        }
    }
}

/// The source of trusted CAs.
#[derive(Debug)]
pub(super) enum TrustStore {
    System,
    File(PathBuf, Mutex<Bundle>),
}

#[derive(Debug)]
pub(super) struct Bundle {
    text: Vec<u8>,
    roots: Arc<Roots>,
    /// The last reload error, so that it is logged once and not for every handshake.
    error: Option<String>,
}

impl TrustStore {
    pub(super) fn open(file: Option<&Path>) -> Result<Self, TlsError> {
        let Some(path) = file else {
            return Ok(Self::System);
        };
        let text = files::read(path)?;
        let roots = Arc::new(Roots::parse(path, &text, 0)?);
        let bundle = Bundle {
            text,
            roots,
            error: None,
        };
        Ok(Self::File(path.to_owned(), Mutex::new(bundle)))
    }

    /// The CAs to use for a new handshake. If the file has become unusable, the last good set.
    pub(super) fn current(&self) -> Arc<Roots> {
        let Self::File(path, bundle) = self else {
            return Arc::clone(&SYSTEM);
        };
        let mut bundle = bundle.lock().unwrap_or_else(PoisonError::into_inner);
        let error = bundle.reload(path).err().map(|error| error.to_string());
        if error.is_some() && error != bundle.error {
            tracing::warn!(
                error,
                "failed to reload the CA bundle; keeping the previous CAs"
            );
        }
        bundle.error = error;
        Arc::clone(&bundle.roots)
    }
}

impl Bundle {
    fn reload(&mut self, path: &Path) -> Result<(), TlsError> {
        // A pipe can be read only once, and opening it again may block.
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Ok(());
        }
        let text = files::read(path)?;
        if text == self.text {
            return Ok(());
        }
        if pem::count_malformed(&text) > pem::count_malformed(&self.text) {
            return Err(files::content(
                path,
                "certificates",
                "a PEM block is truncated or corrupt",
            ));
        }
        self.roots = Arc::new(Roots::parse(path, &text, self.roots.generation + 1)?);
        self.text = text;
        let certificates = self.roots.certificates.len();
        tracing::info!(path = %path.display(), certificates, "reloaded the CA bundle");
        Ok(())
    }
}
