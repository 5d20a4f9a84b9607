//! A decoded certificate, reduced to the fields that verification needs.
use std::collections::HashSet;
use std::time::SystemTime;

use x509_parser::asn1_rs::{Any, Tag};
use x509_parser::extensions::{GeneralSubtree, ParsedExtension, X509Extension};
use x509_parser::num_bigint::BigUint;
use x509_parser::time::ASN1Time;
use x509_parser::x509::{X509Name, X509Version};

use super::names::{NameConstraints, Names};
use super::policy::Policies;
use super::rejection::Rejection;
use super::signature::{Algorithm, PublicKey};

/// Extensions that must decode because Go reads them. Any other may be malformed unless critical.
const EVALUATED: [&str; 13] = [
    "2.5.29.14",         // subjectKeyIdentifier
    "2.5.29.15",         // keyUsage
    "2.5.29.17",         // subjectAltName
    "2.5.29.19",         // basicConstraints
    "2.5.29.30",         // nameConstraints
    "2.5.29.31",         // cRLDistributionPoints
    "2.5.29.32",         // certificatePolicies
    "2.5.29.33",         // policyMappings
    "2.5.29.35",         // authorityKeyIdentifier
    "2.5.29.36",         // policyConstraints
    "2.5.29.37",         // extKeyUsage
    "2.5.29.54",         // inhibitAnyPolicy
    "1.3.6.1.5.5.7.1.1", // authorityInfoAccess
];
const EMPTY_SEQUENCE: &[u8] = &[0x30, 0];

/// An X.509 certificate of version 1, 2 or 3. Decoding does not verify it.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub(crate) der: Vec<u8>,
    pub(crate) serial: BigUint,
    pub(crate) subject: Name,
    pub(super) issuer: Name,
    pub(super) not_before: ASN1Time,
    pub(super) not_after: ASN1Time,
    pub(super) is_v3: bool,
    pub(crate) extensions: Extensions,
    spki: Vec<u8>,
    // An unsupported algorithm is an error only when used: a root's own signature never is.
    key: Result<PublicKey, Rejection>,
    algorithm: Result<Algorithm, Rejection>,
    signed: Vec<u8>,
    signature: Vec<u8>,
}

/// A distinguished name.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) der: Vec<u8>,
    pub(super) text: String,
    common: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Extensions {
    pub(crate) names: Names,
    pub(crate) is_ca: bool,
    pub(super) max_path_len: Option<u32>,
    pub(super) forbids_signing: bool,
    pub(super) forbids_server_auth: bool,
    pub(super) forbids_client_auth: bool,
    pub(super) key_id: Option<Vec<u8>>,
    pub(super) issuer_key_id: Option<Vec<u8>>,
    pub(super) constraints: Option<NameConstraints>,
    pub(super) policies: Policies,
    pub(super) unhandled_critical: Option<String>,
}

