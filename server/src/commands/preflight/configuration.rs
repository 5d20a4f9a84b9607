//! Settings that would fail at startup or behave differently than in etcd.
use std::net::UdpSocket;

use varve_machine::auth::TokenProvider;
use varve_syntax::shell;

use super::report::Report;
use crate::config::{CompatVersion, Config, ConsoleMode, EngineKind, Gate, Scheme, Url, Warning};

pub(super) fn listen_urls(config: &Config) -> impl Iterator<Item = &Url> {
    [
        &config.listen_peer_urls,
        &config.listen_client_urls,
        &config.listen_client_http_urls,
        &config.listen_metrics_urls,
    ]
    .into_iter()
    .flatten()
}

pub(super) fn is_unix(url: &Url) -> bool {
    matches!(url.scheme(), Scheme::Unix | Scheme::Unixs)
}

pub(super) fn check(config: &Config, warnings: &[Warning], report: &mut Report) {
    report.ok(format!("parsed the settings of member {:?}", config.name));
    for warning in warnings {
        match warning {
            Warning::FromFile { .. } | Warning::Ignored(_) | Warning::OldName { .. } => {
                report.note(warning);
            }
            _ => report.warning(warning),
        }
    }
    if let Err(error) = TokenProvider::load(&config.auth) {
        report.error(error);
    }
    for url in listen_urls(config).filter(|url| !is_unix(url)) {
        // The port belongs to etcd. This only checks that the address is local.
        if let Err(error) = UdpSocket::bind((url.host(), 0)) {
            report.error(format!("cannot listen on {url}: {error}"));
        }
    }
    if config.force_new_cluster {
        report.error("--force-new-cluster would remove all other members at startup; unset it before migrating");
    }
}

/// Lists the entries of `docs/guide/src/differences.md` that depend on this member's settings.
pub(super) fn differences(config: &Config, report: &mut Report) {
    let is_37 = config.compat >= CompatVersion::V37;
    let has_client_cert = config
        .client_tls
        .as_ref()
        .is_some_and(|tls| tls.client.is_some());
    let in_flight = format!(
        "requests wait once client traffic holds {} MiB (--max-in-flight-bytes); etcd has no such limit",
        config.max_in_flight_bytes >> 20
    );
    let conversion = format!(
        "etcd cannot read the lsm engine's files; before a rollback, stop the member and run: varve convert --to btree {}",
        shell::path(&config.data_dir)
    );
    let differences = [
        (true, in_flight.as_str()),
        (
            true,
            "log messages differ and Go runtime metrics are absent; review alerts that depend on them",
        ),
        (
            config.console != ConsoleMode::Off,
            "the client URLs also serve a web console (see --console)",
        ),
        (
            listen_urls(config).any(Url::is_secure),
            "TLS clients need an ECDHE cipher suite with GCM or ChaCha20, and RSA keys need at least 2048 bits",
        ),
        (
            has_client_cert,
            "--client-cert-file is not used by the JSON gateway, which runs in-process",
        ),
        (
            is_37 && !config.is_on(Gate::FastLeaseKeepAlive),
            "the FastLeaseKeepAlive feature gate is off; etcd 3.7 enables it by default",
        ),
        (
            is_37,
            "keys-only range responses include lease IDs, which etcd 3.7 omits",
        ),
        (
            config.enable_v2,
            "v2 API requests are limited by --max-request-bytes, and /v2/stats measures latency differently",
        ),
        (
            config.enable_pprof,
            "/debug/pprof serves CPU and heap profiles only",
        ),
        (
            config.tracing.is_some(),
            "traces have no spans for individual watchers or lease renewals",
        ),
        (
            config.discovery.is_some(),
            "--discovery-fallback defaults to exit; etcd 3.5 and earlier default to proxy",
        ),
        (config.engine == Some(EngineKind::Lsm), conversion.as_str()),
    ];
    for (_, text) in differences.iter().filter(|(applies, _)| *applies) {
        report.note(text);
    }
}
