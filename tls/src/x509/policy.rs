//! Certificate policy processing (RFC 5280, section 6.1).
//!
//! etcd requires no particular policy, so a chain fails only if a CA demands an explicit policy
//! and none reaches the leaf. That needs only the current level of the RFC's policy tree.
use std::collections::BTreeSet;

const ANY: &str = "2.5.29.32.0";

/// The policy extensions of one certificate. Policies are dotted OIDs.
#[derive(Clone, Debug, Default)]
pub(super) struct Policies {
    pub(super) asserted: Vec<String>,
    /// Pairs of the issuer's policy and the subject's equivalent.
    pub(super) mappings: Vec<(String, String)>,
    pub(super) require_explicit: Option<u32>,
    pub(super) inhibit_mapping: Option<u32>,
    pub(super) inhibit_any: Option<u32>,
    pub(super) self_issued: bool,
}

impl Policies {
    /// The policies that remain valid at this certificate.
    fn narrow<'a>(&'a self, expected: &BTreeSet<&'a str>, any_allowed: bool) -> BTreeSet<&'a str> {
        let mut valid = BTreeSet::new();
        for policy in self.asserted.iter().map(String::as_str) {
            if policy == ANY {
                if any_allowed {
                    valid.extend(expected);
                }
            } else if expected.contains(policy) || expected.contains(ANY) {
                valid.insert(policy);
            }
        }
        valid
    }
}

/// `intermediates` runs from the root's child down to the leaf's issuer.
pub(super) fn is_satisfied<'a>(
    intermediates: impl Iterator<Item = &'a Policies>,
    leaf: &'a Policies,
) -> bool {
    let mut expected = BTreeSet::from([ANY]);
    // Certificates left until each restriction takes effect.
    let (mut explicit, mut mapping, mut any) = (u32::MAX, u32::MAX, u32::MAX);
    for ca in intermediates {
        let valid = ca.narrow(&expected, any > 0 || ca.self_issued);
        expected.clone_from(&valid);
        for (from, _) in &ca.mappings {
            expected.remove(from.as_str());
        }
        if mapping > 0 && !valid.is_empty() {
            for (from, to) in &ca.mappings {
                if from == ANY || to == ANY {
                    return false;
                }
                if valid.contains(from.as_str()) || valid.contains(ANY) {
                    expected.insert(to);
                }
            }
        }
        let count_down = |left: u32, limit: Option<u32>| {
            let left = left.saturating_sub(u32::from(!ca.self_issued));
            left.min(limit.unwrap_or(left))
        };
        explicit = count_down(explicit, ca.require_explicit);
        mapping = count_down(mapping, ca.inhibit_mapping);
        any = count_down(any, ca.inhibit_any);
    }
    let required = explicit <= 1 || leaf.require_explicit == Some(0);
    !required || !leaf.narrow(&expected, any > 0).is_empty()
}