impl Certificate {
    /// Decodes a certificate, or returns `None` if `der` is not one.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        Self::parse(der).ok()
    }

    pub(crate) fn parse(der: &[u8]) -> Result<Self, Rejection> {
        let (rest, parsed) = x509_parser::parse_x509_certificate(der).map_err(malformed)?;
        if !rest.is_empty() {
            return Err(malformed("trailing data"));
        }
        if parsed.version.0 > X509Version::V3.0 {
            return Err(malformed("invalid version"));
        }
        if parsed
            .raw_serial()
            .first()
            .is_some_and(|&byte| byte >= 0x80)
        {
            return Err(malformed("negative serial number"));
        }
        if parsed.signature != parsed.signature_algorithm {
            return Err(malformed("the inner and outer signature algorithms differ"));
        }
        let is_v3 = parsed.version == X509Version::V3;
        let mut extensions = Extensions::parse(if is_v3 { parsed.extensions() } else { &[] })?;
        extensions.policies.self_issued = parsed.subject.as_raw() == parsed.issuer.as_raw();
        Ok(Self {
            der: der.to_vec(),
            serial: parsed.serial.clone(),
            subject: Name::parse(&parsed.subject)?,
            issuer: Name::parse(&parsed.issuer)?,
            not_before: parsed.validity.not_before,
            not_after: parsed.validity.not_after,
            is_v3,
            extensions,
            spki: parsed.subject_pki.raw.to_vec(),
            key: PublicKey::parse(&parsed.subject_pki),
            algorithm: Algorithm::parse(&parsed.signature_algorithm),
            signed: parsed.tbs_certificate.as_ref().to_vec(),
            signature: parsed.signature_value.data.to_vec(),
        })
    }

    /// The subject's distinguished name, for display. It may contain control characters.
    pub fn subject(&self) -> &str {
        &self.subject.text
    }

    /// Whether it is a CA's certificate.
    pub fn is_ca(&self) -> bool {
        self.extensions.is_ca || !self.is_v3 && self.subject.der == self.issuer.der
    }

    /// The subject's common name (CN), unless empty. If there are several, the last one counts, as in etcd.
    pub fn common_name(&self) -> Option<&str> {
        self.subject
            .common
            .as_deref()
            .filter(|name| !name.is_empty())
    }

    /// The end of the validity period.
    pub fn not_after(&self) -> SystemTime {
        self.not_after.to_datetime().into()
    }

    /// The DER-encoded `SubjectPublicKeyInfo`.
    pub fn public_key_der(&self) -> &[u8] {
        &self.spki
    }

    /// Explains why the key's type or size is not supported, or returns `None` if it is.
    pub fn unsupported_key(&self) -> Option<String> {
        self.key.as_ref().err().map(ToString::to_string)
    }

    pub(crate) fn key(&self) -> Result<&PublicKey, Rejection> {
        self.key.as_ref().map_err(Clone::clone)
    }

    pub(super) fn verify_signed_by(&self, issuer: &Self) -> Result<(), Rejection> {
        issuer
            .key()?
            .verify(self.algorithm.clone()?, &self.signed, &self.signature)
    }
}

impl Name {
    fn parse(name: &X509Name<'_>) -> Result<Self, Rejection> {
        if name
            .iter_attributes()
            .any(|part| string(part.attr_value()).is_none())
        {
            return Err(malformed("invalid string in a distinguished name"));
        }
        Ok(Self {
            der: name.as_raw().to_vec(),
            text: name
                .to_string_with_registry(x509_parser::objects::oid_registry())
                .unwrap_or_else(|_| {
                    let parts = name
                        .iter_attributes()
                        .filter_map(|part| string(part.attr_value()));
                    parts.collect::<Vec<_>>().join(", ")
                }),
            common: name
                .iter_common_name()
                .last()
                .and_then(|part| string(part.attr_value())),
        })
    }
}

/// Decodes an ASN.1 string. A common name selects an etcd user, so this must agree with Go.
fn string(value: &Any<'_>) -> Option<String> {
    let latin1_if = |is_valid: fn(&u8) -> bool| {
        let text = value.data.iter().copied().map(char::from);
        value.data.iter().all(is_valid).then(|| text.collect())
    };
    match value.tag() {
        Tag::Utf8String => String::from_utf8(value.data.to_vec()).ok(),
        Tag::T61String => latin1_if(|_| true),
        Tag::Ia5String => latin1_if(u8::is_ascii),
        Tag::NumericString => latin1_if(|b| b.is_ascii_digit() || *b == b' '),
        Tag::PrintableString => {
            latin1_if(|b| b.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(b))
        }
        Tag::BmpString => {
            let data = value.data.strip_suffix(&[0, 0]).unwrap_or(value.data);
            let decode =
                |unit: &[u8]| char::from_u32(u16::from_be_bytes(unit.try_into().ok()?).into());
            data.chunks(2).map(decode).collect()
        }
        _ => None,
    }
}

