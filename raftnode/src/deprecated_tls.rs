//! Deprecated names for the TLS types that moved to `varve-tls`.
#![expect(deprecated, reason = "this module implements the deprecated API")]
use std::path::PathBuf;

/// TLS configuration for outgoing peer connections.
#[deprecated(note = "use `varve_tls::ClientTls`")]
pub type PeerTls = varve_tls::ClientTls;

/// TLS configuration for incoming peer connections.
#[deprecated(note = "use `varve_tls::ServerTls`")]
pub type ServerTls = varve_tls::ServerTls;

/// A TLS configuration or handshake error.
#[deprecated(note = "use `varve_tls::TlsError`")]
pub type TlsError = varve_tls::TlsError;

/// Certificate files and verification rules for peer connections.
// Not an alias: `varve_tls::TlsFiles` has more fields, and its `server` takes an argument.
#[deprecated(note = "use `varve_tls::TlsFiles`")]
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// PEM certificate chain.
    pub cert: PathBuf,
    /// PEM private key for `cert`.
    pub key: PathBuf,
    /// Separate certificate chain and key for outgoing connections.
    pub client: Option<(PathBuf, PathBuf)>,
    /// PEM CA bundle. `None` uses the system roots.
    pub trusted_ca: Option<PathBuf>,
    /// Requires a client certificate. Implied by `trusted_ca`.
    pub client_cert_auth: bool,
    /// Certificate revocation list, PEM or DER.
    pub crl: Option<PathBuf>,
    /// Allowed common names. Empty allows all.
    pub allowed_cns: Vec<String>,
    /// Allowed host names. Empty allows all. Mutually exclusive with `allowed_cns`.
    pub allowed_hostnames: Vec<String>,
    /// Skips checking a client certificate's SANs against its source address.
    pub skip_client_san_verification: bool,
    /// Accepts any server certificate.
    pub skip_server_verification: bool,
}

impl TlsFiles {
    /// Loads the configuration for outgoing connections.
    pub fn client(&self) -> Result<PeerTls, TlsError> {
        varve_tls::TlsFiles::from(self.clone()).client()
    }

    /// Loads the configuration for incoming connections, without ALPN.
    pub fn server(&self) -> Result<ServerTls, TlsError> {
        varve_tls::TlsFiles::from(self.clone()).server(&[])
    }
}

impl From<TlsFiles> for varve_tls::TlsFiles {
    fn from(files: TlsFiles) -> Self {
        Self {
            cert: files.cert,
            key: files.key,
            client: files.client,
            trusted_ca: files.trusted_ca,
            client_cert_auth: files.client_cert_auth,
            crl: files.crl,
            allowed_cns: files.allowed_cns,
            allowed_hostnames: files.allowed_hostnames,
            skip_client_san_verification: files.skip_client_san_verification,
            skip_server_verification: files.skip_server_verification,
            ..Self::default()
        }
    }
}
