//! What a certificate must say beyond being signed by an authority we trust.
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use rustls::pki_types::CertificateDer;

use super::error::TlsError;
use super::x509::certificate::Certificate;
use super::{address, crl};

/// Whose certificates are taken; with both lists empty, anybody's.
#[derive(Debug, Default)]
pub(super) struct Allowed {
    pub(super) cns: Vec<String>,
    pub(super) hostnames: Vec<String>,
}

impl Allowed {
    pub(super) fn check(&self, chain: &[CertificateDer<'_>]) -> Result<(), TlsError> {
        if self.cns.is_empty() && self.hostnames.is_empty() {
            return Ok(());
        }
        let first = chain.first().ok_or(TlsError::NotAllowed)?;
        let leaf = Certificate::from_der(first).ok_or(TlsError::Certificate)?;
        let names = &leaf.extensions.names;
        if self.cns.iter().any(|cn| leaf.common_name() == Some(cn))
            || self
                .hostnames
                .iter()
                .any(|host| names.verify_host(host).is_ok())
        {
            Ok(())
        } else {
            Err(TlsError::NotAllowed)
        }
    }
}

/// What a listener asks of a client's certificate.
#[derive(Debug, Default)]
pub(super) struct Checks {
    pub(super) allowed: Allowed,
    pub(super) crl: Option<PathBuf>,
    pub(super) compare_address: bool,
}

impl Checks {
    /// Checks the chain of a client that connected from `remote`; without a chain there is only the
    /// list of who is allowed.
    pub(super) async fn check<F>(
        &self,
        chain: &[CertificateDer<'_>],
        remote: Option<IpAddr>,
        resolve: impl Fn(String) -> F,
    ) -> Result<(), TlsError>
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    {
        self.allowed.check(chain)?;
        let Some(first) = chain.first() else {
            return Ok(());
        };
        if let Some(path) = &self.crl {
            crl::check(path, chain)?;
        }
        if let Some(remote) = remote
            && self.compare_address
        {
            let leaf = Certificate::from_der(first).ok_or(TlsError::Certificate)?;
            address::check(&leaf, remote, resolve).await?;
        }
        Ok(())
    }
}
