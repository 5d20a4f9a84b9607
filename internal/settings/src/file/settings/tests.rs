use super::*;

fn settings(text: &str) -> Vec<(&'static str, String)> {
    let settings = read(text).unwrap().known;
    settings
        .into_iter()
        .map(|setting| (setting.flag, setting.value))
        .collect()
}

#[test]
fn keys_become_flags() {
    for (text, flag, value) in [
        ("name: a", "name", "a"),
        ("compat-version: 3.5", "compat-version", "3.5"),
        ("audit-log: 7", "audit-log", "7"),
        ("NAME: a", "name", "a"),
        (r#"{"name": "a"}"#, "name", "a"),
        ("snapshot-count: 1e4", "snapshot-count", "10000"),
        ("quota-backend-bytes: -1", "quota-backend-bytes", "-1"),
        ("pre-vote: off", "pre-vote", "false"),
        (
            "corrupt-check-time: 5000000000",
            "corrupt-check-time",
            "5000000000ns",
        ),
        (
            "log-outputs: [stderr, a.log]",
            "log-outputs",
            "stderr,a.log",
        ),
        ("log-outputs: [~]", "log-outputs", ""),
        (
            "client-transport-security: {cert-file: c}",
            "cert-file",
            "c",
        ),
        (
            "client-transport-security: {allowed-cn: [a, b]}",
            "client-cert-allowed-cn",
            "a,b",
        ),
        (
            "peer-transport-security: {client-cert-auth: yes}",
            "peer-client-cert-auth",
            "true",
        ),
        (
            "socket-options: {reuse-port: true}",
            "socket-reuse-port",
            "true",
        ),
        (
            "discovery-config: {client: {secure: {cacert: c}}}",
            "discovery-cacert",
            "c",
        ),
        (
            "experimental-snapshot-catch-up-entries: 5",
            "experimental-snapshot-catchup-entries",
            "5",
        ),
    ] {
        assert_eq!(settings(text), [(flag, value.to_owned())], "{text}");
    }
}

#[test]
fn empty_values_leave_the_defaults_and_unknown_keys_are_told() {
    for text in ["", "name:", "client-transport-security:", "log-outputs: ~"] {
        assert_eq!(read(text), Ok(Settings::default()), "{text}");
    }
    let unknown = read("no-such: 1\nclient-transport-security: {other: 1}")
        .unwrap()
        .unknown;
    assert_eq!(unknown, ["no-such", "client-transport-security.other"]);
}

#[test]
fn a_value_of_another_type_is_refused_with_its_key() {
    for (text, what) in [
        ("hello", "expected a mapping, found a string"),
        ("- a", "expected a mapping, found a list"),
        ("name: 5", "name must be a string"),
        ("name: yes", "found a boolean"),
        ("name: [a]", "found a list"),
        (
            "auto-compaction-retention: 1",
            "auto-compaction-retention must be a string",
        ),
        (
            "snapshot-count: \"7\"",
            "snapshot-count must be a non-negative integer",
        ),
        ("snapshot-count: 1.5", "found 1.5"),
        ("snapshot-count: -1", "found -1"),
        (
            "snapshot-count: 18446744073709551616",
            "found 18446744073709551616",
        ),
        (
            "corrupt-check-time: 5s",
            "an integer number of nanoseconds, found a string",
        ),
        (
            "pre-vote: \"false\"",
            "pre-vote must be true or false, found a string",
        ),
        (
            "log-outputs: stderr",
            "log-outputs must be a list of strings, found a string",
        ),
        ("log-outputs: [1]", "found a number"),
        (
            "discovery-config: {client: {auth: {password: 1234}}}",
            "found a number",
        ),
        (
            "client-transport-security: x",
            "client-transport-security must be a mapping",
        ),
        (
            "peer-transport-security: {cert-file: 1}",
            "peer-transport-security.cert-file must be",
        ),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(what), "{text}: {error}");
    }
}

#[test]
fn a_repeated_key_has_the_value_that_etcd_uses() {
    assert_eq!(settings("data-dir: mine\ndata-dir:"), []);
    assert_eq!(settings("name: 5\nname: a"), [("name", "a".to_owned())]);
    assert_eq!(settings("name: a\nNAME: b").last().unwrap().1, "a");
    let block = "client-transport-security";
    assert_eq!(
        settings(&format!(
            "{block}: {{cert-file: a}}\n{block}: {{key-file: b}}"
        )),
        [("key-file", "b".to_owned())]
    );
}
