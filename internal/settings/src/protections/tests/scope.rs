//! The closed part of the scope: the real names, and each of them with one typo.
//!
//! Which name a typo stands for does not depend on the value. One test therefore tries every typo, and the others try
//! the values, sources and overriding flags with one typo per name.

use super::edits;
use crate::argv::variable_of;
use crate::declare::Declaration;
use crate::environment::Environment;
use crate::flags::{DECLARATIONS, Flags, declaration};
use crate::protections::declared::{self, Meaning, Name};
use crate::protections::{RequiredAuth, check, names, requests};
use crate::request::{PROTECTIONS, is_protection};
use crate::sources;
use crate::spelling::letters;
use crate::syntax::Kind;

/// Swaps the last two letters that differ.
fn mistype(name: &str) -> String {
    let mut letters = name.as_bytes().to_vec();
    let at = letters.windows(2).rposition(|it| it[0] != it[1]).unwrap();
    letters.swap(at, at + 1);
    String::from_utf8(letters).unwrap()
}

fn read(args: &[String], variables: &[(&str, &str)]) -> Option<Box<Flags>> {
    let variables = variables.iter().map(|&(a, b)| (a.into(), b.into()));
    let environment = Environment {
        variables: variables.collect(),
        default_host: None,
    };
    match sources::read(args, &environment).ok()? {
        sources::Request::Run(flags, _) => Some(flags),
        other => panic!("{other:?}"),
    }
}

/// Values that turn the setting on or are an error, and a flag's value that does not provide them.
fn values(setting: &Declaration) -> (Vec<&'static str>, &'static str) {
    let (mut asking, other) = match (setting.name.as_str(), setting.kind) {
        ("discovery-insecure-transport", _) => (vec!["false", "0"], "true"),
        (_, Kind::Bool) => (vec!["true", "yes", "\"true\""], "false"),
        ("archive", _) => (vec!["file:///a", "/a"], "file:///b"),
        ("archive-keep" | "archive-lag", _) => (vec!["1s", "1"], "2s"),
        ("archive-max-bytes" | "auth-token-ttl", _) => (vec!["1", "x"], "20"),
        ("bcrypt-cost", _) => (vec!["20", "x"], "4"),
        ("prefix-quota" | "user-rate-limit", _) => (vec!["a=1", "x"], "b=1"),
        ("tls-min-version", _) => (vec!["TLS1.3", "1.3"], "TLS1.2"),
        ("join", _) => (vec!["http://a:1", "a"], ""),
        (name, _) if name.starts_with("listen-") => {
            (vec!["https://a:1", "HTTPS://a:1", "unixs:a"], "http://a:1")
        }
        _ => (vec!["/a", "0", "no"], ""),
    };
    if setting.is_varve_only {
        asking.push("");
    }
    (asking, other)
}

/// The flags without which the setting has nothing to protect.
fn context(name: &str) -> Vec<String> {
    let flag = match name {
        "cipher-suites" | "tls-min-version" => Some("--auto-tls"),
        _ => name
            .starts_with("discovery-")
            .then_some("--discovery-endpoints=a:1"),
    };
    flag.into_iter().map(str::to_owned).collect()
}

#[test]
fn every_setting_about_security_is_classified() {
    const TOPICS: &str =
        "allow archive audit auth ca- cert cipher crl crypt key listen password secure tls";
    // These are this member's own credentials, relax a check, or only adjust a protection.
    const OTHERS: &str = "audit-log-max-bytes audit-log-max-files client-cert-file client-key-file default-listen-all \
        discovery-insecure-skip-tls-verify discovery-key discovery-password join-cert-file join-key-file \
        join-password-file peer-client-cert-file peer-client-key-file self-signed-cert-validity tls-max-version";
    for name in DECLARATIONS.iter().map(|it| it.name.as_str()) {
        if TOPICS.split(' ').any(|topic| name.contains(topic)) {
            let is_other = OTHERS.split(' ').any(|it| it == name);
            assert_ne!(is_protection(name), is_other, "{name}");
        }
    }
    for name in PROTECTIONS {
        let setting = declaration(name).expect(name);
        assert!(
            setting.alias.is_none(),
            "`declared` lacks the alias of {name}"
        );
    }
}

