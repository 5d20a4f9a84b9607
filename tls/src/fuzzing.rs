//! Entry point for the `certificates` fuzz target.
use super::crl;
use super::pem::{self, PemBlock};
use super::sni;
use super::x509::certificate::Certificate;
use super::x509::chain::{self, Usage};

/// Treats `data` as a PEM file, a DER certificate, a CRL file and a ClientHello.
pub fn certificates(data: &[u8]) {
    const NOW: i64 = 2_000_000_000;
    let mut hello = data.to_vec();
    if sni::hide(&mut hello) {
        assert_eq!(sni::restore(&hello), data);
    }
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
