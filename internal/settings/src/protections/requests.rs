//! Collects the requests for protections from the raw flags, variables and keys.
//!
//! A setting's name asks for that setting's value, even with a typo. A name that is not exact is also examined by its
//! spelling, by its words (as typed and as corrected) and by the contents of its value. Whatever is found must be in effect.

use std::collections::BTreeMap;

use super::declared::{self, ALLOW_NONE, Meaning, Name};
use super::words::{AUTH, Words};
use super::{contents, names, passwords, readings};
use crate::flags::declaration;
use crate::known::ROOT_PASSWORD;
use crate::request::{Protection, Request, Side, Source, Subject, is_off, is_protection};
use crate::spelling::letters;
use crate::syntax::{Kind, items};
use crate::variables;

/// A name this short is one edit from many others, so it is corrected only if its value fits.
const MAX_VAGUE_LETTERS: usize = 4;

/// Flatcar's unit for etcd always sets this.
const FLATCAR_ROOTS: (&str, &str) = ("ETCD_SSL_DIR", "/etc/ssl/certs");

/// The global flags of etcdctl. Scripts keep them in variables such as Bitnami's ETCD_EXTRA_AUTH_FLAGS.
const CLIENT_FLAGS: &str = "auth-jwt-token cacert cert command-timeout debug dial-timeout discovery-srv discovery-srv-name \
    endpoints hex insecure-discovery insecure-skip-tls-verify insecure-transport keepalive-time keepalive-timeout key \
    max-recv-bytes max-request-bytes password user write-out";

/// `args` have the form `--name=value`. The last value of a flag counts.
pub(crate) fn of_flags(args: &[String]) -> Vec<Request> {
    let pairs = args
        .iter()
        .filter_map(|arg| arg.strip_prefix("--")?.split_once('='));
    let request = |(name, value): (&str, &str)| {
        let subject = of_setting(&declaration(name)?.name, value)?;
        Some(Request::new(Source::Flag(name.to_owned()), subject, value))
    };
    let last: BTreeMap<_, _> = pairs.collect();
    last.into_iter().filter_map(request).collect()
}

pub(crate) fn of_variables(variables: &[(String, String)]) -> Vec<Request> {
    let has_host = variables
        .iter()
        .any(|(name, _)| name == "ETCD_ADVERTISE_HOST");
    let has_tarball = (variables.iter())
        .any(|(name, value)| name.starts_with("ETCD_ARCHIVE") && is_tarball(value));
    let allows_none = variables.iter().any(|(name, value)| {
        name.strip_prefix("ETCD_").unwrap_or(name) == ALLOW_NONE && is_yes(value)
    });
    let mut requests = Vec::new();
    for (name, value) in variables {
        let source = || Source::Variable(name.clone());
        if let Some(setting) = names::of_variable(name) {
            let subject = of_setting(&setting.name, value);
            let subject = subject.filter(|_| !variables::is_for_script(&setting.name, value));
            requests.extend(subject.map(|subject| Request::new(source(), subject, value)));
            continue;
        }
        let close = declared::close(&declared::VARIABLES, name);
        requests.extend(close.filter_map(|real| of_misnamed(&source(), real, value)));
        let Some(rest) = names::strip_prefix(name) else {
            continue;
        };
        // Any text is a password, even a flag.
        if name == ROOT_PASSWORD
            || is_service_link(rest, value)
            || has_only_client_flags(value)
            || (&**name, &**value) == FLATCAR_ROOTS
        {
            continue;
        }
        requests.extend(of_arguments(&source(), value));
        let subjects = of_unknown(rest, Side::Clients, value);
        // Scripts for etcd have names like ETCD_CERT_DIR for the files that they pass with etcd's flags.
        let is_for_varve = has_host || !name.starts_with("ETCD_");
        requests.extend(subjects.into_iter().filter_map(|subject| {
            let subject = match subject {
                Subject::Unknown if has_tarball => return None,
                Subject::Misspelled("certs-dir") if !is_for_varve => {
                    Subject::Implied(Protection::Tls(Side::Clients))
                }
                subject => subject,
            };
            Some(Request::new(source(), subject, value))
        }));
    }
    if allows_none {
        requests.retain(|it| !matches!(it.subject, Subject::Blank(passwords::FILE)));
    }
    requests
}

