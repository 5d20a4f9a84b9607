//! `--enable-distributed-tracing` and its neighbours: which collector is told of gRPC calls, and of which.

use varve_settings::ConfigError;
use varve_settings::flags::Flags;
use varve_telemetry::spans::{RATE_BASE, TracingConfig};

pub(super) fn read(flags: &Flags) -> Result<Option<TracingConfig>, ConfigError> {
    if !flags.enable_distributed_tracing() {
        return Ok(None);
    }
    let rate = flags.distributed_tracing_sampling_rate();
    let sampling_rate = u32::try_from(rate)
        .ok()
        .filter(|rate| *rate <= RATE_BASE)
        .ok_or_else(|| {
            ConfigError::Invalid(format!(
                "--distributed-tracing-sampling-rate {rate} is not between 0 and {RATE_BASE}"
            ))
        })?;
    Ok(Some(TracingConfig::new(
        flags.distributed_tracing_address(),
        flags.distributed_tracing_service_name(),
        flags
            .distributed_tracing_instance_id
            .clone()
            .filter(|id| !id.is_empty()),
        sampling_rate,
    )))
}
