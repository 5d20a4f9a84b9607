//! The flags about certificates, for clients and (with `--peer-` in front) for members.

use std::path::PathBuf;

use varve_settings::flags::Flags;
use varve_settings::syntax::items;
use varve_settings::{ConfigError, Warning};
use varve_syntax::Url;
use varve_tls::{CipherSuite, TlsFiles, TlsVersion};

/// What the flags ask for.
#[derive(Debug)]
pub(super) struct Tls {
    /// `None` when no certificate is named.
    pub(super) client: Option<TlsFiles>,
    pub(super) peer: Option<TlsFiles>,
    /// Make a certificate, since none is named.
    pub(super) auto_client: bool,
    pub(super) auto_peer: bool,
    /// Version and cipher suite limits only.
    pub(super) limits: TlsFiles,
}

/// One side's flags as they were given.
struct Given<'f> {
    cert: &'f Option<String>,
    key: &'f Option<String>,
    client_cert: &'f Option<String>,
    client_key: &'f Option<String>,
    trusted_ca: &'f Option<String>,
    crl: &'f Option<String>,
    allowed_cns: Option<&'f str>,
    allowed_hostnames: Option<&'f str>,
    client_cert_auth: Option<bool>,
    skip_client_san_verification: Option<bool>,
}

/// Reads the flags.
pub(super) fn read(flags: &Flags, warnings: &mut Vec<Warning>) -> Result<Tls, ConfigError> {
    let common = common(flags, warnings)?;
    let client = Given {
        cert: &flags.cert_file,
        key: &flags.key_file,
        client_cert: &flags.client_cert_file,
        client_key: &flags.client_key_file,
        trusted_ca: &flags.trusted_ca_file,
        crl: &flags.client_crl_file,
        allowed_cns: flags.client_cert_allowed_cn.as_deref(),
        allowed_hostnames: flags.client_cert_allowed_hostname.as_deref(),
        client_cert_auth: flags.client_cert_auth,
        skip_client_san_verification: flags.client_skip_client_san_verification,
    };
    let peer = Given {
        cert: &flags.peer_cert_file,
        key: &flags.peer_key_file,
        client_cert: &flags.peer_client_cert_file,
        client_key: &flags.peer_client_key_file,
        trusted_ca: &flags.peer_trusted_ca_file,
        crl: &flags.peer_crl_file,
        allowed_cns: flags.peer_cert_allowed_cn.as_deref(),
        allowed_hostnames: flags.peer_cert_allowed_hostname.as_deref(),
        client_cert_auth: flags.peer_client_cert_auth,
        skip_client_san_verification: flags.peer_skip_client_san_verification,
    };
    let mut read_side = |given: &Given<'_>, auto: bool, whose: &str| {
        let files = given.files(&common)?;
        if auto && files.is_some() {
            let what = format!("ignoring {whose} auto TLS since certs given");
            warnings.push(Warning::Unwise(what));
        }
        Ok::<_, ConfigError>((auto && files.is_none(), files))
    };
    let (auto_client, client) = read_side(&client, flags.auto_tls(), "client")?;
    let (auto_peer, peer) = read_side(&peer, flags.peer_auto_tls(), "peer")?;
    Ok(Tls {
        auto_client,
        auto_peer,
        client,
        peer,
        limits: common,
    })
}

/// What holds for both sides: versions and cipher suites.
fn common(flags: &Flags, warnings: &mut Vec<Warning>) -> Result<TlsFiles, ConfigError> {
    let version = |name: &Option<String>| match name.as_deref() {
        None | Some("") => Ok(None),
        Some(name) => TlsVersion::parse(name).map(Some).ok_or_else(|| {
            invalid(format!(
                "unexpected TLS version {name:?} (must be one of: TLS1.2, TLS1.3)"
            ))
        }),
    };
    let (min, max) = (
        version(&flags.tls_min_version)?,
        version(&flags.tls_max_version)?,
    );
    if max.is_some() && min > max {
        return Err(invalid(
            "min version (TLS1.3) is greater than max version (TLS1.2)".to_owned(),
        ));
    }
    let cipher_suites = names(flags.cipher_suites.as_deref());
    if min == Some(TlsVersion::V13) && !cipher_suites.is_empty() {
        return Err(invalid(
            "cipher suites cannot be configured when only TLS1.3 is enabled".to_owned(),
        ));
    }
    for name in &cipher_suites {
        match CipherSuite::named(name) {
            CipherSuite::Spoken => {}
            CipherSuite::Outdated => warnings.push(Warning::Unwise(format!(
                "cipher suite {name} is insecure and will not be negotiated"
            ))),
            _ => return Err(invalid(format!("unexpected TLS cipher suite {name:?}"))),
        }
    }
    Ok(TlsFiles {
        min_version: min,
        max_version: max,
        cipher_suites,
        ..TlsFiles::default()
    })
}

