//! Issues and renews X.509 certificates, without file I/O.
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData,
    SignatureAlgorithm,
};
use x509_parser::asn1_rs::{Oid, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Name;

use super::args::Subject;

/// Certificates are backdated, so that a host with a slow clock accepts them at once.
const CLOCK_SKEW: Duration = Duration::from_hours(1);
const SIGNATURE_ALGORITHMS: [&dyn VerificationAlgorithm; 10] = [
    &signature::ECDSA_P256_SHA256_ASN1,
    &signature::ECDSA_P256_SHA384_ASN1,
    &signature::ECDSA_P384_SHA256_ASN1,
    &signature::ECDSA_P384_SHA384_ASN1,
    &signature::ECDSA_P521_SHA256_ASN1,
    &signature::ECDSA_P521_SHA512_ASN1,
    &signature::ED25519,
    &signature::RSA_PKCS1_2048_8192_SHA256,
    &signature::RSA_PKCS1_2048_8192_SHA384,
    &signature::RSA_PKCS1_2048_8192_SHA512,
];

/// A new certificate and its private key, in PEM.
pub(super) struct Issued {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// A CA with its signing key.
pub(super) struct Ca {
    issuer: Issuer<'static, KeyPair>,
    subject: Vec<u8>,
    has_key_id: bool,
    pub(super) expiry: SystemTime,
    pub(super) days: u32,
}

impl Ca {
    pub(super) fn generate(expiry: SystemTime) -> Result<Issued> {
        // A unique name distinguishes the old and the new CA during a rotation.
        let name = format!("Varve CA {:08x}", fastrand::u32(..));
        let mut params = params(common_name(&name), expiry)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        Ok(Issued {
            certificate: params.self_signed(&key)?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// Selects the certificate in `bundle` that belongs to `key` and expires last.
    pub(super) fn new(bundle: &[X509Certificate<'_>], key: KeyPair) -> Result<Self> {
        let certificate = bundle
            .iter()
            .filter(|c| *c.public_key().subject_public_key.data == *key.public_key_raw())
            .max_by_key(|c| expiry(c))
            .context("ca.key does not match ca.crt")?;
        ensure!(certificate.is_ca(), "ca.crt is not a CA certificate");
        let key_id = certificate.extensions().iter().find_map(|extension| {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
                _ => None,
            }
        });
        let has_key_id = key_id.is_some();
        let mut params = CertificateParams::default();
        params.distinguished_name = copy_name(certificate.subject())?;
        params.key_identifier_method = KeyIdMethod::PreSpecified(key_id.unwrap_or_default());
        Ok(Self {
            issuer: Issuer::new(params, key),
            subject: certificate.subject().as_raw().to_vec(),
            has_key_id,
            expiry: expiry(certificate),
            days: days(certificate),
        })
    }

    pub(super) fn issue(&self, subject: &Subject, expiry: SystemTime) -> Result<Issued> {
        let mut params = params(common_name(&subject.name), expiry)?;
        params.subject_alt_names = CertificateParams::new(subject.hosts.clone())?.subject_alt_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = self.has_key_id;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Members are also clients of their peers.
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !subject.hosts.is_empty() {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate()?;
        let signed = params.signed_by(&key, &self.issuer)?;
        let (_, new) = parse_x509_certificate(signed.der())?;
        ensure!(
            self.has_signed(&new),
            "the CA's subject has an unsupported structure"
        );
        Ok(Issued {
            certificate: signed.pem(),
            key: key.serialize_pem(),
        })
    }

    /// Returns a copy of `old` in PEM, with a new validity period. A CA keeps its serial number, because the authority key
    /// identifier of its certificates may include it.
    pub(super) fn renew(&self, old: &X509Certificate<'_>, expiry: SystemTime) -> Result<String> {
        ensure!(
            self.has_signed(old),
            "it was issued by another CA, or with an unsupported signature algorithm"
        );
        let mut params = params(copy_name(old.subject())?, expiry)?;
        if old.is_ca() {
            params.serial_number = Some(old.raw_serial().to_vec().into());
        }
        for extension in old.extensions() {
            let mut copy =
                CustomExtension::from_oid_content(&arcs(&extension.oid)?, extension.value.to_vec());
            copy.set_criticality(extension.critical);
            params.custom_extensions.push(copy);
        }
        let key = PublicKey::of(old)?;
        let signed = params.signed_by(&key, &self.issuer)?;
        let (_, new) = parse_x509_certificate(signed.der())?;
        ensure!(
            self.has_signed(&new) && new.subject().as_raw() == old.subject().as_raw(),
            "its subject or issuer has an unsupported structure"
        );
        ensure!(
            !old.is_ca() || new.raw_serial() == old.raw_serial(),
            "its serial number is negative or malformed, and cannot be kept; rotate the CA instead"
        );
        Ok(signed.pem())
    }

    fn has_signed(&self, certificate: &X509Certificate<'_>) -> bool {
        certificate.issuer().as_raw() == self.subject
            && SIGNATURE_ALGORITHMS.into_iter().any(|algorithm| {
                UnparsedPublicKey::new(algorithm, self.issuer.key().public_key_raw())
                    .verify(
                        certificate.tbs_certificate.as_ref(),
                        &certificate.signature_value.data,
                    )
                    .is_ok()
            })
    }
}

/// The key of an existing certificate, so that a renewal does not need the private key.
struct PublicKey<'a>(&'a [u8], &'static SignatureAlgorithm);

impl<'a> PublicKey<'a> {
    fn of(certificate: &'a X509Certificate<'_>) -> Result<Self> {
        let info = certificate.public_key();
        let algorithms = [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_ECDSA_P521_SHA512,
            &rcgen::PKCS_ED25519,
            &rcgen::PKCS_RSA_SHA256,
        ];
        algorithms
            .into_iter()
            .map(|algorithm| Self(&info.subject_public_key.data, algorithm))
            .find(|key| key.subject_public_key_info() == info.raw)
            .context("unsupported key type")
    }
}

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.1
    }
}

pub(super) fn expiry(certificate: &X509Certificate<'_>) -> SystemTime {
    certificate.validity().not_after.to_datetime().into()
}

/// The validity period in whole days. It excludes the backdating, so that renewals do not lengthen it.
pub(super) fn days(certificate: &X509Certificate<'_>) -> u32 {
    let start = SystemTime::from(certificate.validity().not_before.to_datetime()) + CLOCK_SKEW;
    let period = expiry(certificate)
        .duration_since(start)
        .unwrap_or_default();
    u32::try_from(period.as_secs().div_ceil(86_400).max(1)).unwrap_or(u32::MAX)
}

fn params(subject: DistinguishedName, expiry: SystemTime) -> Result<CertificateParams> {
    // rcgen's default is derived from the key, so a renewal would repeat it.
    let mut serial = vec![0; 16];
    aws_lc_rs::rand::fill(&mut serial)
        .map_err(|_| anyhow!("failed to generate a serial number"))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = subject;
    params.serial_number = Some(serial.into());
    params.not_before = (SystemTime::now() - CLOCK_SKEW).into();
    params.not_after = expiry.into();
    Ok(params)
}

fn common_name(text: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, text);
    name
}

/// Keeps the string types, because verifiers compare names byte by byte. rcgen cannot represent repeated
/// attributes, so callers check the signed result.
fn copy_name(name: &X509Name<'_>) -> Result<DistinguishedName> {
    let mut copy = DistinguishedName::new();
    for attribute in name.iter_attributes() {
        let value = match (attribute.attr_value().tag(), attribute.as_str()) {
            (Tag::Utf8String, Ok(text)) => DnValue::Utf8String(text.to_owned()),
            (Tag::PrintableString, Ok(text)) => DnValue::PrintableString(text.try_into()?),
            (Tag::Ia5String, Ok(text)) => DnValue::Ia5String(text.try_into()?),
            _ => bail!("the subject has an unsupported string type"),
        };
        copy.push(DnType::from_oid(&arcs(attribute.attr_type())?), value);
    }
    Ok(copy)
}

fn arcs(oid: &Oid<'_>) -> Result<Vec<u64>> {
    let arcs: Vec<_> = oid.iter().into_iter().flatten().collect();
    // The DER encoder panics on other prefixes.
    ensure!(
        matches!(arcs[..], [0..=2, 0..40, ..]),
        "unsupported object identifier {oid}"
    );
    Ok(arcs)
}
