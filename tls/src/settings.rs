//! From the files and rules of one kind of connection to what rustls works with.
use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::ServerSessionMemoryCache;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::check::{Allowed, Checks};
use super::error::TlsError;
use super::files::CertifiedFiles;
use super::sides::{ClientTls, Listener, ServerTls};
use super::sni;
use super::suites::{self, TlsVersion};
use super::trust::TrustStore;

/// Resumable sessions kept per listener.
const CACHED_SESSIONS: usize = 256;

/// The files and rules of one side of a member (`--peer-cert-file` and so on).
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// Certificate chain, PEM. Empty for who only dials and shows none.
    pub cert: PathBuf,
    /// Its key, PEM.
    pub key: PathBuf,
    /// Chain and key to dial with, if they differ.
    pub client: Option<(PathBuf, PathBuf)>,
    /// CA bundle in PEM, reloaded when it changes. `None` selects the system's roots.
    pub trusted_ca: Option<PathBuf>,
    /// Demand a certificate of whoever connects. So does `trusted_ca`.
    pub client_cert_auth: bool,
    /// Revoked certificates, PEM or DER, read again for every connection.
    pub crl: Option<PathBuf>,
    /// Common names that may connect; empty: any.
    pub allowed_cns: Vec<String>,
    /// Host names of which a certificate must be valid for one; empty: any. Not together with
    /// `allowed_cns`.
    pub allowed_hostnames: Vec<String>,
    /// Do not compare the addresses in a client's certificate with where it connects from.
    pub skip_client_san_verification: bool,
    /// Name that servers' certificates must have, if it is not the host that is dialled.
    pub server_name: Option<String>,
    /// Accept any server certificate: for certificates that members made themselves.
    pub skip_server_verification: bool,
    /// Least version spoken; `None`: TLS 1.2.
    pub min_version: Option<TlsVersion>,
    /// Greatest version spoken; `None`: TLS 1.3.
    pub max_version: Option<TlsVersion>,
    /// What TLS 1.2 may use, by Go's names ([`CipherSuite`](super::CipherSuite)); empty: everything we speak.
    pub cipher_suites: Vec<String>,
}

impl TlsFiles {
    /// How to dial. Reads every file once, so that mistakes show at the start.
    pub fn client(&self) -> Result<ClientTls, TlsError> {
        let provider = self.provider();
        let allowed = self.allowed()?;
        let (cert, key) = self
            .client
            .as_ref()
            .map_or((&self.cert, &self.key), |c| (&c.0, &c.1));
        let certificate = (!cert.as_os_str().is_empty() || !key.as_os_str().is_empty())
            .then(|| CertifiedFiles::new(cert, key, &provider))
            .transpose()?;
        let versions = suites::versions(self.min_version, self.max_version);
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .map_err(TlsError::Setup)?;
        let trust = (!self.skip_server_verification)
            .then(|| TrustStore::open(self.trusted_ca.as_deref()))
            .transpose()?;
        // Trusts nothing. Each connection installs its own verifier.
        let builder = builder.with_root_certificates(RootCertStore::empty());
        let mut config = match certificate {
            Some(certificate) => builder.with_client_cert_resolver(Arc::new(certificate)),
            None => builder.with_no_client_auth(),
        };
        // As in etcd's clients, every connection verifies the server.
        config.resumption = Resumption::disabled();
        Ok(ClientTls {
            trust: trust.map(Arc::new),
            config: Arc::new(config),
            allowed: Arc::new(allowed),
            server_name: self.server_name.clone(),
        })
    }

    /// How to be dialled, by who speaks one of these protocols (ALPN). Members name none: they speak HTTP/1.1, and
    /// those of etcd offer nothing when they dial.
    pub fn server(&self, protocols: &[&str]) -> Result<ServerTls, TlsError> {
        let provider = self.provider();
        let checks = Checks {
            allowed: self.allowed()?,
            crl: self.crl.clone(),
            compare_address: !self.skip_client_san_verification,
        };
        let certificate = CertifiedFiles::new(&self.cert, &self.key, &provider)?;
        let versions = suites::versions(self.min_version, self.max_version);
        let builder = |provider| {
            ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(&versions)
                .map_err(TlsError::Setup)
        };
        let trust = (self.trusted_ca.is_some() || self.client_cert_auth)
            .then(|| TrustStore::open(self.trusted_ca.as_deref()))
            .transpose()?;
        let listener = Listener {
            restoring_builder: builder(Arc::new(sni::restoring(&provider)))?,
            builder: builder(provider)?,
            certificate: Arc::new(certificate),
            protocols: protocols
                .iter()
                .map(|name| name.as_bytes().to_vec())
                .collect(),
            trust,
            sessions: ServerSessionMemoryCache::new(CACHED_SESSIONS),
        };
        Ok(ServerTls {
            listener: Arc::new(listener),
            checks: Arc::new(checks),
            names_clients: self.client_cert_auth,
        })
    }

    /// aws-lc: unlike ring it has P-521, which etcd's self-made certificates use.
    fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
        suites::narrow(&mut provider, &self.cipher_suites);
        Arc::new(provider)
    }

    fn allowed(&self) -> Result<Allowed, TlsError> {
        if !self.allowed_cns.is_empty() && !self.allowed_hostnames.is_empty() {
            return Err(TlsError::BothAllowed);
        }
        Ok(Allowed {
            cns: self.allowed_cns.clone(),
            hostnames: self.allowed_hostnames.clone(),
        })
    }
}
