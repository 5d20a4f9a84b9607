//! `--auto-tls` and `--peer-auto-tls`: certificates that the member makes for its listeners, kept in the data directory.
use varve_state::directory::layout::FIXTURES;
use varve_tls::{TlsError, TlsFiles, self_signed};

use crate::config::{Config, Url};

/// Fills in what the flags ask for and no file was named for.
pub(crate) fn complete(config: &mut Config) -> Result<(), TlsError> {
    if config.auto_tls && config.client_tls.is_none() {
        let urls = [
            &config.listen_client_urls[..],
            &config.listen_client_http_urls,
        ]
        .concat();
        let files = self_signed(
            &config.data_dir.join(FIXTURES).join("client"),
            &hosts(&urls),
            config.self_signed_cert_validity,
        )?;
        config.client_tls = Some(with_limits(files, config));
    }
    if config.peer_auto_tls && config.peer_tls.is_none() {
        let files = self_signed(
            &config.data_dir.join(FIXTURES).join("peer"),
            &hosts(&config.listen_peer_urls),
            config.self_signed_cert_validity,
        )?;
        config.peer_tls = Some(with_limits(files, config));
    }
    Ok(())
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
