//! Loads the member's certificates and verifies them with in-memory TLS handshakes.
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket};
use std::path::Path;
use std::time::{Duration, SystemTime};

use varve_state::layout::FIXTURES;
use varve_tls::{TlsError, TlsFiles, read_certificates, validate_crl};

use super::configuration::is_unix;
use super::peers::Topology;
use super::report::{Level, Report};
use crate::config::{Config, Url};
use crate::listen::ports::client_tls;

const EXPIRY_WARNING: Duration = Duration::from_hours(30 * 24);

pub(super) async fn check(config: &Config, topology: &Topology, report: &mut Report) {
    if let Some(files) = client_tls(config)
        && load(files, report)
    {
        check_for_clients(files, config, report).await;
    }
    if let Some(files) = &config.peer_tls
        && load(files, report)
    {
        match files.client() {
            Ok(_) => check_for_peers(files, config, topology, report).await,
            Err(error) => report.error(error),
        }
    }
    // A proxy uses the peers' CA even without a certificate.
    if config.is_proxy()
        && config.peer_tls.is_none()
        && let Err(error) = crate::v2_proxy::peer_tls(config).client()
    {
        report.error(error);
    }
    for (side, files) in generated(config) {
        if is_reusable(&files) && load(&files, report) {
            report.ok(format!("the generated {side} certificate would be reused"));
        }
    }
}

/// The files of each side that uses a self-signed certificate.
pub(super) fn generated(config: &Config) -> impl Iterator<Item = (&str, TlsFiles)> {
    let sides = [
        ("client", config.auto_tls && config.client_tls.is_none()),
        ("peer", config.peer_auto_tls && config.peer_tls.is_none()),
    ];
    let automatic = sides.into_iter().filter(|(_, is_auto)| *is_auto);
    automatic.map(|(side, _)| {
        let dir = config.data_dir.join(FIXTURES).join(side);
        let files = TlsFiles {
            cert: dir.join("cert.pem"),
            key: dir.join("key.pem"),
            ..config.tls_limits.clone()
        };
        (side, files)
    })
}

/// Otherwise a start would write the files, which the permissions check covers.
pub(super) fn is_reusable(files: &TlsFiles) -> bool {
    files.cert.exists() && files.key.exists()
}

/// Returns whether a listener could start with these files.
fn load(files: &TlsFiles, report: &mut Report) -> bool {
    if let Err(error) = files.server(&[]) {
        report.error(error);
        return false;
    }
    for path in [&files.cert].into_iter().chain(&files.trusted_ca) {
        inspect(path, report);
    }
    if let Some(Err(error)) = files.crl.as_deref().map(validate_crl) {
        report.error(format!(
            "{error}; every client certificate would be rejected"
        ));
    }
    true
}

fn inspect(path: &Path, report: &mut Report) {
    let certificates = read_certificates(path).inspect_err(|error| report.error(error));
    for certificate in certificates.unwrap_or_default() {
        let name = format!("{:?} in {}", certificate.subject(), path.display());
        if let Some(cause) = certificate.unsupported_key() {
            report.error(format!(
                "certificates issued by {name} would be rejected: {cause}"
            ));
        }
        match certificate.not_after().duration_since(SystemTime::now()) {
            Err(_) => report.warning(format!("{name} has expired")),
            Ok(left) if left < EXPIRY_WARNING => {
                report.warning(format!("{name} expires within 30 days"));
            }
            Ok(_) => {}
        }
    }
}

/// The clients' CA is unknown here, so this checks names, dates and usages but not the issuer.
async fn check_for_clients(files: &TlsFiles, config: &Config, report: &mut Report) {
    let server = TlsFiles {
        cert: files.cert.clone(),
        key: files.key.clone(),
        ..config.tls_limits.clone()
    };
    let client = TlsFiles {
        trusted_ca: Some(files.cert.clone()),
        ..TlsFiles::default()
    };
    let unverified = TlsFiles {
        skip_server_verification: true,
        ..TlsFiles::default()
    };
    if let Err(error) = handshake(&unverified, &server, "localhost", None).await {
        report.error(format!(
            "no client could connect; check --cipher-suites: {error}"
        ));
        return;
    }
    for url in config
        .advertise_client_urls
        .iter()
        .filter(|url| is_https(url))
    {
        match handshake(&client, &server, url.host(), None).await {
            Ok(()) => report.ok(format!("the server certificate is valid for {url}")),
            Err(error) => report.warning(format!("clients would reject {url}: {error}")),
        }
    }
}

/// Verifies this member in both TLS roles, as a peer with the same CA and rules would.
async fn check_for_peers(
    files: &TlsFiles,
    config: &Config,
    topology: &Topology,
    report: &mut Report,
) {
    let severity = if topology.others.is_empty() {
        Level::Warning
    } else {
        Level::Error
    };
    // An allow list need not include the member itself. The live check covers the peers' lists.
    let files = TlsFiles {
        allowed_cns: Vec::new(),
        allowed_hostnames: Vec::new(),
        ..files.clone()
    };
    let peer_urls = topology
        .others
        .iter()
        .flat_map(|member| https_urls(&member.peer_urls));
    let mut sources: Vec<_> = peer_urls
        .map(|url| config.member_local_address.or_else(|| source_address(&url)))
        .collect();
    sources.dedup();
    if sources.is_empty() {
        sources.push(None);
    }
    for url in https_urls(&topology.own_urls) {
        for &source in &sources {
            let from = source.map_or_default(|ip| format!(" and for connections from {ip}"));
            match handshake(&files, &files, url.host(), source).await {
                Ok(()) => report.ok(format!("the peer certificate is valid for {url}{from}")),
                Err(error) => report.add(
                    severity,
                    format!("a peer with the same CA would reject this member ({url}): {error}"),
                ),
            }
        }
    }
}

fn is_https(url: &Url) -> bool {
    url.is_secure() && !is_unix(url)
}

fn https_urls(urls: &[String]) -> impl Iterator<Item = Url> {
    urls.iter().flat_map(|url| Url::parse(url)).filter(is_https)
}

/// The local address that the kernel would use to reach `url`. No packet is sent to it.
fn source_address(url: &Url) -> Option<IpAddr> {
    let mut addresses = (url.host(), url.port()).to_socket_addrs().ok()?;
    addresses.find_map(|peer| {
        let any: IpAddr = if peer.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(peer).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

async fn handshake(
    client: &TlsFiles,
    server: &TlsFiles,
    host: &str,
    source: Option<IpAddr>,
) -> Result<(), TlsError> {
    let (client, server) = (client.client()?, server.server(&[])?);
    let (near, far) = tokio::io::duplex(1 << 20);
    // The side that fails first has the cause. The other one only receives an alert.
    let connect = async { Ok(client.connect(host, near).await?) };
    tokio::try_join!(Box::pin(connect), Box::pin(server.accept(far, source))).map(drop)
}
