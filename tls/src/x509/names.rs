//! Subject alternative names (SANs): host name matching and name constraints.
use std::net::IpAddr;

use x509_parser::extensions::GeneralName;

use super::rejection::Rejection;

/// A DNS name that all members' certificates have and clients' do not. As `--peer-cert-allowed-hostname`, it keeps
/// clients off the peer port without a list of members, in etcd as well. RFC 6761 reserves `.invalid`.
pub const MEMBER_HOST: &str = "member.varve.invalid";

/// The four name types that Go evaluates, from a SAN extension or a list of constraints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Names {
    /// Without the SAN [`MEMBER_HOST`], so that no DNS response can match it to a peer's address.
    pub(crate) dns: Vec<String>,
    has_member_host: bool,
    emails: Vec<String>,
    uris: Vec<String>,
    /// Addresses. In a constraint, each is followed by its mask.
    ips: Vec<Vec<u8>>,
    /// Whether the list also had a name of another type.
    pub(super) has_others: bool,
}

impl Names {
    pub(super) fn alternative(list: &[GeneralName<'_>]) -> Option<Self> {
        let mut names = Self::collect(list.iter())?;
        names.has_member_host = names.dns.iter().any(|name| name == MEMBER_HOST);
        names.dns.retain(|name| name != MEMBER_HOST);
        let valid = names.addresses().count() == names.ips.len()
            && names.uris.iter().all(|uri| is_domain(uri_host(uri)));
        valid.then_some(names)
    }

    pub(super) fn constraints<'a>(list: impl Iterator<Item = &'a GeneralName<'a>>) -> Option<Self> {
        let names = Self::collect(list)?;
        let mut domains = names.dns.iter().chain(&names.uris);
        let valid = names.ips.iter().all(|range| is_cidr(range))
            && domains.all(|name| is_domain(name.strip_prefix('.').unwrap_or(name)));
        valid.then_some(names)
    }

    fn collect<'a>(list: impl Iterator<Item = &'a GeneralName<'a>>) -> Option<Self> {
        let ascii = |text: &str| text.is_ascii().then(|| text.to_owned());
        let mut names = Self::default();
        for name in list {
            match name {
                GeneralName::DNSName(text) => names.dns.push(ascii(text)?),
                GeneralName::RFC822Name(text) => names.emails.push(ascii(text)?),
                GeneralName::URI(text) => names.uris.push(ascii(text)?),
                GeneralName::IPAddress(bytes) => names.ips.push(bytes.to_vec()),
                // The tags of the three text types above.
                GeneralName::Invalid(tag, _) if [1, 2, 6].contains(&tag.0) => return None,
                _ => names.has_others = true,
            }
        }
        Some(names)
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_hosts() && self.emails.is_empty() && self.uris.is_empty()
    }

    pub(crate) fn has_hosts(&self) -> bool {
        self.all_dns().next().is_some() || !self.ips.is_empty()
    }

    fn all_dns(&self) -> impl Iterator<Item = &str> {
        let member = self.has_member_host.then_some(MEMBER_HOST);
        self.dns.iter().map(String::as_str).chain(member)
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.ips.iter().filter_map(|bytes| address(bytes))
    }

    /// Matches a host name or IP address. The common name is never consulted.
    pub(crate) fn verify_host(&self, host: &str) -> Result<(), Rejection> {
        let unbracketed = host
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        let matched = match unbracketed.unwrap_or(host).parse::<IpAddr>() {
            Ok(ip) => self.addresses().any(|own| own == ip.to_canonical()),
            Err(_) => self.all_dns().any(|pattern| matches_host(pattern, host)),
        };
        if matched {
            return Ok(());
        }
        if !self.has_hosts() {
            return Err(Rejection::NoNames(host.to_owned()));
        }
        #[expect(clippy::disallowed_methods, reason = "a valid DNS name is ASCII")]
        let dns = self.dns.iter().map(|name| name.escape_debug().to_string());
        let valid: Vec<String> = dns
            .chain(self.addresses().map(|ip| ip.to_string()))
            .collect();
        Err(Rejection::WrongHost {
            valid: valid.join(", "),
            host: host.to_owned(),
        })
    }
}

