use std::path::PathBuf;
use std::time::Instant;

use super::*;

fn alice() -> Identity {
    Identity {
        user: "alice".into(),
        revision: 9,
    }
}

/// Whose token it is now.
fn who(jwt: &Jwt, token: &str) -> Option<Identity> {
    jwt.verify_at(token, unix_seconds()).map(|(who, _)| who)
}

/// Writes key files, and reads them as `--auth-token` has them read.
fn load(
    dir: &tempfile::TempDir,
    method: &str,
    private: Option<&str>,
    public: Option<&str>,
) -> Result<Jwt, StartError> {
    let write = |name: &str, text: &str| -> PathBuf {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    Jwt::load(&JwtConfig {
        sign_method: method.to_owned(),
        private_key: private.map(|text| write("private", text)),
        public_key: public.map(|text| write("public", text)),
        ttl: Duration::from_mins(5),
    })
}

fn check(method: &str, algorithm: &'static rcgen::SignatureAlgorithm) {
    let dir = tempfile::tempdir().unwrap();
    let pair = rcgen::KeyPair::generate_for(algorithm).unwrap();
    let (private, public) = (pair.serialize_pem(), pair.public_key_pem());
    let both = load(&dir, method, Some(&private), Some(&public)).unwrap();
    let token = both.sign(&alice()).unwrap();
    let public_only = load(&dir, method, None, Some(&public)).unwrap();
    assert_eq!(who(&public_only, &token), Some(alice()), "{method}");
    assert!(public_only.sign(&alice()).is_err(), "{method}");
    let private_only = load(&dir, method, Some(&private), None).unwrap();
    assert_eq!(who(&private_only, &token), Some(alice()), "{method}");
    let other = rcgen::KeyPair::generate_for(algorithm).unwrap();
    let foreign = load(&dir, method, None, Some(&other.public_key_pem())).unwrap();
    assert_eq!(who(&foreign, &token), None, "{method}");
    assert!(
        load(&dir, method, Some(&private), Some(&other.public_key_pem())).is_err(),
        "{method}"
    );
}

#[test]
fn tokens_are_signed_by_every_kind_of_key() {
    check("ES256", &rcgen::PKCS_ECDSA_P256_SHA256);
    check("ES384", &rcgen::PKCS_ECDSA_P384_SHA384);
    check("ES512", &rcgen::PKCS_ECDSA_P521_SHA512);
    check("EdDSA", &rcgen::PKCS_ED25519);
    for method in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"] {
        check(method, &rcgen::PKCS_RSA_SHA256);
    }
}

#[test]
fn a_secret_signs_and_verifies() {
    let dir = tempfile::tempdir().unwrap();
    for method in ["HS256", "HS384", "HS512"] {
        let jwt = load(&dir, method, Some("secret"), None).unwrap();
        let token = jwt.sign(&alice()).unwrap();
        assert_eq!(who(&jwt, &token), Some(alice()));
        let other = load(&dir, method, Some("other"), None).unwrap();
        assert_eq!(who(&other, &token), None);
        assert!(load(&dir, method, None, None).is_err());
    }
    assert!(load(&dir, "none", Some("secret"), None).is_err());
}

#[test]
fn a_token_that_was_changed_or_is_out_of_date_is_nobodys() {
    let dir = tempfile::tempdir().unwrap();
    let jwt = load(&dir, "HS256", Some("secret"), None).unwrap();
    let token = jwt.sign(&alice()).unwrap();
    for at in 0..token.len() {
        let mut bytes = token.clone().into_bytes();
        bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
        let changed = String::from_utf8(bytes).unwrap();
        assert_eq!(who(&jwt, &changed), None, "byte {at}");
        assert_eq!(who(&jwt, &token[..at]), None, "cut at {at}");
    }
    assert_eq!(jwt.verify_at(&token, unix_seconds() + 301), None);
}

#[test]
fn a_remembered_token_ends_when_it_says() {
    let dir = tempfile::tempdir().unwrap();
    let jwt = load(&dir, "HS256", Some("secret"), None).unwrap();
    let holder = jwt.holder(&jwt.sign(&alice()).unwrap()).unwrap();
    assert_eq!(
        (holder.user(Instant::now()), holder.revision()),
        (Some(&"alice".into()), Some(9))
    );
    let over = TokenOwner::signed("alice".into(), 9, Duration::ZERO);
    assert_eq!(over.user(Instant::now()), None);
}

#[test]
fn a_token_in_the_shape_of_etcds_is_known() {
    // HS256 with the secret "secret": claims in Go's order, the revision as a number.
    let dir = tempfile::tempdir().unwrap();
    let jwt = load(&dir, "HS256", Some("secret"), None).unwrap();
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256","typ":"JWT"}"#);
    let claims = URL_SAFE_NO_PAD.encode(r#"{"exp":4102444800,"revision":9,"username":"alice"}"#);
    let signed = format!("{header}.{claims}");
    let signature = URL_SAFE_NO_PAD.encode(jwt.key.sign(signed.as_bytes()).unwrap());
    assert_eq!(who(&jwt, &format!("{signed}.{signature}")), Some(alice()));
}

#[test]
fn a_certificate_serves_as_public_key() {
    let dir = tempfile::tempdir().unwrap();
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let certificate = rcgen::CertificateParams::default()
        .self_signed(&pair)
        .unwrap();
    let (private, public) = (pair.serialize_pem(), certificate.pem());
    let jwt = load(&dir, "RS256", Some(&private), Some(&public)).unwrap();
    let token = jwt.sign(&alice()).unwrap();
    let public_only = load(&dir, "RS256", None, Some(&public)).unwrap();
    assert_eq!(who(&public_only, &token), Some(alice()));
}

#[test]
fn no_token_says_more_than_was_signed() {
    // What the fuzz target starts from, each with every byte changed in a few ways.
    let claims = r#"{"exp":4102444800,"revision":9,"username":"alice","nbf":null}"#;
    let usual = [b"\0", claims.as_bytes()].concat();
    let other = [
        b"\x1b{\"alg\":\"ES256\",\"typ\":\"JWT\"}",
        claims.as_bytes(),
    ]
    .concat();
    for seed in [usual, other] {
        fuzzing::token(&seed);
        for at in 0..seed.len() {
            for byte in *b"\0\"9}[\xff" {
                let mut changed = seed.clone();
                changed[at] = byte;
                fuzzing::token(&changed);
            }
        }
    }
}

#[test]
fn claims_are_an_object() {
    let dir = tempfile::tempdir().unwrap();
    let jwt = load(&dir, "HS256", Some("secret"), None).unwrap();
    let verify = |claims: &str| {
        let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256"}"#);
        let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
        let signature = jwt.key.sign(signed.as_bytes()).unwrap();
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature));
        who(&jwt, &token)
    };
    for object in [
        r#" {"username":"alice","revision":9}"#,
        r#"{"username":"alice","revision":9,"exp":0}"#,
    ] {
        assert_eq!(verify(object), Some(alice()), "{object}");
    }
    assert_eq!(verify(r#"["alice",9,null,null]"#), None);
}
