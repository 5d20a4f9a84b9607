//! Finds the setting that an unknown variable or key is meant for.

use std::sync::LazyLock;

use super::words;
use crate::declare::Declaration;
use crate::flags::{DECLARATIONS, declaration};
use crate::spelling::{letters, typos};

const CLIENT_BLOCK: &str = "clienttransportsecurity";
const PEER_BLOCK: &str = "peertransportsecurity";

/// Names from etcd before 3.4, and abbreviations. They are too close to other programs' names to allow for typos.
const OTHER_NAMES: &[(&str, &str)] = &[
    ("archivekey", "archive-key-file"),
    ("archiveurl", "archive"),
    ("cafile", "trusted-ca-file"),
    ("certauth", "client-cert-auth"),
    ("clientauth", "client-cert-auth"),
    ("clientautotls", "auto-tls"),
    ("clientcafile", "trusted-ca-file"),
    ("clienttrustedcafile", "trusted-ca-file"),
    ("crlfile", "client-crl-file"),
    ("peercafile", "peer-trusted-ca-file"),
    ("peercertauth", "peer-client-cert-auth"),
    ("peerclientauth", "peer-client-cert-auth"),
    ("peerclientcrlfile", "peer-crl-file"),
    ("peertrustedca", "peer-trusted-ca-file"),
    ("trustedca", "trusted-ca-file"),
];

/// Every flag and key. A typo in the name of a harmless setting must not be taken for a similar protection.
static SPELLINGS: LazyLock<Vec<(String, &Declaration)>> = LazyLock::new(|| {
    let spellings = |setting: &'static Declaration| {
        let names = [
            Some(&setting.name),
            setting.key.as_ref(),
            setting.alias.as_ref(),
        ];
        let names = names.into_iter().flatten();
        names.map(move |name| (normalize(name), setting))
    };
    DECLARATIONS.iter().flat_map(spellings).collect()
});

/// Gives a TLS key the form of its flag, in which only the peers' side has a prefix.
fn normalize(name: &str) -> String {
    letters(name)
        .replace(CLIENT_BLOCK, "")
        .replace(PEER_BLOCK, "peer")
}

/// The setting that `name` is meant for. Words come before typos, because `PEER_CA_CERT_FILE` is not `PEER_CERT_FILE`.
pub(super) fn closest(name: &str, is_for_peers: bool) -> Option<&'static Declaration> {
    let by_words = words::meaning(name, is_for_peers).and_then(declaration);
    by_words.or_else(|| by_spelling(name, is_for_peers))
}

/// Removes the `ETCD_` or `VARVE_` of a variable, even if it has a typo.
pub(super) fn strip_prefix(name: &str) -> Option<&str> {
    let (prefix, rest) = name.split_once(['_', '-'])?;
    let prefix = letters(prefix);
    (prefix == "varve" || typos(&prefix, "etcd").is_some()).then_some(rest)
}

/// The setting whose name is closest to `name`, unless none is close.
fn by_spelling(name: &str, is_for_peers: bool) -> Option<&'static Declaration> {
    let mut name = normalize(name);
    if is_for_peers
        && !name.starts_with("peer")
        && let Some(setting) = by_spelling(&format!("peer{name}"), false)
    {
        return Some(setting);
    }
    if let Some((_, flag)) = OTHER_NAMES.iter().find(|(other, _)| *other == name) {
        name = normalize(flag);
    }
    let close = SPELLINGS
        .iter()
        .filter_map(|(spelling, setting)| Some((typos(&name, spelling)?, *setting)));
    close
        .min_by_key(|(typos, _)| *typos)
        .map(|(_, setting)| setting)
}

/// Whether a block is, or is meant to be, the peers' TLS settings.
pub(super) fn is_peer_block(block: &str) -> bool {
    let block = letters(block);
    block.contains("peer") || typos(&block, PEER_BLOCK).is_some()
}

/// Whether every key in a block is about TLS.
pub(super) fn is_tls_block(block: &str) -> bool {
    let block = letters(block);
    ["security", "tls", "ssl"]
        .iter()
        .any(|word| block.contains(word))
}

/// The setting that has exactly this key.
pub(super) fn of_key(path: &str) -> Option<&'static Declaration> {
    DECLARATIONS.iter().find(|setting| {
        let mut keys = setting.key.iter().chain(&setting.alias_key);
        keys.any(|key| key.eq_ignore_ascii_case(path))
    })
}
