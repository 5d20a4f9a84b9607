//! Public keys and the signatures they verify, in certificates and in handshakes.
use aws_lc_rs::signature::{self as lc, UnparsedPublicKey, VerificationAlgorithm};
use rustls::SignatureScheme;
use x509_parser::public_key::PublicKey as ParsedKey;
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

use super::rejection::Rejection;

/// Handshake signature schemes in order of preference.
pub(crate) const SCHEMES: [(SignatureScheme, Algorithm); 10] = [
    (
        SignatureScheme::ECDSA_NISTP256_SHA256,
        Algorithm::Ecdsa(Hash::Sha256),
    ),
    (
        SignatureScheme::ECDSA_NISTP384_SHA384,
        Algorithm::Ecdsa(Hash::Sha384),
    ),
    (
        SignatureScheme::ECDSA_NISTP521_SHA512,
        Algorithm::Ecdsa(Hash::Sha512),
    ),
    (SignatureScheme::ED25519, Algorithm::Ed25519),
    (
        SignatureScheme::RSA_PSS_SHA256,
        Algorithm::RsaPss(Hash::Sha256),
    ),
    (
        SignatureScheme::RSA_PSS_SHA384,
        Algorithm::RsaPss(Hash::Sha384),
    ),
    (
        SignatureScheme::RSA_PSS_SHA512,
        Algorithm::RsaPss(Hash::Sha512),
    ),
    (
        SignatureScheme::RSA_PKCS1_SHA256,
        Algorithm::RsaPkcs1(Hash::Sha256),
    ),
    (
        SignatureScheme::RSA_PKCS1_SHA384,
        Algorithm::RsaPkcs1(Hash::Sha384),
    ),
    (
        SignatureScheme::RSA_PKCS1_SHA512,
        Algorithm::RsaPkcs1(Hash::Sha512),
    ),
];

#[derive(Clone, Copy, Debug)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// A supported signature algorithm.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Algorithm {
    RsaPkcs1(Hash),
    RsaPss(Hash),
    Ecdsa(Hash),
    Ed25519,
}

impl Algorithm {
    pub(super) fn parse(id: &AlgorithmIdentifier<'_>) -> Result<Self, Rejection> {
        let insecure = |name| {
            format!("insecure signature algorithm {name}; reissue the certificate with SHA-256")
        };
        match id.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.11" => Ok(Self::RsaPkcs1(Hash::Sha256)),
            "1.2.840.113549.1.1.12" => Ok(Self::RsaPkcs1(Hash::Sha384)),
            "1.2.840.113549.1.1.13" => Ok(Self::RsaPkcs1(Hash::Sha512)),
            "1.2.840.113549.1.1.10" => pss_hash(id).map(Self::RsaPss).ok_or_else(|| {
                "unsupported RSA-PSS parameters; use SHA-2 and a salt as long as the digest"
                    .to_owned()
            }),
            "1.2.840.10045.4.3.2" => Ok(Self::Ecdsa(Hash::Sha256)),
            "1.2.840.10045.4.3.3" => Ok(Self::Ecdsa(Hash::Sha384)),
            "1.2.840.10045.4.3.4" => Ok(Self::Ecdsa(Hash::Sha512)),
            "1.3.101.112" if id.parameters.is_none() => Ok(Self::Ed25519),
            "1.2.840.113549.1.1.4" => Err(insecure("MD5-RSA")),
            "1.2.840.113549.1.1.5" | "1.3.14.3.2.29" => Err(insecure("SHA1-RSA")),
            "1.2.840.10045.4.1" => Err(insecure("ECDSA-SHA1")),
            other => Err(format!("unsupported signature algorithm {other}")),
        }
        .map_err(Rejection::Unsupported)
    }
}

fn pss_hash(id: &AlgorithmIdentifier<'_>) -> Option<Hash> {
    let params = RsaSsaPssParams::try_from(id.parameters.as_ref()?).ok()?;
    let hash = &params.hash_algorithm()?.algorithm;
    if params.mask_gen_algorithm().ok()?.hash != *hash || params.trailer_field() != 1 {
        return None;
    }
    match (hash.to_id_string().as_str(), params.salt_length()) {
        ("2.16.840.1.101.3.4.2.1", 32) => Some(Hash::Sha256),
        ("2.16.840.1.101.3.4.2.2", 48) => Some(Hash::Sha384),
        ("2.16.840.1.101.3.4.2.3", 64) => Some(Hash::Sha512),
        _ => None,
    }
}

#[derive(Clone, Copy, Debug)]
enum KeyKind {
    Rsa,
    P256,
    P384,
    P521,
    Ed25519,
}

/// A public key of a supported type and size.
#[derive(Clone, Debug)]
pub(crate) struct PublicKey {
    kind: KeyKind,
    bytes: Vec<u8>,
}

