//! Path building and validation.
//!
//! Unlike in the Web PKI, a trusted certificate is more than a key: its validity period, CA flag,
//! path length and usages all apply. A leaf that is itself trusted needs no issuer.
use super::certificate::Certificate;
use super::policy;
use super::rejection::Rejection;

/// Bounds the work and the recursion depth that a peer's certificates can cause.
const MAX_CANDIDATES: usize = 100;

/// The extended key usage that every certificate in the path must allow.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// Verifies `leaf` at Unix time `now`. Returns the time at which the path it found expires.
pub(crate) fn verify(
    leaf: &Certificate,
    intermediates: &[Certificate],
    roots: &[Certificate],
    usage: Usage,
    now: i64,
) -> Result<i64, Rejection> {
    let mut search = Search {
        intermediates,
        roots,
        usage,
        now,
        budget: MAX_CANDIDATES,
    };
    search.check(leaf)?;
    if roots.iter().any(|root| root.der == leaf.der) {
        return check_path(&[leaf]);
    }
    search.extend(&[leaf], leaf)
}

struct Search<'a> {
    intermediates: &'a [Certificate],
    roots: &'a [Certificate],
    usage: Usage,
    now: i64,
    budget: usize,
}

impl<'a> Search<'a> {
    /// Searches depth first from `child`, the last certificate of `path`, to a root.
    fn extend(&mut self, path: &[&'a Certificate], child: &Certificate) -> Result<i64, Rejection> {
        let roots = self.roots.iter().map(|ca| (ca, true));
        let mut candidates: Vec<_> = roots
            .chain(self.intermediates.iter().map(|ca| (ca, false)))
            .filter(|(ca, _)| ca.subject.der == child.issuer.der)
            .filter(|(ca, _)| !path.iter().any(|used| is_same_entity(used, ca)))
            .collect();
        candidates.sort_by_key(|(ca, _)| ca.extensions.key_id != child.extensions.issuer_key_id);

        let mut first_error = None;
        for (issuer, is_root) in candidates {
            self.budget = self.budget.checked_sub(1).ok_or(Rejection::TooComplex)?;
            let longer = [path, &[issuer]].concat();
            let checked = child
                .verify_signed_by(issuer)
                .and_then(|()| check_issuer(issuer, is_root, path.len() - 1))
                .and_then(|()| self.check(issuer));
            let outcome = match checked {
                Ok(()) if is_root => check_path(&longer),
                Ok(()) => self.extend(&longer, issuer),
                Err(cause) => Err(Rejection::BadAuthority {
                    subject: issuer.subject.text.clone(),
                    cause: Box::new(cause),
                }),
            };
            match outcome {
                Ok(expires) => return Ok(expires),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| Rejection::UnknownAuthority(child.issuer.text.clone())))
    }

    /// The checks that apply at every position in a path.
    fn check(&self, certificate: &Certificate) -> Result<(), Rejection> {
        let Certificate {
            extensions,
            not_before,
            not_after,
            ..
        } = certificate;
        let subject = certificate.subject();
        if let Some(oid) = &extensions.unhandled_critical {
            return Err(Rejection::CriticalExtension(oid.clone()));
        }
        if !(not_before.timestamp()..=not_after.timestamp()).contains(&self.now) {
            return Err(Rejection::Expired(format!(
                "{subject:?} is valid from {not_before} to {not_after}"
            )));
        }
        let usage = match self.usage {
            Usage::Server if extensions.forbids_server_auth => "serverAuth",
            Usage::Client if extensions.forbids_client_auth => "clientAuth",
            _ => return Ok(()),
        };
        Err(Rejection::Usage {
            subject: subject.to_owned(),
            usage,
        })
    }
}

fn check_issuer(
    issuer: &Certificate,
    is_root: bool,
    intermediates_below: usize,
) -> Result<(), Rejection> {
    let extensions = &issuer.extensions;
    // Before version 3 there is no CA flag. Such a certificate may sign only if directly trusted.
    let is_ca = extensions.is_ca || (is_root && !issuer.is_v3);
    if !is_ca || extensions.forbids_signing {
        return Err(Rejection::NotACa);
    }
    let below = u32::try_from(intermediates_below).unwrap_or(u32::MAX);
    if extensions.max_path_len.is_some_and(|limit| below > limit) {
        return Err(Rejection::PathTooLong);
    }
    Ok(())
}

/// The checks that need the complete path, leaf first. Returns its expiry time.
fn check_path(path: &[&Certificate]) -> Result<i64, Rejection> {
    for (position, ca) in path.iter().enumerate() {
        if let Some(constraints) = &ca.extensions.constraints {
            for below in path.iter().take(position) {
                constraints.check(&below.extensions.names)?;
            }
        }
    }
    if let [leaf, intermediates @ .., _root] = path {
        let intermediates = intermediates.iter().rev().map(|ca| &ca.extensions.policies);
        if !policy::is_satisfied(intermediates, &leaf.extensions.policies) {
            return Err(Rejection::Policy);
        }
    }
    Ok(path
        .iter()
        .map(|c| c.not_after.timestamp())
        .fold(i64::MAX, i64::min))
}

/// Detects cycles, including those through cross-signed copies of a CA.
fn is_same_entity(a: &Certificate, b: &Certificate) -> bool {
    a.subject.der == b.subject.der
        && a.public_key_der() == b.public_key_der()
        && a.extensions.names == b.extensions.names
}
