//! `--auto-tls` and `--peer-auto-tls`: certificates that the member makes for its listeners, kept in the data directory.
use varve_state::layout::FIXTURES;
use varve_tls::{TlsError, TlsFiles, self_signed};
use varve_vfs::owner;

use crate::config::{Config, Url};

/// Fills in what the flags ask for and no file was named for.
pub(crate) fn complete(config: &mut Config) -> Result<(), TlsError> {
    if config.auto_tls && config.client_tls.is_none() {
        let urls = [
            &config.listen_client_urls[..],
            &config.listen_client_http_urls,
        ]
        .concat();
        config.client_tls = Some(generate(config, "client", &urls)?);
    }
    if config.peer_auto_tls && config.peer_tls.is_none() {
        config.peer_tls = Some(generate(config, "peer", &config.listen_peer_urls)?);
    }
    Ok(())
}

fn generate(config: &Config, side: &str, urls: &[Url]) -> Result<TlsFiles, TlsError> {
    let dir = config.data_dir.join(FIXTURES).join(side);
    let create = || self_signed(&dir, &hosts(urls), config.self_signed_cert_validity);
    let files = owner::creating(&dir, create)?;
    for file in [&files.cert, &files.key] {
        owner::inherit(file, &dir);
    }
    Ok(with_limits(files, config))
}

fn with_limits(generated: TlsFiles, config: &Config) -> TlsFiles {
    let limits = &config.tls_limits;
    TlsFiles {
        min_version: limits.min_version,
        max_version: limits.max_version,
        cipher_suites: limits.cipher_suites.clone(),
        ..generated
    }
}

fn hosts(urls: &[Url]) -> Vec<String> {
    let tcp = urls.iter().filter(|url| !url.is_unix());
    tcp.map(|url| url.host().to_owned()).collect()
}
