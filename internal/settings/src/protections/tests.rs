mod scope;

use std::collections::BTreeSet;

use super::*;
use crate::environment::Environment;
use crate::sources;

/// The settings of a member with an archive, and no other protection.
fn open_member() -> Box<Flags> {
    let args = ["--archive=file:///a".to_owned()];
    match sources::read(&args, &Environment::default()).unwrap() {
        sources::Request::Run(flags, _) => flags,
        other => panic!("{other:?}"),
    }
}

/// Whether the variable stops the member, or makes it wait for authentication.
fn closes(flags: &Flags, name: &str, value: &str) -> bool {
    let requests = requests::of_variables(&[(name.to_owned(), value.to_owned())]);
    requests.iter().any(|request| {
        !is_in_effect(request, flags) || request.subject.protection() == Some(Protection::Passwords)
    })
}

/// Each deletion and transposition in `name`, and each insertion and substitution of a letter of `alphabet`.
fn edits(name: &str, alphabet: &str) -> BTreeSet<String> {
    let mut edits = BTreeSet::new();
    for at in 0..=name.len() {
        let (head, tail) = name.split_at(at);
        let (first, rest) = tail.split_at(tail.len().min(1));
        let (second, end) = rest.split_at(rest.len().min(1));
        edits.insert(format!("{head}{rest}"));
        edits.insert(format!("{head}{second}{first}{end}"));
        for letter in alphabet.chars() {
            edits.insert(format!("{head}{letter}{tail}"));
            edits.insert(format!("{head}{letter}{rest}"));
        }
    }
    edits
}