/// The names a CA may and may not sign for.
#[derive(Clone, Debug)]
pub(super) struct NameConstraints {
    pub(super) permitted: Names,
    pub(super) excluded: Names,
}

impl NameConstraints {
    pub(super) fn check(&self, names: &Names) -> Result<(), Rejection> {
        let Self {
            permitted,
            excluded,
        } = self;
        let require = |ok: bool, name: &str| {
            ok.then_some(())
                .ok_or_else(|| Rejection::NameConstraint(name.to_owned()))
        };
        for ip in &names.ips {
            let ok = allows(&permitted.ips, &excluded.ips, |range| in_range(ip, range));
            require(ok, &address(ip).map_or_default(|ip| ip.to_string()))?;
        }
        for name in names.all_dns() {
            let ok = is_domain(name)
                && allows(&permitted.dns, &excluded.dns, |domain| in_domain(name, domain))
                // A wildcard must not cover an excluded name either.
                && !excluded.dns.iter().any(|domain| matches_host(name, domain));
            require(ok, name)?;
        }
        for uri in &names.uris {
            let host = uri_host(uri);
            let is_name =
                !host.is_empty() && !host.starts_with('[') && host.parse::<IpAddr>().is_err();
            let ok = allows(&permitted.uris, &excluded.uris, |domain| {
                in_domain(host, domain)
            });
            require(is_name && ok, uri)?;
        }
        for email in &names.emails {
            let (user, host) = email.rsplit_once('@').unwrap_or_default();
            let ok = allows(&permitted.emails, &excluded.emails, |rule| {
                match rule.rsplit_once('@') {
                    Some((only, domain)) => user == only && host.eq_ignore_ascii_case(domain),
                    None => in_domain(host, rule),
                }
            });
            require(!user.is_empty() && is_domain(host) && ok, email)?;
        }
        Ok(())
    }
}

fn allows<T>(permitted: &[T], excluded: &[T], covers: impl Fn(&T) -> bool) -> bool {
    (permitted.is_empty() || permitted.iter().any(&covers)) && !excluded.iter().any(&covers)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let ip = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(ip.ok()?.to_canonical())
}

fn is_cidr(range: &[u8]) -> bool {
    let (network, mask) = range.split_at(range.len() / 2);
    let host_bits = mask
        .iter()
        .fold(0_u128, |bits, byte| bits << 8 | u128::from(!byte));
    network.len() == mask.len()
        && address(network).is_some()
        && host_bits.count_ones() == host_bits.trailing_ones()
}

fn in_range(ip: &[u8], range: &[u8]) -> bool {
    let (network, mask) = range.split_at(range.len() / 2);
    let mut bytes = ip.iter().zip(network).zip(mask);
    ip.len() == network.len() && bytes.all(|((ip, network), mask)| (ip ^ network) & mask == 0)
}

/// `example.com` covers itself and its subdomains, `.example.com` only the subdomains.
fn in_domain(name: &str, domain: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.strip_suffix(&domain.to_ascii_lowercase())
        .is_some_and(|rest| {
            rest.is_empty() || rest.ends_with('.') || domain.is_empty() || domain.starts_with('.')
        })
}

fn is_domain(name: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_graphic());
    name.is_empty() || name.split('.').all(is_label)
}

/// The host of a URI, or an empty string if it has none.
fn uri_host(uri: &str) -> &str {
    let (_scheme, rest) = uri.split_once(':').unwrap_or_default();
    let rest = rest.strip_prefix("//").unwrap_or_default();
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    host.split(':').next().unwrap_or_default()
}

/// A leading `*` matches exactly one label. Names that are not valid host names match literally.
fn matches_host(pattern: &str, host: &str) -> bool {
    let is_label = |label: &str| {
        let is_valid = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
        !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_valid)
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    if !name.is_empty() && pattern.eq_ignore_ascii_case(host) {
        return true;
    }
    name.split('.').all(is_label)
        && match (pattern.strip_prefix("*."), name.split_once('.')) {
            (Some(parent), Some((_, rest))) => parent.eq_ignore_ascii_case(rest),
            _ => pattern.eq_ignore_ascii_case(name),
        }
}
