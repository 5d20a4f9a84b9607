//! Recognizes a protection from the words of a name that is not close to any setting's.
//!
//! Every word must be one that such a name could have. That excludes the variables of Kubernetes' service links, which
//! have `PORT` or `SERVICE`, and those of scripts, such as `ETCD_CA_KEY` and `ETCD_ROOT_PASSWORD`.

/// Words that do not change which protection is meant.
const FILLERS: &str = "bundle cert certificate certificates certs client clients crt dir directory enable enabled file \
    files folder list path peer peers pem pki require required root server ssl tls trust trusted use";

/// The flag for clients, the flag for peers, and the words that select them. A name needs a word from each group.
const MEANINGS: &[(&str, &str, &[&str])] = &[
    (
        "trusted-ca-file",
        "peer-trusted-ca-file",
        &["ca cas cacert cacerts cafile cabundle"],
    ),
    (
        "client-crl-file",
        "peer-crl-file",
        &["crl crls crlfile revocation revoked"],
    ),
    (
        "client-cert-auth",
        "peer-client-cert-auth",
        &["mtls mutual"],
    ),
    (
        "client-cert-auth",
        "peer-client-cert-auth",
        &[
            "auth authenticate authentication require required verification verify",
            "cert certificate certificates certs client clients peer peers",
        ],
    ),
    (
        "client-cert-allowed-cn",
        "peer-cert-allowed-cn",
        &["allow allowed", "cn cns common name names"],
    ),
    (
        "client-cert-allowed-hostname",
        "peer-cert-allowed-hostname",
        &[
            "allow allowed",
            "host hostname hostnames hosts name names san sans",
            "cert certificate client hostname hostnames peer",
        ],
    ),
    (
        "archive-key-file",
        "archive-key-file",
        &["age archive encrypt encryption", "key keyfile keys"],
    ),
    (
        "serve-as-learner",
        "serve-as-learner",
        &["as is learner serve", "learner"],
    ),
];

/// The flag that `name` describes.
pub(super) fn meaning(name: &str, is_for_peers: bool) -> Option<&'static str> {
    let words = split(name);
    let is_in = |group: &str, word: &str| group.split(' ').any(|known| known == word);
    let has = |group: &str| words.iter().any(|word| is_in(group, word));
    let (client, peer, _) = MEANINGS.iter().find(|(_, _, groups)| {
        let is_known =
            |word: &String| is_in(FILLERS, word) || groups.iter().any(|group| is_in(group, word));
        groups.iter().all(|group| has(group)) && words.iter().all(is_known)
    })?;
    Some(if is_for_peers || has("peer peers") {
        peer
    } else {
        client
    })
}

/// The flag for a name that only speaks of certificates or TLS. Such words also occur in the names of harmless settings,
/// so this is the last resort.
pub(super) fn general_meaning(name: &str, is_for_peers: bool) -> Option<&'static str> {
    let words = split(name);
    let is_in = |group: &str, word: &str| group.split(' ').any(|known| known == word);
    let has = |group: &str| words.iter().any(|word| is_in(group, word));
    let is_about_tls =
        has("cert certfile certificate certificates certs crt https pem pki ssl tls")
            && (words.iter()).all(|word| {
                is_in(FILLERS, word) || is_in("auto certfile https key keyfile mode", word)
            });
    let is_for_peers = is_for_peers || has("peer peers");
    is_about_tls.then(|| match (has("root trust trusted"), is_for_peers) {
        (true, true) => "peer-trusted-ca-file",
        (true, false) => "trusted-ca-file",
        (false, true) => "peer-cert-file",
        (false, false) if has("certificates certs dir directory folder pki") => "certs-dir",
        (false, false) => "cert-file",
    })
}

/// Splits at separators and at the humps of camel case, and converts to lower case.
fn split(name: &str) -> Vec<String> {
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
    words
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}
