//! The settings of distributed tracing.

/// Sampling rates are for so many calls.
pub const RATE_BASE: u32 = 1_000_000;

/// Where spans go, and what they say of this member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TracingConfig {
    /// `host:port` that takes OTLP over gRPC, without TLS.
    pub address: String,
    /// The attribute `service.name`.
    pub service_name: String,
    /// The attribute `service.instance.id`, if there is one.
    pub instance_id: Option<String>,
    /// Of a million calls without a traced client, how many are told of.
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
