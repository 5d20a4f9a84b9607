//! The protection that a value is evidently for, whatever its name.
//!
//! TLS, client authentication and encryption cannot work without a file. Recognizing that file does not depend on
//! foreseeing how someone may misname its setting.

use std::path::Path;

use varve_tls::{Certificate, PemBlock, directory};

use super::names;
use crate::file::settings::all_keys;
use crate::request::{Protection, Side, has_tls_url, is_off, is_protection};

/// A larger file is taken for something else. The bundle of all public CAs has about 220 KiB.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The protection that `value` configures, or that the file or directory of that name does.
pub(super) fn protection(value: &str, side: Side) -> Option<Protection> {
    let path = Path::new(value);
    match path.metadata() {
        Ok(file) if file.is_dir() => directory::ca(path)
            .is_file()
            .then_some(Protection::Tls(side)),
        Ok(_) => {
            let text = read(path)?;
            of_keys_and_certificates(&text, side).or_else(|| of_configuration(&text))
        }
        _ => match &*value.to_ascii_lowercase() {
            "mtls" | "mutual" => Some(Protection::Authentication(side)),
            _ => of_keys_and_certificates(value, side),
        },
    }
}

/// Whether `value` is, or names, a certificate that is not a CA's.
pub(super) fn is_leaf(value: &str) -> bool {
    let text = read(value.as_ref());
    let text = text.as_deref().unwrap_or(value);
    of_keys_and_certificates(text, Side::Clients) == Some(Protection::Tls(Side::Clients))
}

/// The text of a small file. Checking the type first keeps this from waiting for a pipe or a device.
pub(super) fn read(path: &Path) -> Option<String> {
    let file = path.metadata().ok()?;
    let is_small = file.is_file() && (1..=MAX_FILE_BYTES).contains(&file.len());
    let bytes = is_small.then(|| std::fs::read(path))?.ok()?;
    Some(encoding_rs::UTF_8.decode(&bytes).0.into_owned())
}

fn of_keys_and_certificates(text: &str, side: Side) -> Option<Protection> {
    if text.contains("AGE-SECRET-KEY-") {
        return Some(Protection::ArchiveEncryption);
    }
    // A leaf comes before its chain.
    let blocks = PemBlock::decode_all(text.as_bytes());
    blocks.iter().find_map(|block| match block.label() {
        "X509 CRL" => Some(Protection::Revocation(side)),
        "CERTIFICATE" if Certificate::from_der(block.der())?.is_ca() => {
            Some(Protection::Authentication(side))
        }
        "CERTIFICATE" => Some(Protection::Tls(side)),
        _ => None,
    })
}

/// Recognizes a configuration file that asks for a protection.
fn of_configuration(text: &str) -> Option<Protection> {
    let asks = |(path, value): &(String, String)| {
        names::of_key(path).is_some_and(|setting| {
            let is_url = setting.name.starts_with("listen-");
            is_protection(&setting.name)
                && !is_off(value)
                && setting.default != Some(value)
                && (!is_url || has_tls_url(value))
        })
    };
    let keys = all_keys(text);
    keys.iter().any(asks).then_some(Protection::ConfigFile)
}
