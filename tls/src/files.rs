//! Certificates, keys and authorities from files.
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};

use super::error::TlsError;
use super::pem::PemBlock;
use super::x509::certificate::Certificate;

pub(super) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|source| TlsError::Read {
        path: path.to_path_buf(),
        source,
    })
}

pub(super) fn content(path: &Path, what: &'static str, reason: impl ToString) -> TlsError {
    TlsError::Content {
        path: path.to_path_buf(),
        what,
        reason: reason.to_string(),
    }
}

const NO_CERTIFICATE: &str = "no PEM block of type CERTIFICATE found";

/// Reads the certificates in a PEM file, in order. Fails if there is none or one is malformed.
pub fn read_certificates(path: &Path) -> Result<Vec<Certificate>, TlsError> {
    certificates(path, &read(path)?)
}

/// As in an etcd CA file, a certificate counts under any PEM label.
pub(super) fn certificates(path: &Path, text: &[u8]) -> Result<Vec<Certificate>, TlsError> {
    let mut found = Vec::new();
    for block in PemBlock::decode_all(text) {
        match Certificate::parse(block.der()) {
            Ok(certificate) => found.push(certificate),
            Err(error) if block.label() == "CERTIFICATE" => {
                return Err(content(path, "certificates", error));
            }
            Err(_) => {}
        }
    }
    if found.is_empty() {
        return Err(content(path, "certificates", NO_CERTIFICATE));
    }
    Ok(found)
}

/// Returns the chain to present and its decoded leaf.
fn chain(text: &[u8]) -> Result<(Vec<CertificateDer<'static>>, Certificate), String> {
    let chain: Vec<_> = PemBlock::decode_all(text)
        .iter()
        .filter(|block| block.label() == "CERTIFICATE")
        .map(|block| CertificateDer::from(block.der().to_vec()))
        .collect();
    let leaf =
        Certificate::parse(chain.first().ok_or(NO_CERTIFICATE)?).map_err(|e| e.to_string())?;
    leaf.key().map_err(|e| e.to_string())?;
    Ok((chain, leaf))
}

/// Loads the first private key. As in Go, its content decides the encoding, not its label.
fn private_key(
    text: &[u8],
    provider: &CryptoProvider,
) -> Result<Arc<dyn SigningKey>, &'static str> {
    let block = PemBlock::decode_all(text)
        .into_iter()
        .find(PemBlock::is_private_key)
        .ok_or("no PEM block of type PRIVATE KEY found")?;
    let der = || block.der().to_vec();
    [
        PrivateKeyDer::Pkcs8(der().into()),
        PrivateKeyDer::Pkcs1(der().into()),
        PrivateKeyDer::Sec1(der().into()),
    ]
    .into_iter()
    .find_map(|key| provider.key_provider.load_private_key(key).ok())
    .ok_or(if block.is_encrypted() {
        "the key is encrypted; remove its passphrase with `openssl pkey`"
    } else {
        "expected a two-prime RSA (2048 to 8192 bits), ECDSA (P-256, P-384, P-521) or Ed25519 key"
    })
}

/// A chain and its key, read again for every handshake.
#[derive(Debug)]
pub(super) struct CertifiedFiles {
    cert: PathBuf,
    key: PathBuf,
    provider: Arc<CryptoProvider>,
    last: Mutex<Option<Loaded>>,
}

/// What the files held when they last fitted.
#[derive(Debug)]
struct Loaded {
    cert: Vec<u8>,
    key: Vec<u8>,
    certified: Arc<CertifiedKey>,
}

impl CertifiedFiles {
    /// Reads both once to see that they fit.
    pub(super) fn new(
        cert: &Path,
        key: &Path,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let files = Self {
            cert: cert.to_path_buf(),
            key: key.to_path_buf(),
            provider: Arc::clone(provider),
            last: Mutex::new(None),
        };
        files.load()?;
        Ok(files)
    }

    /// Reads both, and works out the key only if something has changed.
    fn load(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        let (cert, key) = (read(&self.cert)?, read(&self.key)?);
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = &*last
            && last.cert == cert
            && last.key == key
        {
            return Ok(Arc::clone(&last.certified));
        }
        let (chain, leaf) = chain(&cert).map_err(|e| content(&self.cert, "certificates", e))?;
        let private =
            private_key(&key, &self.provider).map_err(|e| content(&self.key, "private key", e))?;
        if private.public_key().as_deref() != Some(leaf.public_key_der()) {
            let cause = format!(
                "private key does not match public key in {}",
                self.cert.display()
            );
            return Err(content(&self.key, "private key", cause));
        }
        let certified = Arc::new(CertifiedKey::new(chain, private));
        *last = Some(Loaded {
            cert,
            key,
            certified: Arc::clone(&certified),
        });
        Ok(certified)
    }

    fn load_or_warn(&self) -> Option<Arc<CertifiedKey>> {
        match self.load() {
            Ok(key) => Some(key),
            Err(error) => {
                tracing::warn!(
                    cert_file = %self.cert.display(),
                    key_file = %self.key.display(),
                    %error,
                    "failed to create peer certificate"
                );
                None
            }
        }
    }
}

impl ResolvesServerCert for CertifiedFiles {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.load_or_warn()
    }
}

impl ResolvesClientCert for CertifiedFiles {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.load_or_warn()
    }

    fn has_certs(&self) -> bool {
        true
    }
}