impl PublicKey {
    pub(super) fn parse(info: &SubjectPublicKeyInfo<'_>) -> Result<Self, Rejection> {
        let kind = match info.algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.1" => match rsa_bits(info) {
                Some(2048..=8192) => Ok(KeyKind::Rsa),
                Some(bits) => Err(format!("{bits}-bit RSA keys are not supported; use 2048 to 8192 bits")),
                None => Err("malformed RSA public key".to_owned()),
            },
            "1.2.840.10045.2.1" => curve(info).ok_or_else(|| {
                "unsupported elliptic curve key; use the named curve P-256, P-384 or P-521, uncompressed".to_owned()
            }),
            "1.3.101.112" => Ok(KeyKind::Ed25519),
            other => Err(format!("unsupported public key algorithm {other}; use RSA, ECDSA or Ed25519")),
        };
        Ok(Self {
            kind: kind.map_err(Rejection::Unsupported)?,
            bytes: info.subject_public_key.data.to_vec(),
        })
    }

    /// TLS 1.3 forbids PKCS #1 v1.5 handshake signatures and ties each curve to one hash.
    pub(crate) fn allows_in_tls13(&self, algorithm: Algorithm) -> bool {
        matches!(
            (self.kind, algorithm),
            (KeyKind::Rsa, Algorithm::RsaPss(_))
                | (KeyKind::P256, Algorithm::Ecdsa(Hash::Sha256))
                | (KeyKind::P384, Algorithm::Ecdsa(Hash::Sha384))
                | (KeyKind::P521, Algorithm::Ecdsa(Hash::Sha512))
                | (KeyKind::Ed25519, Algorithm::Ed25519)
        )
    }

    pub(crate) fn verify(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), Rejection> {
        use Algorithm::{Ecdsa, RsaPkcs1, RsaPss};
        use Hash::{Sha256, Sha384, Sha512};

        let verifier: &'static dyn VerificationAlgorithm = match (self.kind, algorithm) {
            (KeyKind::P256, Ecdsa(Sha256)) => &lc::ECDSA_P256_SHA256_ASN1,
            (KeyKind::P256, Ecdsa(Sha384)) => &lc::ECDSA_P256_SHA384_ASN1,
            (KeyKind::P256, Ecdsa(Sha512)) => &lc::ECDSA_P256_SHA512_ASN1,
            (KeyKind::P384, Ecdsa(Sha256)) => &lc::ECDSA_P384_SHA256_ASN1,
            (KeyKind::P384, Ecdsa(Sha384)) => &lc::ECDSA_P384_SHA384_ASN1,
            (KeyKind::P384, Ecdsa(Sha512)) => &lc::ECDSA_P384_SHA512_ASN1,
            (KeyKind::P521, Ecdsa(Sha256)) => &lc::ECDSA_P521_SHA256_ASN1,
            (KeyKind::P521, Ecdsa(Sha384)) => &lc::ECDSA_P521_SHA384_ASN1,
            (KeyKind::P521, Ecdsa(Sha512)) => &lc::ECDSA_P521_SHA512_ASN1,
            (KeyKind::Rsa, RsaPkcs1(Sha256)) => &lc::RSA_PKCS1_2048_8192_SHA256,
            (KeyKind::Rsa, RsaPkcs1(Sha384)) => &lc::RSA_PKCS1_2048_8192_SHA384,
            (KeyKind::Rsa, RsaPkcs1(Sha512)) => &lc::RSA_PKCS1_2048_8192_SHA512,
            (KeyKind::Rsa, RsaPss(Sha256)) => &lc::RSA_PSS_2048_8192_SHA256,
            (KeyKind::Rsa, RsaPss(Sha384)) => &lc::RSA_PSS_2048_8192_SHA384,
            (KeyKind::Rsa, RsaPss(Sha512)) => &lc::RSA_PSS_2048_8192_SHA512,
            (KeyKind::Ed25519, Algorithm::Ed25519) => &lc::ED25519,
            _ => return Err(Rejection::BadSignature),
        };
        UnparsedPublicKey::new(verifier, &self.bytes)
            .verify(message, signature)
            .map_err(|_| Rejection::BadSignature)
    }
}

fn rsa_bits(info: &SubjectPublicKeyInfo<'_>) -> Option<u64> {
    let ParsedKey::RSA(key) = info.parsed().ok()? else {
        return None;
    };
    Some(x509_parser::num_bigint::BigUint::from_bytes_be(key.modulus).bits())
}

fn curve(info: &SubjectPublicKeyInfo<'_>) -> Option<KeyKind> {
    const UNCOMPRESSED: u8 = 4;
    if info.subject_public_key.data.first() != Some(&UNCOMPRESSED) {
        return None;
    }
    let name = info.algorithm.parameters.as_ref()?.as_oid().ok()?;
    match name.to_id_string().as_str() {
        "1.2.840.10045.3.1.7" => Some(KeyKind::P256),
        "1.3.132.0.34" => Some(KeyKind::P384),
        "1.3.132.0.35" => Some(KeyKind::P521),
        _ => None,
    }
}
