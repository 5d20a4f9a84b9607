//! Tokens of any content through parsing and verification: what the fuzz target `jwt` calls.

use std::sync::LazyLock;

use aws_lc_rs::signature::{self, EcdsaKeyPair, KeyPair as _, ParsedPublicKey};
use aws_lc_rs::{hmac, rand};
use base64::Engine as _;
use serde_json::Value;

use super::key::Signer;
use super::{Duration, Jwt, Key, Method, URL_SAFE_NO_PAD, unix_seconds};

/// Checks tokens with a secret, and with a key pair. Both are drawn when the process starts, so that no input can
/// hold a valid signature.
static ISSUERS: LazyLock<[Jwt; 2]> = LazyLock::new(|| {
    let mut secret = [0; 32];
    rand::fill(&mut secret).expect("the system gives random numbers");
    let pair = EcdsaKeyPair::generate(&signature::ECDSA_P256_SHA256_FIXED_SIGNING)
        .expect("the system gives random numbers");
    let verifier = ParsedPublicKey::new(
        &signature::ECDSA_P256_SHA256_FIXED,
        pair.public_key().as_ref(),
    );
    let pair = Key::Pair {
        signer: Some(Signer::Ecdsa(pair)),
        verifier: verifier.expect("the public half of a key"),
    };
    let secret = Key::Secret(Box::new(hmac::Key::new(hmac::HMAC_SHA256, &secret)));
    [(Method::Hs256, secret), (Method::Es256, pair)].map(|(method, key)| Jwt {
        method,
        key,
        ttl: Duration::from_mins(5),
    })
});

/// Takes `data` as a whole token, and as header and claims under a valid signature. The first byte is the header's
/// length; with 0 the header is the one that this server writes.
///
/// # Panics
/// When a token is accepted that nobody signed, or that says something else than what was read from it.
pub fn token(data: &[u8]) {
    for issuer in &*ISSUERS {
        if let Ok(text) = str::from_utf8(data) {
            assert!(issuer.holder(text).is_none(), "nobody signed this token");
        }
        if let Some((header_len, rest)) = data.split_first() {
            let (header, claims) = rest.split_at(usize::from(*header_len).min(rest.len()));
            signed(issuer, header, claims);
        }
    }
}

fn signed(issuer: &Jwt, header: &[u8], claims: &[u8]) {
    let usual = format!(r#"{{"alg":"{}","typ":"JWT"}}"#, issuer.method.name());
    let header = if header.is_empty() {
        usual.as_bytes()
    } else {
        header
    };
    let mut token = URL_SAFE_NO_PAD.encode(header);
    token.push('.');
    URL_SAFE_NO_PAD.encode_string(claims, &mut token);
    let signature = issuer.key.sign(token.as_bytes()).expect("there is a key");
    token.push('.');
    URL_SAFE_NO_PAD.encode_string(signature, &mut token);

    let now = unix_seconds();
    let Some((who, _)) = issuer.verify_at(&token, now) else {
        return;
    };
    let again = issuer.sign(&who).expect("there is a key");
    let read_again = issuer.verify_at(&again, now).map(|(who, _)| who);
    assert_eq!(read_again.as_ref(), Some(&who));

    // A second reader, which also takes apart what the first one passes over, and may fail on that.
    let read = |json: &[u8]| serde_json::from_slice::<Value>(json);
    let (Ok(header), Ok(claims)) = (read(header), read(claims)) else {
        return;
    };
    assert_eq!(header["alg"], issuer.method.name());
    assert_eq!(
        claims["username"].as_str().map(str::as_bytes),
        Some(&who.user[..])
    );
    let limit = |name: &str| claims[name].as_f64();
    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 fit a float")]
    let now = now as f64;
    let expires = limit("exp").filter(|exp| *exp != 0.0);
    assert!(expires.is_none_or(|exp| exp > now), "out of date");
    assert!(limit("nbf").is_none_or(|nbf| nbf <= now), "too early");
}
