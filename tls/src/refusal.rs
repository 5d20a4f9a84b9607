//! Why a TLS handshake failed, for callers that choose their advice by the cause.
use std::error::Error;
use std::io;

use rustls::AlertDescription;

use crate::error::TlsError;
use crate::x509::rejection::Rejection;

/// One side rejected the other. The server is running in each case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The server's certificate has expired, or is not valid yet.
    Expired,
    /// The server's certificate does not list the dialed host.
    OtherName,
    /// The server's certificate fails any other check.
    Untrusted,
    /// The server sent an alert, usually about the client's certificate.
    ByPeer,
}

impl Refusal {
    /// Finds the refusal among the causes of an error from a handshake, or from the first read after it.
    pub fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        // `io::Error::source` skips the error that it wraps.
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return Self::of(error.get_ref()?);
        }
        match (error.downcast_ref(), error.downcast_ref()) {
            (Some(Rejection::Expired(_)), _) => Some(Self::Expired),
            (Some(Rejection::WrongHost { .. } | Rejection::NoNames(_)), _) => Some(Self::OtherName),
            (Some(_), _) | (_, Some(rustls::Error::InvalidCertificate(_))) => Some(Self::Untrusted),
            (_, Some(rustls::Error::AlertReceived(_))) => Some(Self::ByPeer),
            _ => Self::of(error.source()?),
        }
    }
}

/// The certificate because of which a listener's handshake failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateFailure {
    /// The client rejected the listener's certificate.
    Server,
    /// The listener rejected the client's certificate.
    Client,
    /// The listener requires a certificate, and the client sent none.
    Missing,
}

impl CertificateFailure {
    /// Returns `None` for any other failure, such as a TCP probe, plaintext or an unsupported protocol version.
    pub fn of(error: &TlsError) -> Option<Self> {
        let cause = match error {
            TlsError::Handshake(error) => error.get_ref()?,
            TlsError::NotAllowed
            | TlsError::Revoked { .. }
            | TlsError::WrongAddress { .. }
            | TlsError::Certificate => return Some(Self::Client),
            _ => return None,
        };
        if cause.is::<Rejection>() {
            return Some(Self::Client);
        }
        match cause.downcast_ref()? {
            rustls::Error::InvalidCertificate(_) => Some(Self::Client),
            rustls::Error::NoCertificatesPresented => Some(Self::Missing),
            rustls::Error::AlertReceived(
                AlertDescription::BadCertificate
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateUnknown
                | AlertDescription::UnknownCA
                // The client's CA has the issuer's name, but another key.
                | AlertDescription::DecryptError,
            ) => Some(Self::Server),
            _ => None,
        }
    }
}
