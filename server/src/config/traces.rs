//! `--enable-distributed-tracing` and its neighbours: which collector is told of gRPC calls, and of which.

use varve_telemetry::spans::{RATE_BASE, TracingConfig};

use super::error::ConfigError;
use super::flags::Flags;

const DEFAULT_ADDRESS: &str = "localhost:4317";
const DEFAULT_SERVICE: &str = "etcd";
pub(super) fn read(flags: &Flags) -> Result<Option<TracingConfig>, ConfigError> {
    if flags.enable_distributed_tracing != Some(true) {
        return Ok(None);
    }
    let rate = flags.distributed_tracing_sampling_rate.unwrap_or(0);
    let sampling_rate = u32::try_from(rate)
        .ok()
        .filter(|rate| *rate <= RATE_BASE)
        .ok_or_else(|| {
            ConfigError::Invalid(format!(
                "--distributed-tracing-sampling-rate {rate} is not between 0 and {RATE_BASE}"
            ))
        })?;
    let text = |flag: &Option<String>, default: &str| match flag {
        Some(text) => text.clone(),
        None => default.to_owned(),
    };
    Ok(Some(TracingConfig::new(
        text(&flags.distributed_tracing_address, DEFAULT_ADDRESS),
        text(&flags.distributed_tracing_service_name, DEFAULT_SERVICE),
        flags
            .distributed_tracing_instance_id
            .clone()
            .filter(|id| !id.is_empty()),
        sampling_rate,
    )))
}
