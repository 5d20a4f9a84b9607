//! Builds the `varvectl` commands that a command suggests.
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use varve_syntax::shell;

use super::environment::variable;
use super::global::Global;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// A flag conflicts with its environment variable.
fn is_flag(name: &str) -> bool {
    std::env::var_os(variable(name)).is_none_or(|value| value.is_empty())
}

/// Adds the flags that lead to the same cluster, but no password or token.
pub(crate) fn connection_flags(line: &mut Line, global: &Global) {
    let has_endpoints = line.0.contains(" --endpoints ");
    if has_endpoints && !is_flag("endpoints") {
        line.0
            .insert_str(0, &format!("{}= ", variable("endpoints")));
    }
    let endpoints = global.endpoints.join(",");
    let is_explicit =
        !has_endpoints && global.discovery_srv.is_empty() && endpoints != DEFAULT_ENDPOINT;
    let user = match global.user.split_once(':') {
        Some((name, _)) if global.password.is_empty() => name,
        _ => &global.user,
    };
    let max_request_bytes = global.max_request_bytes.to_string();
    let values = [
        ("endpoints", is_explicit.then_some(OsStr::new(&endpoints))),
        ("discovery-srv", Some(OsStr::new(&global.discovery_srv))),
        (
            "discovery-srv-name",
            Some(OsStr::new(&global.discovery_srv_name)),
        ),
        ("cacert", global.cacert.as_deref().map(OsStr::new)),
        ("cert", global.cert.as_deref().map(OsStr::new)),
        ("key", global.key.as_deref().map(OsStr::new)),
        ("certs-dir", global.certs_dir.as_deref().map(OsStr::new)),
        ("cert-name", global.cert_name.as_deref().map(OsStr::new)),
        ("user", Some(OsStr::new(user))),
        (
            "max-request-bytes",
            (global.max_request_bytes > 0).then_some(OsStr::new(&max_request_bytes)),
        ),
    ];
    for (name, value) in values {
        line.flag(
            name,
            value.filter(|value| !value.is_empty() && is_flag(name)),
        );
    }
    for (name, value, default) in [
        ("insecure-transport", global.insecure_transport, true),
        ("insecure-discovery", global.insecure_discovery, true),
        (
            "insecure-skip-tls-verify",
            global.insecure_skip_tls_verify,
            false,
        ),
    ] {
        line.switch(
            &format!("{name}={value}"),
            value != default && is_flag(name),
        );
    }
}

pub(crate) struct Line(pub(crate) String);

impl Line {
    pub(crate) fn word(&mut self, word: &[u8]) {
        self.0.push(' ');
        self.0.push_str(&shell::word(word));
    }

    pub(crate) fn switch(&mut self, name: &str, is_set: bool) {
        if is_set {
            self.0.push_str(" --");
            self.0.push_str(name);
        }
    }

    pub(crate) fn flag(&mut self, name: &str, value: Option<impl AsRef<OsStr>>) {
        if let Some(value) = value {
            self.switch(name, true);
            self.word(value.as_ref().as_bytes());
        }
    }
}