impl Extensions {
    fn parse(list: &[X509Extension<'_>]) -> Result<Self, Rejection> {
        let mut extensions = Self::default();
        let mut seen = HashSet::new();
        for extension in list {
            let oid = extension.oid.to_id_string();
            if !seen.insert(&extension.oid) {
                return Err(malformed(format!("duplicate extension {oid}")));
            }
            let invalid = || malformed(format!("invalid extension {oid}"));
            let handled = EVALUATED.contains(&oid.as_str())
                && extensions.add(extension).ok_or_else(invalid)?;
            if extension.critical && !handled {
                extensions.unhandled_critical = Some(oid);
            }
        }
        Ok(extensions)
    }

    /// Returns whether the extension may be marked critical, or `None` if it is invalid.
    fn add(&mut self, extension: &X509Extension<'_>) -> Option<bool> {
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(basic) => {
                self.is_ca = basic.ca;
                self.max_path_len = basic.path_len_constraint;
            }
            ParsedExtension::KeyUsage(usage) => {
                self.forbids_signing = usage.flags != 0 && !usage.key_cert_sign();
            }
            ParsedExtension::ExtendedKeyUsage(usage) => {
                let restricted = !usage.any && extension.value != EMPTY_SEQUENCE;
                self.forbids_server_auth = restricted && !usage.server_auth;
                self.forbids_client_auth = restricted && !usage.client_auth;
            }
            ParsedExtension::SubjectAlternativeName(names) => {
                self.names = Names::alternative(&names.general_names)?;
                return Some(!self.names.is_empty());
            }
            ParsedExtension::NameConstraints(lists) => {
                let permitted = subtrees(lists.permitted_subtrees.as_deref())?;
                let excluded = subtrees(lists.excluded_subtrees.as_deref())?;
                let handled = !permitted.has_others && !excluded.has_others;
                if handled && permitted.is_empty() && excluded.is_empty() {
                    return None;
                }
                self.constraints = Some(NameConstraints {
                    permitted,
                    excluded,
                });
                return Some(handled);
            }
            ParsedExtension::CertificatePolicies(list) => {
                self.policies.asserted = list.iter().map(|p| p.policy_id.to_id_string()).collect();
            }
            ParsedExtension::PolicyMappings(list) => {
                for pair in &list.mappings {
                    let (from, to) = (&pair.issuer_domain_policy, &pair.subject_domain_policy);
                    self.policies
                        .mappings
                        .push((from.to_id_string(), to.to_id_string()));
                }
            }
            ParsedExtension::PolicyConstraints(limits) => {
                self.policies.require_explicit = limits.require_explicit_policy;
                self.policies.inhibit_mapping = limits.inhibit_policy_mapping;
            }
            ParsedExtension::InhibitAnyPolicy(limit) => {
                self.policies.inhibit_any = Some(limit.skip_certs);
            }
            ParsedExtension::SubjectKeyIdentifier(id) if !extension.critical => {
                self.key_id = Some(id.0.to_vec());
            }
            ParsedExtension::AuthorityKeyIdentifier(id) if !extension.critical => {
                self.issuer_key_id = id.key_identifier.as_ref().map(|id| id.0.to_vec());
            }
            ParsedExtension::AuthorityInfoAccess(_) if !extension.critical => {}
            ParsedExtension::CRLDistributionPoints(_) => {}
            // Some tools write empty lists, which Go accepts.
            ParsedExtension::ParseError { .. } if extension.value == EMPTY_SEQUENCE => {
                return Some(false);
            }
            _ => return None,
        }
        Some(true)
    }
}

fn subtrees(list: Option<&[GeneralSubtree<'_>]>) -> Option<Names> {
    Names::constraints(list.unwrap_or_default().iter().map(|tree| &tree.base))
}

fn malformed(cause: impl ToString) -> Rejection {
    Rejection::Malformed(cause.to_string())
}
