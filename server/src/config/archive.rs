//! Where a member archives what it applies (`--archive` and its neighbours).
use std::time::Duration;

use super::error::ConfigError;

/// What may be lost with the member's disk where `--archive-lag` is not given.
const DEFAULT_LAG: Duration = Duration::from_secs(5);
/// A week.
const DEFAULT_KEEP: Duration = Duration::from_hours(7 * 24);
/// The archive gets a file in half of this time.
const MIN_LAG: Duration = Duration::from_millis(100);

/// Archive settings for point-in-time recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveConfig {
    /// URL of an existing directory or a bucket: `file:///DIR`, `s3://BUCKET/PREFIX`, `gs://` or `az://`.
    pub url: String,
    /// Maximum archive lag while the destination is reachable.
    pub lag: Duration,
    /// Retention period for point-in-time recovery.
    pub keep: Duration,
    /// Size limit in bytes. The oldest files are deleted when it is exceeded.
    pub max_bytes: u64,
}

impl ArchiveConfig {
    pub(super) fn read(
        url: Option<&str>,
        lag: Option<Duration>,
        keep: Option<Duration>,
        max_bytes: Option<u64>,
        has_key: bool,
    ) -> Result<Option<Self>, ConfigError> {
        let invalid = |text: &str| ConfigError::Invalid(text.to_owned());
        let Some(url) = url.filter(|url| !url.is_empty()) else {
            if lag.is_some() || keep.is_some() || max_bytes.is_some() || has_key {
                return Err(invalid(
                    "--archive-key-file, --archive-lag, --archive-keep and --archive-max-bytes need --archive",
                ));
            }
            return Ok(None);
        };
        let lag = lag.unwrap_or(DEFAULT_LAG);
        if lag < MIN_LAG {
            return Err(invalid("--archive-lag must be at least 100ms"));
        }
        varve_archive::check_url(url).map_err(ConfigError::Invalid)?;
        Ok(Some(Self {
            url: url.to_owned(),
            lag,
            keep: keep.unwrap_or(DEFAULT_KEEP),
            max_bytes: max_bytes.filter(|most| *most > 0).unwrap_or(u64::MAX),
        }))
    }
}
