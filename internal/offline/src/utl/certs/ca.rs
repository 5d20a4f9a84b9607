//! Issues and renews X.509 certificates, without file I/O.
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
};
use varve_tls::directory::{MEMBER_HOST, verify_path};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

use super::args::Subject;
use super::der::{Fields, pem};

/// Certificates are backdated, so that a host with a slow clock accepts them at once.
const CLOCK_SKEW: Duration = Duration::from_hours(1);
/// etcd 3.5.1 is so slow with larger curves that a busy member's handshakes time out until it loses its peers.
const KEY_TYPE: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;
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
    /// Whether the CA's name constraints kept [`MEMBER_HOST`] out of a member's certificate.
    pub(super) lacks_member_host: bool,
}

/// A CA with its signing key.
pub(super) struct Ca {
    issuer: Issuer<'static, KeyPair>,
    subject: Vec<u8>,
    /// This CA and its issuers in `ca.crt`.
    path: Vec<Authority>,
    has_key_id: bool,
    pub(super) expiry: SystemTime,
    pub(super) days: u32,
}

/// A CA's certificate.
struct Authority {
    der: Vec<u8>,
    subject: Vec<u8>,
    is_root: bool,
}

impl Ca {
    pub(super) fn generate(expiry: SystemTime) -> Result<Issued> {
        // A unique name distinguishes the old and the new CA during a rotation.
        let name = format!("Varve CA {:08x}", fastrand::u32(..));
        let mut params = params(distinguished_name(DnType::CommonName, &name), expiry)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(KEY_TYPE)?;
        Ok(Issued {
            certificate: params.self_signed(&key)?.pem(),
            lacks_member_host: false,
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
        params.key_identifier_method = KeyIdMethod::PreSpecified(key_id.unwrap_or_default());
        let path = path(certificate, bundle);
        let authority = |certificate: &&X509Certificate<'_>| Authority {
            der: certificate.as_raw().to_vec(),
            subject: certificate.subject().as_raw().to_vec(),
            is_root: is_self_issued(certificate),
        };
        Ok(Self {
            issuer: Issuer::new(params, key),
            subject: certificate.subject().as_raw().to_vec(),
            has_key_id,
            path: path.iter().map(authority).collect(),
            expiry: path
                .iter()
                .map(|ca| expiry(ca))
                .fold(expiry(certificate), SystemTime::min),
            days: days(certificate),
        })
    }

    /// Whether the CA is self-signed, so that it can renew itself.
    pub(super) fn is_root(&self) -> bool {
        self.path[0].is_root
    }

    /// Issues a certificate, followed by its chain. Fails unless it verifies, as under a CA's name constraints.
    pub(super) fn issue(&self, subject: &Subject, expiry: SystemTime) -> Result<Issued> {
        let key = KeyPair::generate_for(KEY_TYPE)?;
        let plain = self.sign(subject, &subject.hosts, &key, expiry)?;
        self.verify(&plain)?;
        let mut marked = None;
        if !subject.hosts.is_empty() {
            let hosts = [&subject.hosts[..], &[MEMBER_HOST.to_owned()]].concat();
            marked = Some(self.sign(subject, &hosts, &key, expiry)?);
        }
        let lacks_member_host = marked.take_if(|der| self.verify(der).is_err()).is_some();
        Ok(Issued {
            certificate: self.with_chain(&marked.unwrap_or(plain), &[]),
            key: key.serialize_pem(),
            lacks_member_host,
        })
    }

    fn sign(
        &self,
        subject: &Subject,
        hosts: &[String],
        key: &KeyPair,
        expiry: SystemTime,
    ) -> Result<Vec<u8>> {
        let attribute = if subject.has_common_name {
            DnType::CommonName
        } else {
            DnType::OrganizationalUnitName
        };
        let mut params = params(distinguished_name(attribute, &subject.name), expiry)?;
        params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = self.has_key_id;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Members are also clients of their peers.
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !hosts.is_empty() {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let draft = params.signed_by(key, &self.issuer)?;
        let (_, draft) = parse_x509_certificate(draft.der())?;
        let mut fields = Fields::of(&draft)?;
        fields.issuer = &self.subject;
        fields.sign(self.issuer.key())
    }

    fn verify(&self, leaf: &[u8]) -> Result<()> {
        let mut path = vec![leaf];
        path.extend(self.path.iter().map(|ca| ca.der.as_slice()));
        verify_path(&path).map_err(|cause| anyhow!("it would be rejected: {cause}"))
    }

    /// Appends the intermediate CAs, so that a client needs only the root. Those in `old_chain` that `ca.crt` lacks are kept.
    fn with_chain(&self, leaf: &[u8], old_chain: &[X509Certificate<'_>]) -> String {
        let intermediates = || self.path.iter().filter(|ca| !ca.is_root);
        let kept = old_chain
            .iter()
            .filter(|old| !intermediates().any(|ca| ca.subject == old.subject().as_raw()));
        let mut text = pem(leaf);
        text.extend(intermediates().map(|ca| pem(&ca.der)));
        text.extend(kept.map(|old| pem(old.as_raw())));
        text
    }

    /// Returns a copy of `old` and its chain in PEM, with a new validity period. It keeps the serial number, so a CRL
    /// revokes every copy of a key's certificate or none. An authority key identifier may also include a CA's number.
    pub(super) fn renew(
        &self,
        old: &X509Certificate<'_>,
        chain: &[X509Certificate<'_>],
        expiry: SystemTime,
    ) -> Result<String> {
        ensure!(
            self.has_signed(old),
            "it was issued by another CA, or with an unsupported signature algorithm"
        );
        ensure!(
            old.raw_serial().first().is_some_and(|byte| *byte < 0x80),
            "its serial number is negative, which etcd rejects; {}",
            if old.is_ca() {
                "rotate the CA instead"
            } else {
                "delete it and its key, and create them again"
            }
        );
        let draft = params(DistinguishedName::new(), expiry)?.self_signed(self.issuer.key())?;
        let (_, draft) = parse_x509_certificate(draft.der())?;
        let (new, mut fields) = (Fields::of(&draft)?, Fields::of(old)?);
        fields.algorithm = new.algorithm;
        fields.validity = new.validity;
        Ok(self.with_chain(&fields.sign(self.issuer.key())?, chain))
    }

    fn has_signed(&self, certificate: &X509Certificate<'_>) -> bool {
        certificate.issuer().as_raw() == self.subject
            && is_signed_by(certificate, self.issuer.key().public_key_raw())
    }
}

/// Returns `ca` and its issuers in `bundle`, up to a root or to the first issuer that is missing.
fn path<'a, 'b>(
    ca: &'a X509Certificate<'b>,
    bundle: &'a [X509Certificate<'b>],
) -> Vec<&'a X509Certificate<'b>> {
    let (mut path, mut child) = (vec![ca], ca);
    while !is_self_issued(child) {
        let issuers = bundle.iter().filter(|issuer| {
            issuer.subject().as_raw() == child.issuer().as_raw()
                && !path.iter().any(|used| used.as_raw() == issuer.as_raw())
        });
        // A CA that has changed its key may keep its name.
        let rank = |issuer: &&X509Certificate<'_>| {
            let key = &issuer.public_key().subject_public_key.data;
            (is_signed_by(child, key), expiry(issuer))
        };
        let Some(issuer) = issuers.max_by_key(rank) else {
            break;
        };
        path.push(issuer);
        child = issuer;
    }
    path
}

fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

fn is_signed_by(certificate: &X509Certificate<'_>, key: &[u8]) -> bool {
    SIGNATURE_ALGORITHMS.into_iter().any(|algorithm| {
        UnparsedPublicKey::new(algorithm, key)
            .verify(
                certificate.tbs_certificate.as_ref(),
                &certificate.signature_value.data,
            )
            .is_ok()
    })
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

fn distinguished_name(attribute: DnType, text: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(attribute, text);
    name
}
