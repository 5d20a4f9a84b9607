//! The settings of distributed tracing.

/// The denominator of sampling rates.
pub const RATE_BASE: u32 = 1_000_000;

/// Distributed tracing settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TracingConfig {
    /// The collector's `host:port`, for OTLP over gRPC without TLS.
    pub address: String,
    /// The attribute `service.name`.
    pub service_name: String,
    /// The attribute `service.instance.id`, if there is one.
    pub instance_id: Option<String>,
    /// Samples per million calls, for calls that the client does not trace.
    pub sampling_rate: u32,
}

impl TracingConfig {
    /// Creates a configuration from its fields.
    pub fn new(
        address: String,
        service_name: String,
        instance_id: Option<String>,
        sampling_rate: u32,
    ) -> Self {
        Self {
            address,
            service_name,
            instance_id,
            sampling_rate,
        }
    }
}