#[test]
fn no_single_edit_hides_another_name_for_a_protection() {
    const NAMES: &str = "AUTH=true ENABLE_AUTH=true AUTH_ENABLED=yes USE_AUTH=1 REQUIRE_AUTH=on BASIC_AUTH=on RBAC=true \
        ENABLE_AUTHENTICATION=true ENABLE_AUTHORIZATION=true DISABLE_AUTH=false ALLOW_ANONYMOUS=false \
        ROOT_PW=x ADMIN_PASS=x TLS=true USE_SSL=true HTTPS=on SECURE=true MTLS=true CERT=/c CLIENT_AUTH=true \
        VERIFY_CLIENT=true ENCRYPT=true AUDIT=true LEARNER=true RATE_LIMIT=5 JOIN_URL=http://a:1 ARCHIVE_DIR=/b";
    // These edits spell another word.
    let ordinary = "auto boot http sql ssd sse ssh ssm ttl wsl";
    let flags = open_member();
    let mut open = Vec::new();
    for (name, value) in NAMES.split(' ').map(|it| it.split_once('=').unwrap()) {
        let mut all = edits(&format!("ETCD_{name}"), "X_");
        let of_name = edits(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ").into_iter();
        all.extend(of_name.map(|edit| format!("ETCD_{edit}")));
        all.retain(|edit| !closes(&flags, edit, value) && !Words::of(edit).has(ordinary));
        open.extend(all);
    }
    assert!(open.is_empty(), "{open:?}");
}

#[test]
fn the_variables_of_other_programs_ask_for_nothing() {
    const BITNAMI: &str = "ALLOW_NONE_AUTHENTICATION=yes ETCD_BASE_DIR=/x/etcd ETCD_VOLUME_DIR=/x/etcd ETCD_BIN_DIR=/x/bin \
        ETCD_CONF_DIR=/x/conf ETCD_DEFAULT_CONF_DIR=/x/conf.default ETCD_TMP_DIR=/x/tmp ETCD_CONF_FILE=/x/etcd.yaml \
        ETCD_SNAPSHOTS_DIR=/x/snapshots ETCD_SNAPSHOT_HISTORY_LIMIT=1 ETCD_INIT_SNAPSHOTS_DIR=/x/init \
        ETCD_NEW_MEMBERS_ENV_FILE=/x/envs ETCD_DAEMON_USER=etcd ETCD_DAEMON_GROUP=etcd ETCD_CLUSTER_DOMAIN=a.local \
        ETCD_START_FROM_SNAPSHOT=no ETCD_DISASTER_RECOVERY=yes ETCD_ON_K8S=yes ETCD_INIT_SNAPSHOT_FILENAME=db \
        ETCD_PREUPGRADE_START_DELAY=5 ETCD_DISABLE_STORE_MEMBER_ID=no ETCD_DISABLE_PRESTOP=no ETCD_EXTRA_AUTH_FLAGS= \
        ETCD_AUTO_TLS=false ETCD_CERT_FILE= ETCD_CLIENT_CERT_AUTH=false ETCDCTL_API=3";
    const KUBERNETES: &str = "ETCD_SERVICE_HOST=10.0.0.1 ETCD_SERVICE_PORT=2379 ETCD_SERVICE_PORT_CLIENT=2379 \
        ETCD_SERVICE_PORT_PEER=2380 ETCD_PORT=tcp://10.0.0.1:2379 ETCD_PORT_2379_TCP_PROTO=tcp ETCD_AUTH_PORT=tcp://10.0.0.1:1 \
        ETCD_HEADLESS_PORT_2380_TCP_ADDR=10.0.0.1 ETCD_SECURE_SERVICE_PORT_HTTPS=443";
    const KUBESPRAY: &str = "ETCD_METRICS=basic ETCD_PROXY=off ETCD_ENABLE_V2=true ETCD_UNSUPPORTED_ARCH=arm64 \
        ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=/x/ca.pem ETCDCTL_KEY=/x/key.pem ETCDCTL_CERT=/x/admin.pem \
        ETCDCTL_CA_FILE=/x/ca.pem";
    const DEBIAN: &str = "DAEMON_ARGS= ETCD_NAME=a ETCD_DATA_DIR=/x/default";
    const SCRIPTS: &str = "ETCD_SECURITY_GROUP=sg-1 ETCD_SECURITY_CONTEXT=restricted ETCD_TRUST_DOMAIN=a.local \
        ETCD_URL=http://a:1 ETCD_PEER_URL=http://a:1 ETCD_CLIENT_URLS=http://a:1 ETCD_CTL=/x/etcdctl ETCD_PKG=/x/p ETCD_HA=true \
        ETCD_USE_SSH=true ETCD_SSH_KEY=/x/id ETCD_SSD=true ETCD_HTTP=true ETCD_AUTO=true ETCD_TS=20260101 ETCD_TTL=30 \
        ETCD_USER=etcd ETCD_AUTH_USER=app ETCD_ROOT=/x ETCD_ROOT_PATH=/x ETCD_ADMIN_PORT=1 ETCD_LEADER=true ETCD_JSON=true \
        ETCD_NODE_AUTH=false ETCD_NOAUTH=true ETCD_ALLOW_ANONYMOUS=true ETCD_ANONYMOUS_STATS=false ETCD_CACHE=true \
        ETCD_HOSTS=a,b ETCD_PEERS=a,b ETCD_VERSION=3.6 ETCD_ENABLED=true ETCD_NOTLS=true ETCD_NOSSL=true \
        ETCD_GRPC_NOTLS=1 ETCD_SCHEME=http ETCD_DOWNLOAD_PROTOCOL=https ETCD_INSECURE=true ETCD_AUTH_MODE=none \
        ETCD_API_TSL=false ETCD_LEASE_TTL=1 ETCD_MULTI_ZONE=false ETCD_GRPC_HTTP=true ETCDADM_CERT_DIR=/x VARVECTL_CERTS_DIR=/x";
    let flags = open_member();
    let all = [BITNAMI, KUBERNETES, KUBESPRAY, DEBIAN, SCRIPTS];
    let variables = all.iter().flat_map(|it| it.split(' '));
    let mut closed: Vec<_> = variables.map(|it| it.split_once('=').unwrap()).collect();
    closed.retain(|(name, value)| closes(&flags, name, value));
    assert!(closed.is_empty(), "{closed:?}");
}

#[test]
fn a_clients_flags_and_variables_ask_nothing_of_a_listener() {
    let flags = open_member();
    for (value, expected) in [
        ("--cacert=/x/ca.crt", false),
        ("--cert /x/a.crt --key /x/a.key --user root:x", false),
        ("--cacert=/x/ca.crt --client-cert-auth", true),
    ] {
        let is_closed = closes(&flags, "ETCD_EXTRA_AUTH_FLAGS", value);
        assert_eq!(is_closed, expected, "{value}");
    }
    assert!(!requests::of_client_variable("OPTS", "--cacert=/x/ca.crt").is_empty());

    for (name, value, expected) in [
        ("ETCD_CERT_FILE", "/x/a.crt", false),
        ("ETCD_KEY_FILE", "/x/a.key", false),
        ("ETCD_CERT_FILE", "/x/server.crt", true),
        ("ETCD_OPTS", "--cert-file=/x/a.crt", true),
    ] {
        let variables = [(name.to_owned(), value.to_owned())];
        let found = ignored(&variables, &flags, &["/x/a.crt", "/x/a.key"]);
        assert_eq!(!found.is_empty(), expected, "{name}={value}");
    }
}

#[test]
fn a_generic_word_counts_with_a_value_that_turns_something_on() {
    let flags = open_member();
    for value in ["true", "required", "/etc/a", "a.pem", "SSL"] {
        assert!(closes(&flags, "ETCD_SECURITY_MODE", value), "{value}");
    }
}

#[test]
fn a_value_can_show_what_a_vague_name_asks_for() {
    const VARIABLES: &str = "ETCD_ENABLE_V3_AUHT=true ETCD_GRPC_TSL=true ETCD_API_TSL=true ETCD_AUTH_MODE=rbac \
        ETCD_AUTH_TYPE=basic ETCD_SCHEME=https ETCD_PEER_PROTOCOL=https ETCD_INSECURE=false ETCD_NOTLS=false";
    let flags = open_member();
    for (name, value) in VARIABLES.split(' ').map(|it| it.split_once('=').unwrap()) {
        assert!(closes(&flags, name, value), "{name}");
    }
}
