//! The messages of OTLP that spans travel in, with the fields that are used.
//!
//! Source: `trace.proto`, `common.proto`, `resource.proto` and `trace_service.proto` of
//! <https://github.com/open-telemetry/opentelemetry-proto>, version 1.

use bytes::Bytes;
use varve_proto::prost;

/// `Span.kind` of work within a process.
pub(super) const INTERNAL: i32 = 1;
/// `Span.kind` of one who is called.
pub(super) const SERVER: i32 = 2;
/// `Status.code` of a failure.
pub(super) const ERROR: i32 = 2;
/// Bits of `Span.flags`: the trace is recorded; it is known whether the parent is in another process; it is.
pub(super) const SAMPLED: u32 = 1;
pub(super) const KNOWS_IF_REMOTE: u32 = 1 << 8;
pub(super) const IS_REMOTE: u32 = 1 << 9;

/// What a collector takes.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct ExportTraceServiceRequest {
    #[prost(message, repeated, tag = "1")]
    pub(super) resource_spans: Vec<ResourceSpans>,
}

/// Spans of one process.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct ResourceSpans {
    #[prost(message, optional, tag = "1")]
    pub(super) resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    pub(super) scope_spans: Vec<ScopeSpans>,
}

/// The process.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct Resource {
    #[prost(message, repeated, tag = "1")]
    pub(super) attributes: Vec<KeyValue>,
}

/// Spans made by one library.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct ScopeSpans {
    #[prost(message, optional, tag = "1")]
    pub(super) scope: Option<InstrumentationScope>,
    #[prost(message, repeated, tag = "2")]
    pub(super) spans: Vec<Span>,
}

/// The library.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct InstrumentationScope {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) version: String,
}

/// One call.
#[expect(
    clippy::struct_field_names,
    reason = "the names are those of trace.proto"
)]
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct Span {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) trace_id: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) span_id: Bytes,
    #[prost(string, tag = "3")]
    pub(super) trace_state: String,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) parent_span_id: Bytes,
    #[prost(string, tag = "5")]
    pub(super) name: String,
    #[prost(int32, tag = "6")]
    pub(super) kind: i32,
    #[prost(fixed64, tag = "7")]
    pub(super) start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")]
    pub(super) end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")]
    pub(super) attributes: Vec<KeyValue>,
    #[prost(message, optional, tag = "15")]
    pub(super) status: Option<Status>,
    #[prost(fixed32, tag = "16")]
    pub(super) flags: u32,
}

/// How it ended.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct Status {
    #[prost(string, tag = "2")]
    pub(super) message: String,
    #[prost(int32, tag = "3")]
    pub(super) code: i32,
}

/// An attribute.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct KeyValue {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(message, optional, tag = "2")]
    pub(super) value: Option<AnyValue>,
}

/// Its value.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) struct AnyValue {
    #[prost(oneof = "Value", tags = "1, 2, 3")]
    pub(super) value: Option<Value>,
}

/// The types that occur.
#[derive(Clone, PartialEq, prost::Oneof)]
#[prost(prost_path = "varve_proto::prost")]
pub(super) enum Value {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(bool, tag = "2")]
    Flag(bool),
    #[prost(int64, tag = "3")]
    Number(i64),
}

impl KeyValue {
    pub(super) fn text(key: &str, value: &str) -> Self {
        Self::new(key, Value::Text(value.to_owned()))
    }

    pub(super) fn flag(key: &str, value: bool) -> Self {
        Self::new(key, Value::Flag(value))
    }

    pub(super) fn number(key: &str, value: i64) -> Self {
        Self::new(key, Value::Number(value))
    }

    fn new(key: &str, value: Value) -> Self {
        Self {
            key: key.to_owned(),
            value: Some(AnyValue { value: Some(value) }),
        }
    }
}
