//! Plugs our certificate verification into rustls. Each handshake has its own verifier.
use std::io;
use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::check::Checks;
use super::sessions::Sessions;
use super::sni;
use super::suites::TlsVersion;
use super::trust::Roots;
use super::x509::certificate::Certificate;
use super::x509::chain::{self, Usage};
use super::x509::rejection::Rejection;
use super::x509::signature::SCHEMES;

/// Keeps the detailed reason for a rejection, which rustls's error type cannot carry along with
/// the right alert.
#[derive(Clone, Debug, Default)]
pub(super) struct RejectionSlot(Arc<OnceLock<Rejection>>);

impl RejectionSlot {
    fn record(&self, rejection: Rejection) -> Error {
        self.0.get_or_init(|| rejection).alert().into()
    }

    pub(super) fn is_not_allowed(&self) -> bool {
        matches!(self.0.get(), Some(Rejection::NotAllowed))
    }

    /// Replaces a handshake error with the recorded reason, if there is one.
    pub(super) fn explain(&self, error: io::Error) -> io::Error {
        match self.0.get() {
            Some(rejection) => io::Error::new(error.kind(), rejection.clone()),
            None => error,
        }
    }
}

/// The certificate of a TLS 1.2 server that has proved its identity. The handshake may still fail after that.
pub(super) type SignerSlot = Arc<OnceLock<CertificateDer<'static>>>;

/// Verifies the server that we dial.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// `None` accepts any certificate whose key the server holds.
    pub(super) roots: Option<Arc<Roots>>,
    pub(super) host: String,
    pub(super) rejection: RejectionSlot,
    pub(super) signer: SignerSlot,
}

/// Verifies a client that connects to us.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) roots: Arc<Roots>,
    pub(super) checks: Arc<Checks>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) rejection: RejectionSlot,
    pub(super) is_name_hidden: bool,
}

/// The methods that both rustls traits require.
macro_rules! signature_methods {
    () => {
        fn verify_tls13_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_signature(TlsVersion::V13, message, leaf, signed)
                .map_err(|rejection| self.rejection.record(rejection))
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
        }
    };
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(roots) = &self.roots {
            verify_chain(leaf, intermediates, roots, Usage::Server, now)
                .and_then(|(leaf, _)| leaf.extensions.names.verify_host(&self.host))
                .map_err(|rejection| self.rejection.record(rejection))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let valid = verify_signature(TlsVersion::V12, message, leaf, signed)
            .map_err(|rejection| self.rejection.record(rejection))?;
        // rustls has verified the chain by now, and the signature covers this handshake's random values.
        self.signer.get_or_init(|| leaf.clone().into_owned());
        Ok(valid)
    }

    signature_methods!();
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.roots.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (_, expires) = verify_chain(leaf, intermediates, &self.roots, Usage::Client, now)
            .map_err(|rejection| self.rejection.record(rejection))?;
        // Checked during the handshake, so that the client gets an alert.
        let allowed = self.checks.allowed.check(std::slice::from_ref(leaf));
        allowed.map_err(|_| self.rejection.record(Rejection::NotAllowed))?;
        self.sessions.expire_at(u64::try_from(expires).unwrap_or(0));
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // In TLS 1.2, the client signs the transcript itself.
        let message = if self.is_name_hidden {
            sni::restore(message)
        } else {
            message.into()
        };
        verify_signature(TlsVersion::V12, &message, leaf, signed)
            .map_err(|rejection| self.rejection.record(rejection))
    }

    signature_methods!();
}

/// Returns the decoded leaf and the time at which its path expires.
fn verify_chain(
    leaf: &[u8],
    intermediates: &[CertificateDer<'_>],
    roots: &Roots,
    usage: Usage,
    now: UnixTime,
) -> Result<(Certificate, i64), Rejection> {
    let leaf = Certificate::parse(leaf)?;
    let intermediates = intermediates.iter().map(|der| Certificate::parse(der));
    let intermediates = intermediates.collect::<Result<Vec<_>, _>>()?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let expires = chain::verify(&leaf, &intermediates, &roots.certificates, usage, now)?;
    Ok((leaf, expires))
}

fn verify_signature(
    version: TlsVersion,
    message: &[u8],
    leaf: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Rejection> {
    let leaf = Certificate::parse(leaf)?;
    let key = leaf.key()?;
    let (_, algorithm) = SCHEMES
        .into_iter()
        .find(|(scheme, _)| *scheme == signed.scheme)
        .filter(|(_, algorithm)| version == TlsVersion::V12 || key.allows_in_tls13(*algorithm))
        .ok_or(Rejection::BadSignature)?;
    key.verify(algorithm, message, signed.signature())?;
    Ok(HandshakeSignatureValid::assertion())
}
