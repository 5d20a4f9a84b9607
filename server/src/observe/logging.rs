//! Starts logging as the flags specify.
use std::io;

use varve_telemetry::logging::{self, LogGuard};

use crate::config::Config;

/// Installs the global logger.
///
/// # Errors
/// A log file cannot be opened, or a logger is already installed.
pub fn init(config: &Config) -> io::Result<LogGuard> {
    logging::init(
        config.log_level,
        config.log_format,
        &config.log_outputs,
        config.log_rotation,
    )
}