#[test]
fn every_typo_stands_for_its_real_name() {
    let all: [&'static [Name]; 2] = [&declared::VARIABLES, &declared::KEYS];
    for names in all {
        for real in names {
            // The search tests each name separately.
            let alone = std::slice::from_ref(real);
            // Only the name's own letters can form a near match. The rest stand for their classes.
            let mut alphabet: Vec<_> = real.text.chars().chain("Qq1_-. ".chars()).collect();
            alphabet.sort_unstable();
            alphabet.dedup();
            for typed in edits(&real.text, &String::from_iter(alphabet)) {
                let is_found = declared::close(alone, &typed).next().is_some();
                assert!(
                    is_found || letters(&typed) == declared::SCRIPTS_CERT_DIR,
                    "{typed}"
                );
            }
        }
    }
    // Such a name would be taken for that setting.
    for setting in DECLARATIONS.iter() {
        let close = declared::close(&declared::VARIABLES, &variable_of(&setting.name)).count();
        let keys = setting.key.iter();
        let keys = keys.flat_map(|key| declared::close(&declared::KEYS, key));
        let own = usize::from(is_protection(&setting.name));
        assert!(close == own && keys.count() <= own, "{}", setting.name);
    }
}

#[test]
fn a_mistyped_setting_stops_the_member_whatever_its_value_source_and_flags() {
    for &name in PROTECTIONS {
        let setting = declaration(name).unwrap();
        let (asking, other) = values(setting);
        let mut args = context(name);
        if setting.has_flag {
            let flag = format!("--{}={}", mistype(name), asking[0]);
            assert!(read(&[flag], &[]).is_none(), "{name}");
            // An empty flag of Varve's own is an error by itself.
            if !other.is_empty() || !setting.is_varve_only {
                args.push(format!("--{name}={other}"));
            }
        }
        let mut flags = read(&args, &[]).expect(name);
        check(&flags).expect(name);
        let overriding = [name.to_owned()];
        for value in asking {
            let given = |real: &str| [(mistype(real), value.to_owned())];
            let of_variable = requests::of_variables(&given(&variable_of(name)));
            let of_key = setting.key.iter().map(|key| requests::of_keys(&given(key)));
            for mut requests in of_key.chain([of_variable]) {
                requests.retain(|it| it.is_misnamed && !it.is_set_by(overriding.iter()));
                flags.requests = requests;
                assert!(check(&flags).is_err(), "{name}={value}");
            }
        }
    }
    let args = ["--listen-client-urls=http://127.0.0.1:1".to_owned()];
    let flags = read(&args, &[("ETCD_LISTEN_CLIENT_URL", "https://127.0.0.1:1")]);
    assert!(check(&flags.unwrap()).is_err());
}

#[test]
fn the_variables_of_images_close_the_member_with_or_without_a_typo() {
    let path = std::env::temp_dir().join(format!("varve-indirect-{}", std::process::id()));
    let mut flags = read(&[], &[]).unwrap();
    let of_images = declared::VARIABLES
        .iter()
        .filter(|real| real.is_indirect || !matches!(real.meaning, Meaning::Setting(_)));
    for real in of_images {
        assert!(names::of_variable(&real.text).is_none(), "{real:?}");
        let asking = match real.meaning {
            Meaning::Setting(name) => values(declaration(name).unwrap()).0,
            Meaning::RootPassword => vec!["x", "0", "no", "", "\n", ","],
            Meaning::AllowNone => vec!["no", "0", "x"],
        };
        for mut value in asking {
            if real.is_indirect {
                std::fs::write(&path, format!("{value}\n")).unwrap();
                value = path.to_str().unwrap();
            }
            for name in [real.text.clone(), mistype(&real.text)] {
                flags.requests = requests::of_variables(&[(name.clone(), value.to_owned())]);
                let is_closed = check(&flags).is_err() || RequiredAuth::of(&flags).is_some();
                assert!(is_closed, "{name}={value}");
            }
        }
    }
    std::fs::remove_file(path).unwrap();
}