impl Given<'_> {
    fn files(&self, common: &TlsFiles) -> Result<Option<TlsFiles>, ConfigError> {
        let path = |flag: &Option<String>| {
            flag.as_deref()
                .filter(|path| !path.is_empty())
                .map(PathBuf::from)
        };
        let (cert, key) = match (path(self.cert), path(self.key)) {
            (Some(cert), Some(key)) => (cert, key),
            (None, None) => return Ok(None),
            (cert, key) => {
                return Err(invalid(format!(
                    "KeyFile and CertFile must both be present[key: {}, cert: {}]",
                    key.unwrap_or_default().display(),
                    cert.unwrap_or_default().display()
                )));
            }
        };
        let client = match (path(self.client_cert), path(self.client_key)) {
            (None, None) => None,
            (Some(cert), Some(key)) => Some((cert, key)),
            (cert, key) => {
                return Err(invalid(format!(
                    "ClientKeyFile and ClientCertFile must both be present or both absent: key: {}, cert: {}]",
                    key.unwrap_or_default().display(),
                    cert.unwrap_or_default().display()
                )));
            }
        };
        let allowed_cns = names(self.allowed_cns);
        let allowed_hostnames = names(self.allowed_hostnames);
        if !allowed_cns.is_empty() && !allowed_hostnames.is_empty() {
            return Err(invalid(format!(
                "AllowedCN and AllowedHostname are mutually exclusive (cn={}, hostname={})",
                allowed_cns.join(","),
                allowed_hostnames.join(",")
            )));
        }
        Ok(Some(TlsFiles {
            cert,
            key,
            client,
            trusted_ca: path(self.trusted_ca),
            client_cert_auth: self.client_cert_auth.unwrap_or(false),
            crl: path(self.crl),
            allowed_cns,
            allowed_hostnames,
            skip_client_san_verification: self.skip_client_san_verification.unwrap_or(false),
            ..common.clone()
        }))
    }
}

/// The URLs to listen on, held against what there is to listen with.
pub(super) struct Listening<'u> {
    pub(super) client: &'u [Url],
    pub(super) client_http: &'u [Url],
    pub(super) peer: &'u [Url],
    pub(super) metrics: &'u [Url],
}

impl Listening<'_> {
    /// A secure URL needs a certificate.
    pub(super) fn check(&self, tls: &Tls) -> Result<(), ConfigError> {
        let has_client = tls.client.is_some() || tls.auto_client;
        let has_peer = tls.peer.is_some() || tls.auto_peer;
        let secure = |urls: &[Url]| urls.iter().find(|url| url.is_secure()).cloned();
        for urls in [self.client, self.client_http] {
            if !has_client && let Some(url) = secure(urls) {
                return Err(invalid(format!(
                    "TLS key/cert (--cert-file, --key-file) must be provided for client url {url} with HTTPS scheme"
                )));
            }
        }
        if !has_client && secure(self.metrics).is_some() {
            return Err(invalid(
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"
                    .to_owned(),
            ));
        }
        if !has_peer && let Some(url) = secure(self.peer) {
            return Err(invalid(format!(
                "cannot listen on TLS for {url}: KeyFile and CertFile are not presented"
            )));
        }
        if let Some(url) = self.client_http.iter().find(|http| {
            self.client
                .iter()
                .any(|url| url.address() == http.address())
        }) {
            return Err(invalid(format!(
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {url}"
            )));
        }
        Ok(())
    }
}

fn names(list: Option<&str>) -> Vec<String> {
    items(list.unwrap_or_default()).map(str::to_owned).collect()
}

fn invalid(text: String) -> ConfigError {
    ConfigError::Invalid(text)
}
