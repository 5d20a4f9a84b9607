//! Every combination of one side's TLS settings, from every source, either refuses to start or requires a certificate.
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;

use varve_syntax::Url;
use varve_testkit::{ClusterPermit, HttpRequest, loopback_address};
use varve_tls::directory::MEMBER_HOST;

use super::{Settings, certs_dir, is_served};
use crate::commands::Process;
use crate::harness::{CLIENT_PORT, PEER_PORT, scratch};

#[derive(Clone, Copy, PartialEq)]
enum Source {
    Flag,
    Variable,
    MisspelledVariable,
    Key,
    /// At the top level, under the flag's name.
    KeyOutsideBlock,
    MisspelledKey,
    /// In a copy of the block that a later one replaces.
    ReplacedBlock,
}

/// The source of the URLs and the certificate, and the source of the settings that ask for authentication.
const SOURCES: [(Source, Source); 12] = [
    (Source::Flag, Source::Flag),
    (Source::Flag, Source::Variable),
    (Source::Flag, Source::Key),
    (Source::Variable, Source::Variable),
    (Source::Variable, Source::MisspelledVariable),
    (Source::Variable, Source::Key),
    (Source::Key, Source::Flag),
    (Source::Key, Source::Variable),
    (Source::Key, Source::Key),
    (Source::Key, Source::KeyOutsideBlock),
    (Source::Key, Source::MisspelledKey),
    (Source::Key, Source::ReplacedBlock),
];

/// Collects settings, and sorts the keys into their blocks.
#[derive(Default)]
struct Writer {
    settings: Settings,
    replaced: String,
    top: String,
    block: String,
}

impl Writer {
    /// `in_block` is the key within the side's block, for a setting that belongs there.
    fn add(&mut self, source: Source, flag: &str, in_block: Option<&str>, value: &str) {
        let misspell = |name: &str| format!("{}{}", &name[..3], &name[4..]);
        let variable = |name: &str| format!("ETCD_{}", name.to_uppercase().replace('-', "_"));
        let Settings {
            args, variables, ..
        } = &mut self.settings;
        let (text, key) = match (source, in_block) {
            (Source::Flag, _) => return args.push(format!("--{flag}={value}")),
            (Source::Variable, _) => return variables.push((variable(flag), value.into())),
            (Source::MisspelledVariable, _) => {
                return variables.push((variable(&misspell(flag)), value.into()));
            }
            (Source::Key, Some(key)) => (&mut self.block, format!("  {key}")),
            (Source::MisspelledKey, Some(key)) => (&mut self.block, format!("  {}", misspell(key))),
            (Source::MisspelledKey, None) => (&mut self.top, misspell(flag)),
            (Source::ReplacedBlock, key) => {
                (&mut self.replaced, format!("  {}", key.unwrap_or(flag)))
            }
            (Source::Key | Source::KeyOutsideBlock, _) => (&mut self.top, flag.to_owned()),
        };
        writeln!(text, "{key}: {value}").unwrap();
    }

    fn finish(self, side: &str) -> Settings {
        let Self {
            settings,
            replaced,
            top,
            block,
        } = self;
        let has_file = [&replaced, &top, &block]
            .iter()
            .any(|text| !text.is_empty());
        let name = format!("{side}-transport-security");
        let file = has_file.then(|| format!("{top}{name}:\n{replaced}{name}:\n{block}"));
        Settings { file, ..settings }
    }
}