/// `keys` has each value of a file in order, with the dotted path of its key.
pub fn of_keys(keys: &[(String, String)]) -> Vec<Request> {
    let mut requests = Vec::new();
    let mut follows_peer_block = false;
    for (path, value) in keys {
        let exact = names::of_key(path);
        let mut subjects = match exact {
            Some(setting) => Vec::from_iter(of_setting(&setting.name, value)),
            None => {
                let source = Source::Key(path.clone());
                let close = declared::close(&declared::KEYS, path);
                requests.extend(close.filter_map(|real| of_misnamed(&source, real, value)));
                requests.extend(of_arguments(&source, value));
                of_unknown_key(path, value)
            }
        };
        // A key that has lost its indentation may belong to either side.
        if follows_peer_block && exact.is_none() && !path.contains('.') {
            subjects.extend(of_unknown(path, Side::Peers, value));
        } else {
            follows_peer_block = names::is_peer_block(path) && names::is_tls_block(path);
        }
        let request = |subject| Request::new(Source::Key(path.clone()), subject, value);
        requests.extend(subjects.into_iter().map(request));
    }
    requests
}

/// What a variable that a client does not know asks for. `name` is without its prefix.
pub fn of_client_variable(name: &str, value: &str) -> Vec<Protection> {
    if is_service_link(name, value) {
        return Vec::new();
    }
    let mut subjects = of_unknown(name, Side::Clients, value);
    for (name, value) in arguments(value) {
        subjects.extend(of_argument(&name, &value));
    }
    subjects
        .into_iter()
        .filter_map(Subject::protection)
        .collect()
}

/// What the flags in a value ask of a listener. Some units expand a variable such as ETCD_OPTS into arguments.
fn of_arguments(source: &Source, value: &str) -> Vec<Request> {
    let mut requests = Vec::new();
    for (name, value) in arguments(value).iter().filter(|it| !is_client_flag(&it.0)) {
        let request = |subject| Request::new(source.clone(), subject, value);
        requests.extend(of_argument(name, value).into_iter().map(request));
    }
    requests
}

fn of_argument(name: &str, value: &str) -> Vec<Subject> {
    match declaration(name) {
        Some(setting) => Vec::from_iter(of_setting(&setting.name, value)),
        None => of_unknown(name, Side::Clients, value),
    }
}

fn is_client_flag(name: &str) -> bool {
    CLIENT_FLAGS.split(' ').any(|flag| flag == name)
}

fn has_only_client_flags(value: &str) -> bool {
    let arguments = arguments(value);
    !arguments.is_empty() && arguments.iter().all(|(name, _)| is_client_flag(name))
}

/// The name and the value of each flag in a value.
fn arguments(value: &str) -> Vec<(String, String)> {
    let value = value.replace(",--", " --").replace(['"', '\'', '\\'], "");
    let mut words = value.split_whitespace().peekable();
    let mut arguments = Vec::new();
    while let Some(word) = words.next() {
        // Go also accepts one dash. Without a second hyphen, such a word is more likely another program's option.
        let is_long = |flag: &&str| {
            flag.split('=')
                .next()
                .is_some_and(|name| name.contains('-'))
        };
        let flag = (word.strip_prefix("--")).or_else(|| word.strip_prefix('-').filter(is_long));
        let Some(flag) = flag.filter(|it| it.starts_with(char::is_alphabetic)) else {
            continue;
        };
        let (name, value) = flag.split_once('=').unwrap_or_else(|| {
            let next = words.next_if(|next| !next.starts_with('-'));
            (flag, next.unwrap_or("true"))
        });
        arguments.push((name.to_owned(), value.to_owned()));
    }
    arguments
}

