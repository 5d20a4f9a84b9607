//! Certificate revocation lists. As in etcd, only serial numbers count: a CRL's issuer, signature
//! and dates are not checked.
use std::path::Path;

use rustls::pki_types::CertificateDer;
use x509_parser::num_bigint::BigUint;

use super::error::TlsError;
use super::files;
use super::pem::{self, PemBlock};
use super::x509::certificate::Certificate;

/// Checks that every CRL in a file can be read. An unreadable file rejects all client certificates.
pub fn validate_crl(path: &Path) -> Result<(), TlsError> {
    check(path, &[])
}

/// Fails if any certificate in `chain` is on any CRL in the file.
pub(super) fn check(path: &Path, chain: &[CertificateDer<'_>]) -> Result<(), TlsError> {
    let revoked = revoked_serials(&files::read(path)?)
        .map_err(|cause| files::content(path, "revocation list", cause))?;
    for der in chain {
        let serial = Certificate::from_der(der)
            .ok_or(TlsError::Certificate)?
            .serial;
        if revoked.contains(&serial) {
            let width = serial.to_bytes_be().len() * 2;
            let serial = format!("{serial:0width$x}");
            return Err(TlsError::Revoked { serial });
        }
    }
    Ok(())
}

/// Reads one or more CRLs, in PEM or concatenated DER. Skipping a bad one would admit its clients.
pub(super) fn revoked_serials(file: &[u8]) -> Result<Vec<BigUint>, &'static str> {
    const INVALID: &str = "expected complete CRLs, either all PEM or all DER";
    let mut blocks = PemBlock::decode_all(file);
    blocks.retain(|block| block.label().ends_with("CRL"));
    let decoded = blocks
        .iter()
        .map(PemBlock::der)
        .collect::<Vec<_>>()
        .concat();
    let mut rest = file;
    if !blocks.is_empty() {
        // Every DER-encoded signature contains a zero byte.
        if pem::count_malformed(file) > 0 || file.contains(&0) {
            return Err(INVALID);
        }
        rest = &decoded;
    }
    let mut serials = Vec::new();
    loop {
        let (after, list) = x509_parser::parse_x509_crl(rest).map_err(|_| INVALID)?;
        serials.extend(
            list.iter_revoked_certificates()
                .map(|entry| entry.serial().clone()),
        );
        rest = after.trim_ascii_start();
        if rest.is_empty() {
            return Ok(serials);
        }
    }
}