/// Each combination in which some setting asks for certificates from `side`.
fn combinations(side: &str, address: Ipv4Addr, tls: &str) -> Vec<Settings> {
    let prefix = if side == "peer" { "peer-" } else { "" };
    let [cert, key, ca] = ["a.crt", "a.key", "ca.crt"].map(|name| format!("{tls}/{name}"));
    let mut all = Vec::new();
    for (base, source) in SOURCES {
        // The source of the HTTP URLs makes no difference, so one is enough.
        let may_split = side == "client" && source == Source::Flag;
        for bits in 0..1 << if may_split { 9 } else { 7 } {
            let [
                is_https,
                has_cert,
                is_auto,
                has_auth,
                has_ca,
                has_names,
                has_dir,
                is_split,
                is_http_secure,
            ] = std::array::from_fn(|bit| bits >> bit & 1 == 1);
            if !(has_auth || has_ca || has_names || has_dir) || is_http_secure && !is_split {
                continue;
            }
            let mut writer = Writer::default();
            if is_split {
                let scheme = if is_http_secure { "https" } else { "http" };
                let url = format!("{scheme}://{address}:{CLIENT_PORT}");
                writer.add(base, "listen-client-http-urls", None, &url);
            }
            let grpc_port = if is_split {
                CLIENT_PORT - 1
            } else {
                CLIENT_PORT
            };
            for (whose, port, advertise) in [
                ("client", grpc_port, "advertise-client-urls"),
                ("peer", PEER_PORT, "initial-advertise-peer-urls"),
            ] {
                let is_secure = if whose == side { is_https } else { has_dir };
                let scheme = if is_secure { "https" } else { "http" };
                for flag in [&format!("listen-{whose}-urls"), advertise] {
                    writer.add(base, flag, None, &format!("{scheme}://{address}:{port}"));
                }
            }
            writer.add(base, "name", None, "a");
            for (is_set, source, name, value) in [
                (has_cert, base, "cert-file", &*cert),
                (has_cert, base, "key-file", &key),
                (is_auto, base, "auto-tls", "true"),
                (has_auth, source, "client-cert-auth", "true"),
                (has_ca, source, "trusted-ca-file", &ca),
            ] {
                if is_set {
                    writer.add(source, &format!("{prefix}{name}"), Some(name), value);
                }
            }
            if has_names {
                let flag = format!("{side}-cert-allowed-hostname");
                writer.add(source, &flag, Some("allowed-hostname"), MEMBER_HOST);
            }
            if has_dir {
                writer.add(source, "certs-dir", None, tls);
            }
            all.push(writer.finish(side));
        }
    }
    all
}

fn check(side: &str, port: u16) {
    let (_permit, dir, address) = (ClusterPermit::acquire(), scratch(), loopback_address());
    let tls = certs_dir(dir.path(), &address.to_string());
    let mut distinct = BTreeMap::new();
    for settings in combinations(side, address, &tls) {
        if let Ok(run) = settings.parse(dir.path()) {
            let config = run.config;
            let listener = match side {
                "client" => (
                    [config.listen_client_urls, config.listen_client_http_urls].concat(),
                    config.client_tls,
                    config.auto_tls,
                ),
                _ => (
                    config.listen_peer_urls,
                    config.peer_tls,
                    config.peer_auto_tls,
                ),
            };
            assert!(listener.0.iter().all(Url::is_secure), "{settings:#?}");
            distinct.entry(format!("{listener:?}")).or_insert(settings);
        }
    }
    assert!(distinct.len() >= 4, "{distinct:#?}");
    for settings in distinct.values() {
        let home = scratch();
        let mut server = Process::run(home.path(), &mut settings.command(home.path(), &[]));
        server.wait_for("ready to serve client requests");
        let plain = HttpRequest::get("/version").send((address, port));
        let served = [
            plain.is_ok_and(|response| response.status() == 200),
            is_served(address, port, None),
            is_served(address, port, Some(tls.as_ref())),
        ];
        assert_eq!(served, [false, false, true], "{settings:#?}");
    }
}

#[test]
fn a_member_refuses_to_start_or_rejects_a_client_without_a_certificate() {
    check("client", CLIENT_PORT);
}

#[test]
fn a_member_refuses_to_start_or_rejects_a_peer_without_a_certificate() {
    check("peer", PEER_PORT);
}