/// The request of a setting's own name.
fn of_setting(name: &'static str, value: &str) -> Option<Subject> {
    let setting = declaration(name).filter(|_| is_protection(name))?;
    if items(value).next().is_none() {
        // A failed substitution leaves a setting empty. Templates for etcd leave its settings empty on purpose.
        return setting.is_varve_only.then_some(Subject::Blank(name));
    }
    let asks = match setting.kind {
        // "no" can be the name of a file or of a certificate.
        Kind::Text | Kind::Texts => true,
        // A switch that is on by default protects when it is off.
        _ => is_off(value) == (setting.default == Some("true")),
    };
    asks.then_some(Subject::Setting(name))
}

/// The request that the name `real` would make, for a name that no reader applies.
fn of_misnamed(source: &Source, real: &Name, value: &str) -> Option<Request> {
    let stored = real.is_indirect.then(|| contents::read(value.as_ref()));
    let stored = stored.flatten();
    let value = stored.as_deref().map_or(value, str::trim);
    let subject = match real.meaning {
        Meaning::Setting(name) if variables::is_for_script(name, value) => return None,
        // PEER_CRT_FILE is one letter from PEER_CRL_FILE, but a certificate is not a CRL.
        Meaning::Setting(name) if name.ends_with("crl-file") && contents::is_leaf(value) => {
            return None;
        }
        Meaning::Setting(name) => of_setting(name, value)?,
        Meaning::RootPassword if passwords::trim(value).is_empty() => {
            Subject::Blank(passwords::FILE)
        }
        Meaning::AllowNone if value.is_empty() || is_yes(value) => return None,
        Meaning::RootPassword | Meaning::AllowNone => Subject::Implied(Protection::Passwords),
    };
    Some(Request {
        is_misnamed: true,
        ..Request::new(source.clone(), subject, value)
    })
}

fn of_unknown_key(path: &str, value: &str) -> Vec<Subject> {
    let (blocks, key) = path.rsplit_once('.').unwrap_or(("", path));
    let key = names::strip_prefix(key).unwrap_or(key);
    let side = if blocks.split('.').any(names::is_peer_block) {
        Side::Peers
    } else {
        Side::Clients
    };
    let mut subjects = of_unknown(key, side, value);
    // No other program keeps its settings in a member's TLS or archive block.
    let is_ours = names::is_tls_block(blocks) || Words::of(blocks).has("*archiv*");
    // etcd 3.3 had `ca-file`, which old templates repeat.
    let is_known = key == "ca-file" || names::closest(key, side).is_some();
    if is_ours && !is_off(value) && !is_known {
        subjects.push(Subject::Unknown);
    }
    if !blocks.is_empty() && !is_ours && !is_off(value) {
        let of_path = Words::of(path).protections(side).into_iter();
        subjects.extend(of_path.map(Subject::Implied));
    }
    subjects
}

