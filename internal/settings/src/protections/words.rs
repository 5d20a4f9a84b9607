//! The protections that an unknown name speaks of.
//!
//! One telling word is enough, so an unexpected word beside it cannot hide a request.

use crate::request::{Protection, Side};

const TLS: &str = "*tls* ssl* *ssl *cert* *crt* x509* https pki pem secure security";

/// Words for password authentication, unless the name is about certificates.
pub(super) const AUTH: &str = "auth authent* authn authoris* authoriz* authz rbac";
const ANONYMOUS: &str = "anon anonymous unauthenticated";

/// These also occur in names that ask for nothing, such as a cloud's SECURITY_GROUP.
const GENERIC: [&str; 5] = ["mutual", "secure", "security", "trust", "trusted"];

/// The words of a name, in lower case.
pub(super) struct Words(Vec<String>);

impl Words {
    /// Splits at separators and at the humps of camel case.
    pub(super) fn of(name: &str) -> Self {
        let mut spaced = String::new();
        let mut follows_lower_case = false;
        for letter in name.chars() {
            if follows_lower_case && letter.is_ascii_uppercase() {
                spaced.push(' ');
            }
            follows_lower_case = letter.is_ascii_lowercase();
            spaced.push(letter.to_ascii_lowercase());
        }
        let words = spaced.split(|letter: char| !letter.is_ascii_alphanumeric());
        Self(words.map(str::to_owned).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// The same name with the space-separated words `new` in place of `old`.
    pub(super) fn replace(&self, old: &str, new: &str) -> Self {
        let words = self.iter().map(|word| if word == old { new } else { word });
        Self(
            words
                .flat_map(|it| it.split(' '))
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Whether only a generic word speaks of a protection, if any does.
    pub(super) fn is_generic(&self) -> bool {
        let specific = self.iter().filter(|word| !GENERIC.contains(word));
        let specific = Self(specific.map(str::to_owned).collect());
        specific.protections(Side::Clients).is_empty()
    }

    pub(super) fn has_tls(&self) -> bool {
        self.has(TLS)
    }

    /// Whether a word matches one of the space-separated `patterns`. A `*` at either end stands for any letters.
    pub(super) fn has(&self, patterns: &str) -> bool {
        let matches = |pattern: &str, word: &str| {
            let stem = pattern.trim_matches('*');
            match (pattern.starts_with('*'), pattern.ends_with('*')) {
                (true, true) => word.contains(stem),
                (true, false) => word.ends_with(stem),
                (false, true) => word.starts_with(stem),
                (false, false) => word == stem,
            }
        };
        let mut patterns = patterns.split(' ');
        patterns.any(|pattern| self.0.iter().any(|word| matches(pattern, word)))
    }

    /// Whether each word is one of the space-separated `words`.
    pub(super) fn has_only(&self, words: &str) -> bool {
        self.iter()
            .all(|word| words.split(' ').any(|it| it == word))
    }

    pub(super) fn side(&self) -> Side {
        if self.has("*peer* raft") {
            Side::Peers
        } else {
            Side::Clients
        }
    }

    /// Whether the name speaks of callers or their certificates.
    pub(super) fn has_caller(&self) -> bool {
        self.has(TLS) || self.has("*client* *peer*")
    }

    /// Whether the name says that a true value turns something off.
    pub(super) fn is_negated(&self) -> bool {
        self.has("disable* empty no nocert* nohttps nomtls none nossl notls without")
            != self.has(ANONYMOUS)
    }

    /// The setting that these words describe, among those that always have a value and protect only through it.
    pub(super) fn setting(&self) -> Option<&'static str> {
        if self.has("token* jwt") && self.has("ttl lifetime expir*") {
            Some("auth-token-ttl")
        } else {
            (self.has("bcrypt* password*") && self.has("cost rounds")).then_some("bcrypt-cost")
        }
    }

    /// The protections that these words ask for on `side`, the most specific first.
    pub(super) fn protections(&self, side: Side) -> Vec<Protection> {
        // Neither value of such a switch asks for more than the defaults.
        if self.has("insecure skip") || self.is_negated() && self.has("*verif*") {
            return Vec::new();
        }
        let (is_tls, is_caller) = (self.has(TLS), self.has_caller());
        let is_key = self.has("*key*") && !self.has("access api secret");
        let is_login = self.has("pass* user* token*");
        let is_allowed = self.has("*allow* permit* restrict* whitelist*");
        let is_encrypted = self.has("*crypt*") && !self.has("bcrypt*");
        let rules = [
            (self.has("*crl* revo*"), Protection::Revocation(side)),
            (
                self.has("cn cns commonname*")
                    || is_allowed && self.has("*cn *cns *name *names san sans subject* host hosts")
                    || is_allowed && self.has("clients peers"),
                Protection::AllowedNames(side),
            ),
            (
                // A CA's private key is for the script that issues certificates.
                self.has("*ca cas *cacert* *cacrt *cafile* cabundle capath")
                    && !is_key
                    && !self.has("replica")
                    || self.has("trust* mtls* mutual*")
                    || self.has("*cert* *crt* pem") && self.has("root*") && !is_key
                    || self.has("*client*") && self.has("*cert*") && self.has("enable* use")
                    || self.has("*auth* *verif* *requir* validat*") && is_caller && !is_login,
                Protection::Authentication(side),
            ),
            (
                self.has("admin* root*") && self.has("*pass* pw pwd")
                    || self.has(ANONYMOUS)
                        && (self.0.len() == 1
                            || self.has(AUTH)
                            || self.has("access allow* disable* enable* login* no permit*"))
                    || self.has(AUTH)
                        && !is_caller
                        && (self.0.len() == 1 || self.has("disable* enable* none require* use")),
                Protection::Passwords,
            ),
            (
                self.has("join")
                    && (self.0.len() == 1
                        || self.has("addr* cluster endpoint* member* peer* to url*")),
                Protection::Join,
            ),
            (self.has("cipher*"), Protection::CipherSuites),
            (is_tls || is_encrypted && is_caller, Protection::Tls(side)),
            (
                is_encrypted && !is_caller
                    || self.has("age") && self.has("recipient*")
                    || is_key && self.has("age *archiv* backup*"),
                Protection::ArchiveEncryption,
            ),
            (self.has("*audit*"), Protection::AuditLog),
            (
                self.has("*learner") && !self.has("max*"),
                Protection::Learner,
            ),
            (
                self.has("ratelimit*")
                    || self.has("rate") && self.has("limit* user*")
                    || self.has("quota*") && self.has("prefix*"),
                Protection::Limits,
            ),
        ];
        let rules = rules.into_iter();
        rules
            .filter_map(|(applies, it)| applies.then_some(it))
            .collect()
    }
}
