//! Keys from PEM files, as signers and verifiers.

use std::path::Path;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ED25519, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, ParsedPublicKey, RsaEncoding, RsaKeyPair,
    VerificationAlgorithm,
};
use aws_lc_rs::{hmac, rsa};
use varve_tls::{Certificate, PemBlock};

use super::method::{Algorithm, Method};
use crate::auth_config::JwtConfig;
use crate::error::StartError;

const UNUSABLE: &str =
    "expected a key of the type that sign-method requires (for RSA, 2048 to 8192 bits)";

/// What tokens are signed and verified with.
pub(super) enum Key {
    /// Both sides know it.
    Secret(Box<hmac::Key>),
    Pair {
        /// `None`: tokens can be checked here, but not made.
        signer: Option<Signer>,
        verifier: ParsedPublicKey,
    },
}

pub(super) enum Signer {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl Key {
    pub(super) fn load(method: Method, config: &JwtConfig) -> Result<Self, StartError> {
        let private = config.private_key.as_deref();
        let public = config.public_key.as_deref();
        let missing = || {
            let name = method.name();
            StartError::Other(format!(
                "auth: missing key data: sign-method {name} needs a key file"
            ))
        };
        let algorithm = match method.algorithm() {
            Algorithm::Hmac(algorithm) => {
                let path = private.ok_or_else(missing)?;
                let secret = read(path)?;
                if secret.is_empty() {
                    return Err(missing());
                }
                return Ok(Self::Secret(Box::new(hmac::Key::new(algorithm, &secret))));
            }
            other => other,
        };
        let signer = match private {
            Some(path) => Some(Signer::load(&algorithm, path)?),
            None => None,
        };
        let verification = verification(&algorithm);
        let verifier = match (public, &signer) {
            (Some(path), _) => {
                let der = public_key(path)?;
                // A short RSA key would parse and then reject every token.
                if let Algorithm::Rsa(..) = algorithm
                    && !matches!(rsa_bits(&der), Some(2048..=8192))
                {
                    return Err(bad(path, &UNUSABLE));
                }
                ParsedPublicKey::new(verification, &der).map_err(|_| bad(path, &UNUSABLE))?
            }
            (None, Some(signer)) => ParsedPublicKey::new(verification, signer.public_key())
                .map_err(|e| StartError::Other(format!("failed to load the JWT key: {e}")))?,
            (None, None) => return Err(missing()),
        };
        let key = Self::Pair { signer, verifier };
        // Two files that do not belong together would make tokens that nobody accepts.
        const PROBE: &[u8] = b"varve";
        if let Ok(signature) = key.sign(PROBE)
            && !key.verify(PROBE, &signature)
        {
            let text = "auth: public and private keys don't match".to_owned();
            return Err(StartError::Other(text));
        }
        Ok(key)
    }

    /// # Errors
    /// etcd's text when there is only a public key.
    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        match self {
            Self::Secret(key) => Ok(hmac::sign(key, message).as_ref().to_vec()),
            Self::Pair { signer: None, .. } => {
                Err("auth: token signing attempted with verify-only key".to_owned())
            }
            Self::Pair {
                signer: Some(signer),
                ..
            } => signer.sign(message),
        }
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Pair { verifier, .. } => verifier.verify_sig(message, signature).is_ok(),
        }
    }
}

impl Signer {
    fn load(algorithm: &Algorithm, path: &Path) -> Result<Self, StartError> {
        let blocks = PemBlock::decode_all(&read(path)?);
        let block = blocks
            .iter()
            .find(|block| block.is_private_key())
            .or(blocks.first())
            .ok_or_else(|| bad(path, &"no PEM block found"))?;
        if block.is_encrypted() {
            return Err(bad(path, &"the key is encrypted; remove its passphrase"));
        }
        // As in etcd, the content decides the encoding, not the PEM label.
        let der = block.der();
        let signer = match algorithm {
            Algorithm::Rsa(encoding, _) => RsaKeyPair::from_pkcs8(der)
                .or_else(|_| RsaKeyPair::from_der(der))
                .map(|pair| Self::Rsa(pair, *encoding)),
            Algorithm::Ecdsa(signing, _) => {
                EcdsaKeyPair::from_private_key_der(signing, der).map(Self::Ecdsa)
            }
            Algorithm::Ed25519 | Algorithm::Hmac(_) => {
                Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).map(Self::Ed25519)
            }
        };
        signer.map_err(|_| bad(path, &UNUSABLE))
    }

    /// In the form that verifiers of the same algorithm read.
    fn public_key(&self) -> Vec<u8> {
        match self {
            Self::Rsa(pair, _) => pair.public_key().as_ref().to_vec(),
            Self::Ecdsa(pair) => pair.public_key().as_ref().to_vec(),
            Self::Ed25519(pair) => pair.public_key().as_ref().to_vec(),
        }
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        let failed = |_| "failed to sign the JWT".to_owned();
        let random = SystemRandom::new();
        match self {
            Self::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*encoding, &random, message, &mut signature)
                    .map_err(failed)?;
                Ok(signature)
            }
            Self::Ecdsa(pair) => {
                let signature = pair.sign(&random, message).map_err(failed)?;
                Ok(signature.as_ref().to_vec())
            }
            Self::Ed25519(pair) => Ok(pair.sign(message).as_ref().to_vec()),
        }
    }
}

/// The public key in a file, which may be that of a certificate.
fn public_key(path: &Path) -> Result<Vec<u8>, StartError> {
    let blocks = PemBlock::decode_all(&read(path)?);
    let labelled = |suffix| blocks.iter().find(|block| block.label().ends_with(suffix));
    let block = labelled("PUBLIC KEY")
        .or_else(|| labelled("CERTIFICATE"))
        .or(blocks.first())
        .ok_or_else(|| bad(path, &"no PEM block found"))?;
    Ok(match Certificate::from_der(block.der()) {
        Some(certificate) => certificate.public_key_der().to_vec(),
        None => block.der().to_vec(),
    })
}

fn rsa_bits(der: &[u8]) -> Option<u32> {
    let key = rsa::PublicKey::from_der(der).ok()?;
    rsa::RsaParameters::public_modulus_len(key.as_ref()).ok()
}

fn verification(algorithm: &Algorithm) -> &'static dyn VerificationAlgorithm {
    match algorithm {
        Algorithm::Rsa(_, verification) | Algorithm::Ecdsa(_, verification) => *verification,
        Algorithm::Ed25519 | Algorithm::Hmac(_) => &ED25519,
    }
}

fn read(path: &Path) -> Result<Vec<u8>, StartError> {
    std::fs::read(path).map_err(|e| bad(path, &e))
}

fn bad(path: &Path, error: &dyn std::fmt::Display) -> StartError {
    StartError::Other(format!(
        "failed to load the JWT key from {}: {error}",
        path.display()
    ))
}
