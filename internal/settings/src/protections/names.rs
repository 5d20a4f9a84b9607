//! Finds the setting that a variable or a key names, exactly or with a typo.

use std::sync::LazyLock;

use super::readings;
use crate::argv::variable_of;
use crate::declare::Declaration;
use crate::flags::DECLARATIONS;
use crate::request::Side;
use crate::spelling::{letters, typos};

const CLIENT_BLOCK: &str = "clienttransportsecurity";
const PEER_BLOCK: &str = "peertransportsecurity";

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

/// Removes the `ETCD_` or `VARVE_` of a variable, even if it has a typo.
pub(super) fn strip_prefix(name: &str) -> Option<&str> {
    let is_prefix = |prefix: &str| {
        let prefix = letters(prefix);
        typos(&prefix, "etcd").or(typos(&prefix, "varve")).is_some()
    };
    let separated = name.split_once(['_', '-']).filter(|it| is_prefix(it.0));
    // Without a separator, only an exact rest tells the name from another program's, such as ETCDCTL_CERT.
    let mut splits = (4..=6).filter_map(|at| name.split_at_checked(at));
    separated
        .or_else(|| {
            splits.find(|(prefix, rest)| {
                is_prefix(prefix) && !rest.is_empty() && readings::is_exact(rest)
            })
        })
        .map(|(_, rest)| rest)
}

/// The setting whose name is closest to `name`, unless none is close.
pub(super) fn closest(name: &str, side: Side) -> Option<&'static Declaration> {
    let name = normalize(name);
    if side == Side::Peers
        && !name.starts_with("peer")
        && let Some(setting) = closest(&format!("peer{name}"), Side::Clients)
    {
        return Some(setting);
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

/// The setting that has exactly this variable.
pub(super) fn of_variable(name: &str) -> Option<&'static Declaration> {
    let settings = DECLARATIONS.iter();
    settings.filter(|setting| setting.has_flag).find(|setting| {
        let mut flags = std::iter::once(&setting.name).chain(&setting.alias);
        flags.any(|flag| variable_of(flag) == name)
    })
}
