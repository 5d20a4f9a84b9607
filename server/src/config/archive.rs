//! Where a member archives what it applies (`--archive` and its neighbours).
use std::time::Duration;

use varve_settings::ConfigError;
use varve_settings::flags::Flags;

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
    pub(super) fn read(flags: &Flags) -> Result<Option<Self>, ConfigError> {
        let invalid = |text: &str| ConfigError::Invalid(text.to_owned());
        let Some(url) = flags.archive.as_deref().filter(|url| !url.is_empty()) else {
            if flags.archive_lag.is_some()
                || flags.archive_keep.is_some()
                || flags.archive_max_bytes.is_some()
                || flags.archive_key_file.is_some()
            {
                return Err(invalid(
                    "--archive-key-file, --archive-lag, --archive-keep and --archive-max-bytes need --archive",
                ));
            }
            return Ok(None);
        };
        let lag = flags.archive_lag();
        if lag < MIN_LAG {
            return Err(invalid("--archive-lag must be at least 100ms"));
        }
        varve_archive::check_url(url).map_err(ConfigError::Invalid)?;
        Ok(Some(Self {
            url: url.to_owned(),
            lag,
            keep: flags.archive_keep(),
            max_bytes: Some(flags.archive_max_bytes())
                .filter(|most| *most > 0)
                .unwrap_or(u64::MAX),
        }))
    }
}
