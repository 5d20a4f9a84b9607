//! Entry point for the `certificates` fuzz target.
use super::crl;
use super::pem::{self, PemBlock};
use super::x509::certificate::Certificate;
use super::x509::chain::{self, Usage};

/// Treats `data` as a PEM file, a DER certificate and a CRL file.
pub fn certificates(data: &[u8]) {
    const NOW: i64 = 2_000_000_000;
    pem::count_malformed(data);
    drop(crl::revoked_serials(data));
    let blocks = PemBlock::decode_all(data);
    let encoded = blocks.iter().map(PemBlock::der).chain([data]);
    let all: Vec<_> = encoded.filter_map(Certificate::from_der).collect();
    if let Some((leaf, rest)) = all.split_first() {
        leaf.not_after();
        drop(leaf.extensions.names.verify_host("a.example"));
        drop(chain::verify(leaf, rest, rest, Usage::Client, NOW));
        assert!(
            chain::verify(leaf, &all, &[], Usage::Server, NOW).is_err(),
            "verified without a root"
        );
    }
}
