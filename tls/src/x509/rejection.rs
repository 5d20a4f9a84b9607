//! Reasons for rejecting a certificate. Messages start like Go's, so existing runbooks still apply.
use rustls::CertificateError;

/// Why a certificate was rejected.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("x509: malformed certificate: {0}")]
    Malformed(String),
    #[error("x509: {0}")]
    Unsupported(String),
    #[error("x509: signature verification failed")]
    BadSignature,
    #[error("x509: certificate signed by unknown authority {0:?}")]
    UnknownAuthority(String),
    #[error(
        "x509: certificate signed by unknown authority (candidate {subject:?} was rejected: {cause})"
    )]
    BadAuthority { subject: String, cause: Box<Self> },
    #[error("x509: certificate has expired or is not yet valid: {0}")]
    Expired(String),
    #[error("x509: unhandled critical extension {0}")]
    CriticalExtension(String),
    #[error("x509: certificate is not authorized to sign other certificates")]
    NotACa,
    #[error("x509: too many intermediates for path length constraint")]
    PathTooLong,
    #[error(
        "x509: certificate specifies an incompatible key usage: {subject:?} does not allow {usage}"
    )]
    Usage {
        subject: String,
        usage: &'static str,
    },
    #[error(
        "x509: a root or intermediate certificate is not authorized to sign for this name: {0:?}"
    )]
    NameConstraint(String),
    #[error("x509: the chain does not satisfy its certificate policy constraints")]
    Policy,
    #[error("x509: certificate is valid for {valid}, not {host}")]
    WrongHost { valid: String, host: String },
    #[error(
        "x509: certificate has no DNS or IP subject alternative name (SAN), so it is not valid for {0}"
    )]
    NoNames(String),
    #[error("x509: signature check attempts limit reached while verifying certificate chain")]
    TooComplex,
    #[error("client certificate authentication failed")]
    NotAllowed,
}

impl Rejection {
    /// The rustls error that sends the peer the matching TLS alert.
    pub(crate) fn alert(&self) -> CertificateError {
        match self {
            Self::UnknownAuthority(_) | Self::BadAuthority { .. } => {
                CertificateError::UnknownIssuer
            }
            Self::Expired(_) => CertificateError::Expired,
            Self::BadSignature => CertificateError::BadSignature,
            // Sent as bad_certificate.
            _ => CertificateError::BadEncoding,
        }
    }
}
