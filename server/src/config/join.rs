//! `--join` and its credentials.
use std::path::PathBuf;

use varve_settings::flags::Flags;
use varve_settings::protections::RequiredAuth;
use varve_settings::{ConfigError, ProxyMode};
use varve_syntax::Url;
use varve_tls::directory;

/// Only a member without data needs the files, so they can be deleted once it has joined.
#[derive(Clone, Debug, Default)]
pub(crate) struct JoinConfig {
    /// Client URLs of the cluster.
    pub(crate) urls: Vec<Url>,
    /// A certificate and its key.
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
    pub(crate) password_file: Option<PathBuf>,
    /// Without `password_file`, its root password is for a cluster that denies the other credentials.
    pub(crate) required_auth: Option<RequiredAuth>,
    pub(crate) trusted_ca: Option<PathBuf>,
    pub(crate) certs_dir: Option<PathBuf>,
    /// Whether `--initial-cluster-state=existing` is set too.
    pub(crate) is_declared_existing: bool,
}

pub(super) fn read(flags: &Flags, has_discovery: bool) -> Result<Option<JoinConfig>, ConfigError> {
    let Some(urls) = flags.join.clone().filter(|urls| !urls.is_empty()) else {
        return Ok(None);
    };
    let invalid = |text: &str| Err(ConfigError::Invalid(text.to_owned()));
    if has_discovery || super::http_proxy::read(flags).mode != ProxyMode::Off {
        return invalid("--join cannot be used with discovery or --proxy");
    }
    // They would be ignored, and logged with the URL.
    if (urls.iter()).any(|url| !url.is_unix() && url.address().contains('@')) {
        return invalid("a URL in --join cannot have a user or password; use --join-password-file");
    }
    let path = |flag: &Option<String>| {
        let given = flag.as_deref().filter(|path| !path.is_empty());
        given.map(PathBuf::from)
    };
    let (cert, key) = (path(&flags.join_cert_file), path(&flags.join_key_file));
    if cert.is_some() != key.is_some() {
        return invalid("--join-cert-file and --join-key-file must be set together");
    }
    let certs_dir = path(&flags.certs_dir);
    Ok(Some(JoinConfig {
        urls,
        certificate: cert.zip(key),
        password_file: path(&flags.join_password_file),
        required_auth: RequiredAuth::of(flags),
        trusted_ca: path(&flags.join_trusted_ca_file)
            .or_else(|| path(&flags.trusted_ca_file))
            .or_else(|| certs_dir.as_deref().map(directory::ca)),
        certs_dir,
        is_declared_existing: !flags.initial_cluster_state(),
    }))
}
