//! Finds the user that a proxy's client certificate identifies.
use std::path::Path;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

/// Returns the non-empty common name of the first certificate in a PEM file.
pub(crate) fn common_name(path: &Path) -> Result<Option<String>, String> {
    let failed = |error: &dyn std::fmt::Display| {
        format!("failed to read certificate {}: {error}", path.display())
    };
    let der = CertificateDer::from_pem_file(path).map_err(|error| failed(&error))?;
    let (_, certificate) =
        x509_parser::parse_x509_certificate(&der).map_err(|error| failed(&error))?;
    // Raw bytes, so that a name is detected in every ASN.1 string encoding.
    let names = certificate.subject().iter_common_name();
    let names = names.map(|name| String::from_utf8_lossy(name.as_slice()).into_owned());
    Ok(names.filter(|name| !name.is_empty()).last())
}
