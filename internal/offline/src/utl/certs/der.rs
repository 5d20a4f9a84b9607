//! Replaces fields of a certificate and signs it again. rcgen cannot represent every name, such as `DC=com,DC=example`,
//! and verifiers compare names byte by byte.
use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, SigningKey as _};
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::certificate::X509Certificate;

const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;
/// The tag of the version, which a version 1 certificate omits.
const VERSION: u8 = 0xa0;

/// The signed part of a certificate (RFC 5280's `TBSCertificate`). Each field includes its tag and length.
pub(super) struct Fields<'a> {
    version: &'a [u8],
    serial: &'a [u8],
    pub(super) algorithm: &'a [u8],
    pub(super) issuer: &'a [u8],
    pub(super) validity: &'a [u8],
    /// The subject, its key and the extensions.
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    pub(super) fn of(certificate: &'a X509Certificate<'_>) -> Result<Self> {
        let whole: &[u8] = certificate.tbs_certificate.as_ref();
        let (_, sequence) = Any::from_der(whole).context("invalid DER")?;
        let mut rest = sequence.data;
        let has_version = rest.first() == Some(&VERSION);
        let mut next = || -> Result<&'a [u8]> {
            let (after, _) = Any::from_der(rest).context("invalid DER")?;
            let field = &rest[..rest.len() - after.len()];
            rest = after;
            Ok(field)
        };
        Ok(Self {
            version: if has_version { next()? } else { &[] },
            serial: next()?,
            algorithm: next()?,
            issuer: next()?,
            validity: next()?,
            rest,
        })
    }

    /// Returns the certificate in DER. `algorithm` must be that of `key`.
    pub(super) fn sign(&self, key: &KeyPair) -> Result<Vec<u8>> {
        let fields = [
            self.version,
            self.serial,
            self.algorithm,
            self.issuer,
            self.validity,
            self.rest,
        ];
        let signed = encode(SEQUENCE, &fields);
        // The first byte of a bit string is its number of unused bits.
        let signature = encode(BIT_STRING, &[&[0], &key.sign(&signed)?]);
        Ok(encode(SEQUENCE, &[&signed, self.algorithm, &signature]))
    }
}

fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut encoded = vec![tag];
    if let Ok(short @ ..0x80) = u8::try_from(content.len()) {
        encoded.push(short);
    } else {
        encoded.push(0x80);
        let length = content.len().to_be_bytes();
        for byte in length.into_iter().skip_while(|byte| *byte == 0) {
            encoded[1] += 1;
            encoded.push(byte);
        }
    }
    encoded.extend(content);
    encoded
}

/// Encodes one certificate in PEM.
pub(super) fn pem(der: &[u8]) -> String {
    // 48 bytes make a line of 64 characters.
    let lines: Vec<_> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!(
        "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
        lines.join("\n")
    )
}
