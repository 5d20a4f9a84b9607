//! Creates the attributes of spans and resources.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};

pub(super) fn text(key: &str, value: &str) -> KeyValue {
    new(key, Value::StringValue(value.to_owned()))
}

pub(super) fn flag(key: &str, value: bool) -> KeyValue {
    new(key, Value::BoolValue(value))
}

pub(super) fn number(key: &str, value: i64) -> KeyValue {
    new(key, Value::IntValue(value))
}

fn new(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}
