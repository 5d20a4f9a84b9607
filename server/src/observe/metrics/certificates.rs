//! Expiry times of the member's certificates and CA bundles.
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use prometheus::proto::MetricFamily;
use varve_telemetry::{Registrar, saturating};
use varve_tls::directory::expiry;

use crate::config::Config;

/// The files are read for each scrape, as they are for each handshake, so a renewal shows at once.
#[derive(Debug)]
pub(super) struct Certificates(BTreeSet<PathBuf>);

impl Certificates {
    pub(super) fn new(config: &Config) -> Self {
        let mut paths = BTreeSet::new();
        // Peers do not verify a `--peer-auto-tls` certificate, so its expiry has no effect.
        let peer = config
            .peer_tls
            .as_ref()
            .filter(|files| !files.skip_server_verification);
        for files in config.client_tls.iter().chain(peer) {
            paths.insert(files.cert.clone());
            paths.extend(files.trusted_ca.clone());
        }
        paths.extend(
            peer.and_then(|files| files.client.clone())
                .map(|(cert, _)| cert),
        );
        // A pipe cannot be read again, and a file that is missing at startup is not in use.
        paths.retain(|path| path.is_file());
        Self(paths)
    }

    pub(super) fn series(&self) -> Vec<MetricFamily> {
        let registrar = Registrar::default();
        let gauges = registrar.gauges(
            "varve_certificate_expiry_timestamp_seconds",
            "Earliest expiry time in a certificate or CA file, or 0 if the file cannot be loaded.",
            &["file"],
        );
        for path in &self.0 {
            let since = expiry(path).and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            gauges
                .with_label_values(&[path.to_string_lossy()])
                .set(since.map_or(0, |since| saturating(since.as_secs())));
        }
        registrar.into_registry().gather()
    }
}
