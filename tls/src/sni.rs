//! Hides a server name (SNI) that rustls would reject, such as `host:2379`. Go accepts any, and Varve uses none.
//!
//! rustls 0.23 has no option for this. [`hide`] therefore changes the extension's type to one that rustls ignores, and
//! [`restore`] changes it back wherever the handshake transcript is hashed or verified.
//!
//! # Invariants
//! 1. `restore` exactly reverses `hide`, so the handshake authenticates the bytes that were received.
//! 2. Neither applies to a connection with a valid server name or without one.
#![warn(clippy::indexing_slicing, clippy::as_conversions)]
use std::borrow::Cow;
use std::sync::LazyLock;

use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs};
use rustls::pki_types::ServerName;
use rustls::{SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite};

const CLIENT_HELLO: u8 = 1;
const SERVER_NAME: [u8; 2] = [0, 0];
/// An extension type from the private use range.
const HIDDEN: [u8; 2] = [0xff, 0x76];

/// Hides the invalid server name of a ClientHello. Returns false, and changes nothing, for any other message.
pub(super) fn hide(message: &mut [u8]) -> bool {
    let Some((at, [_, _, _, _, _, name @ ..])) = extension(message, SERVER_NAME) else {
        return false;
    };
    if ServerName::try_from(name).is_ok() || extension(message, HIDDEN).is_some() {
        return false;
    }
    set_type(message, at, HIDDEN);
    true
}

/// Reverses [`hide`] in handshake messages that start with a ClientHello.
pub(super) fn restore(messages: &[u8]) -> Cow<'_, [u8]> {
    let mut restored = Cow::Borrowed(messages);
    if let Some((at, _)) = extension(messages, HIDDEN) {
        set_type(restored.to_mut(), at, SERVER_NAME);
    }
    restored
}

fn set_type(message: &mut [u8], at: usize, kind: [u8; 2]) {
    for (byte, value) in message.iter_mut().skip(at).zip(kind) {
        *byte = value;
    }
}

/// The offset and the data of an extension of the complete ClientHello at the start of `messages`.
fn extension(messages: &[u8], kind: [u8; 2]) -> Option<(usize, &[u8])> {
    const VERSION_AND_RANDOM_BYTES: usize = 34;
    let (hello, later) = vector(messages.strip_prefix(&[CLIENT_HELLO])?, 3)?;
    let (_session_id, rest) = vector(hello.get(VERSION_AND_RANDOM_BYTES..)?, 1)?;
    let (_cipher_suites, rest) = vector(rest, 2)?;
    let (_compression_methods, rest) = vector(rest, 1)?;
    let (mut extensions, []) = vector(rest, 2)? else {
        return None;
    };
    loop {
        let (data, rest) = vector(extensions.get(2..)?, 2)?;
        if extensions.starts_with(&kind) {
            return Some((messages.len() - later.len() - extensions.len(), data));
        }
        extensions = rest;
    }
}

/// Splits off a field that is prefixed with its length.
fn vector(bytes: &[u8], length_bytes: usize) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_at_checked(length_bytes)?;
    rest.split_at_checked(
        length
            .iter()
            .fold(0, |sum, byte| sum * 256 + usize::from(*byte)),
    )
}

/// The same provider, with transcript hashes that apply [`restore`].
pub(super) fn restoring(provider: &CryptoProvider) -> CryptoProvider {
    // rustls requires static suites, so these are leaked once.
    static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
        let common = |common: &CipherSuiteCommon| CipherSuiteCommon {
            hash_provider: Box::leak(Box::new(RestoringHash(common.hash_provider))),
            ..*common
        };
        let suites = aws_lc_rs::ALL_CIPHER_SUITES
            .iter()
            .map(|suite| match *suite {
                SupportedCipherSuite::Tls12(suite) => {
                    let common = common(&suite.common);
                    SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite {
                        common,
                        ..*suite
                    })))
                }
                SupportedCipherSuite::Tls13(suite) => {
                    let common = common(&suite.common);
                    SupportedCipherSuite::Tls13(Box::leak(Box::new(Tls13CipherSuite {
                        common,
                        ..*suite
                    })))
                }
            });
        suites.collect()
    });
    let enabled = provider.cipher_suites.iter();
    let suites =
        enabled.filter_map(|enabled| SUITES.iter().find(|suite| suite.suite() == enabled.suite()));
    CryptoProvider {
        cipher_suites: suites.copied().collect(),
        ..provider.clone()
    }
}

struct RestoringHash(&'static dyn Hash);

impl Hash for RestoringHash {
    fn start(&self) -> Box<dyn Context> {
        Box::new(RestoringContext(self.0.start()))
    }

    fn hash(&self, data: &[u8]) -> Output {
        self.0.hash(&restore(data))
    }

    fn output_len(&self) -> usize {
        self.0.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.0.algorithm()
    }
}

struct RestoringContext(Box<dyn Context>);

impl Context for RestoringContext {
    fn fork_finish(&self) -> Output {
        self.0.fork_finish()
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(Self(self.0.fork()))
    }

    fn finish(self: Box<Self>) -> Output {
        self.0.finish()
    }

    /// rustls passes complete messages. If it did not, the hashes would differ and the handshake would fail.
    fn update(&mut self, data: &[u8]) {
        self.0.update(&restore(data));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(name: &str, other_extension: [u8; 2]) -> Vec<u8> {
        let length = |more: usize| u8::try_from(name.len() + more).unwrap();
        [
            &[CLIENT_HELLO, 0, 0, length(53)][..],
            &[0; 38],
            &[0, length(13)],
            &other_extension,
            &[0, 0, 0, 0, 0, length(5), 0, length(3), 0, 0, length(0)],
            name.as_bytes(),
        ]
        .concat()
    }

    #[test]
    fn only_an_invalid_name_is_hidden_and_only_reversibly() {
        for (name, other, expected) in [
            ("etcd:2379", [0, 23], true),
            ("etcd:2379", HIDDEN, false),
            ("etcd", [0, 23], false),
            ("127.0.0.1", [0, 23], false),
        ] {
            let original = hello(name, other);
            let mut message = original.clone();
            assert_eq!(hide(&mut message), expected, "{name}");
            assert_eq!(message != original, expected);
            if expected {
                assert_eq!(restore(&message), original);
            }
        }
    }
}