/// The requests of a name that is not a setting's. `side` applies unless the name has one.
fn of_unknown(name: &str, side: Side, value: &str) -> Vec<Subject> {
    let words = Words::of(name);
    let side = side.max(words.side());
    let closest = names::closest(name, side).map(|setting| setting.name.as_str());
    let corrections = if letters(name).len() > MAX_VAGUE_LETTERS || is_switch_or_path(value) {
        readings::corrections(name, is_yes(value) || is_off(value))
    } else {
        Vec::new()
    };
    let readings = || std::iter::once(&words).chain(&corrections);
    let closest = closest.or_else(|| readings().find_map(Words::setting));
    if items(value).next().is_none()
        || closest.is_some_and(|name| variables::is_for_script(name, value))
    {
        return Vec::new();
    }
    let mut implied = Vec::new();
    for protection in readings().flat_map(|words| of_words(words, side, value)) {
        if !implied.contains(&protection) {
            implied.push(protection);
        }
    }
    if rules_out_plaintext(&words, value) && !implied.contains(&Protection::Tls(side)) {
        implied.push(Protection::Tls(side));
    }
    if matches!(value, "1.3" | "TLS1.3" | "TLSv1.3")
        && words.has("*tls* *ssl*")
        && !words.has("max*")
    {
        implied.push(Protection::Tls13);
    }
    // Scripts also have switches and timeouts for joining.
    implied.retain(|it| *it != Protection::Join || value.contains(':'));
    // CLIENT_CA_FILE is close to CLIENT_CRL_FILE, but its words are more telling.
    let is_contradicted = |name: &str| {
        let mut specific = implied
            .iter()
            .filter(|it| !matches!(it, Protection::Tls(_)));
        specific.next().is_some()
            && Protection::of_setting(name).is_some_and(|it| !implied.contains(&it))
    };
    let misspelled =
        closest.filter(|name| is_protection(name) && !is_off(value) && !is_contradicted(name));
    let mut subjects = Vec::from_iter(misspelled.map(Subject::Misspelled));
    subjects.extend(implied.into_iter().map(Subject::Implied));
    let file_name = value.rsplit('/').next().unwrap_or(value);
    let file_side = side.max(Words::of(file_name).side());
    // The peers' use of the same file does not satisfy a name that says "client".
    subjects.extend(if side == Side::Clients && words.has("client*") {
        contents::protection(value.trim(), side).map(Subject::Implied)
    } else {
        contents::protection(value.trim(), file_side).map(Subject::Contents)
    });
    let is_archive = |words: &Words| is_on(words, value) && words.has("*archiv*");
    if closest.is_none() && readings().any(is_archive) && !is_tarball(value) {
        subjects.push(Subject::Unknown);
    }
    subjects
}

/// The protections that one reading of a name asks for.
fn of_words(words: &Words, side: Side, value: &str) -> Vec<Protection> {
    if !is_on(words, value) {
        return Vec::new();
    }
    let mut implied = words.protections(side.max(words.side()));
    if !implied.is_empty() && !is_switch_or_path(value) && words.is_generic() {
        implied.clear();
    }
    let is_method = Words::of(value).has_only("basic password rbac");
    let is_switch = is_yes(value) || is_off(value) || is_method;
    if is_switch && (words.has(AUTH) || words.has("password*")) && !words.has_caller() {
        implied.push(Protection::Passwords);
    }
    implied
}

/// Any other word in the name could make it the scheme of a download, or a switch for verifying certificates.
fn rules_out_plaintext(words: &Words, value: &str) -> bool {
    if is_off(value) {
        return words.has_only("insecure");
    }
    value.eq_ignore_ascii_case("https")
        && words.has("protocol scheme")
        && words.has_only("client listen peer protocol scheme url")
}

fn is_on(words: &Words, value: &str) -> bool {
    is_off(value) == words.is_negated()
}

fn is_yes(value: &str) -> bool {
    let words = ["1", "enable", "enabled", "on", "t", "true", "y", "yes"];
    words.iter().any(|it| it.eq_ignore_ascii_case(value.trim()))
}

/// Whether a value is a switch, a mode such as `tls` or `strict`, or a file's name.
fn is_switch_or_path(value: &str) -> bool {
    let words = Words::of(value);
    is_off(value)
        || is_yes(value.trim_matches(['"', '\'']))
        || value.contains('/') && !value.contains(':')
        || words.has_tls()
        || words.has("always enforce* mutual require* strict")
}

/// Installation scripts call etcd's tarball its archive.
fn is_tarball(value: &str) -> bool {
    variables::is_for_script("archive", value)
}

/// Whether Kubernetes has defined the variable for a Service whose name starts with `etcd-`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_address = value.parse::<std::net::IpAddr>().is_ok() || value.parse::<u16>().is_ok();
    let is_protocol = matches!(value.split("://").next(), Some("tcp" | "udp" | "sctp"));
    Words::of(name).has("port service") && (is_address || is_protocol)
}
