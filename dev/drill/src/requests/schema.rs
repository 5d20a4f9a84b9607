//! The descriptors of etcd's API, and conversions between protobuf and JSON.

use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context as _, Result, anyhow, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost::Message as _;
use protox::prost_reflect::{
    self as reflect, DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor,
    ServiceDescriptor,
};
use serde_json::Value;

static POOL: LazyLock<Result<DescriptorPool, String>> = LazyLock::new(|| {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/proto");
    let files = [
        "etcdserverpb/rpc.proto",
        "v3lockpb/v3lock.proto",
        "v3electionpb/v3election.proto",
    ];
    protox::Compiler::new([&dir])
        .and_then(|mut compiler| Ok(compiler.open_files(files)?.descriptor_pool()))
        .map_err(|error| format!("failed to compile the files in {}: {error}", dir.display()))
});

pub(crate) fn services() -> Result<Vec<ServiceDescriptor>> {
    let pool = POOL.as_ref().map_err(|error| anyhow!("{error}"))?;
    Ok(pool.services().collect())
}

/// Finds a method by its name, which is unique across the services.
pub(crate) fn method(name: &str) -> Result<MethodDescriptor> {
    let services = services()?;
    let mut methods = services.iter().flat_map(ServiceDescriptor::methods);
    methods
        .find(|method| method.name() == name)
        .with_context(|| format!("there is no method {name}"))
}

pub(crate) fn grpc_path(method: &MethodDescriptor) -> String {
    format!("/{}/{}", method.parent_service().full_name(), method.name())
}

pub(crate) fn gateway_path(method: &MethodDescriptor) -> String {
    let service = method.parent_service().name().to_lowercase();
    let name = match method.name() {
        "Compact" => "compaction",
        "MoveLeader" => "transfer-leadership",
        "UserChangePassword" => "userchangepw",
        "UserGrantRole" => "usergrant",
        "UserRevokeRole" => "userrevoke",
        "RoleGrantPermission" => "rolegrant",
        "RoleRevokePermission" => "rolerevoke",
        name => name,
    }
    .to_lowercase();
    let grouped = ["member", "user", "role"]
        .iter()
        .find_map(|group| Some(format!("{group}/{}", name.strip_prefix(group)?)));
    let unprefixed = name
        .strip_prefix(&service)
        .filter(|rest| !rest.is_empty() && *rest != "enticate");
    format!(
        "/v3/{service}/{}",
        grouped.as_deref().or(unprefixed).unwrap_or(&name)
    )
}

/// Returns the fields that are set, by name. Integers and enums are numbers, and bytes are escaped text.
pub(crate) fn decode(descriptor: &MessageDescriptor, bytes: &[u8]) -> Result<Value> {
    Ok(readable_message(&DynamicMessage::decode(
        descriptor.clone(),
        bytes,
    )?))
}

fn readable_message(message: &DynamicMessage) -> Value {
    message
        .fields()
        .map(|(field, value)| (field.name().to_owned(), readable(value)))
        .collect()
}

fn readable(value: &reflect::Value) -> Value {
    match value {
        reflect::Value::Bool(value) => (*value).into(),
        reflect::Value::I32(value) | reflect::Value::EnumNumber(value) => (*value).into(),
        reflect::Value::I64(value) => (*value).into(),
        reflect::Value::U32(value) => (*value).into(),
        reflect::Value::U64(value) => (*value).into(),
        reflect::Value::String(value) => value.as_str().into(),
        reflect::Value::Bytes(value) => value.escape_ascii().to_string().into(),
        reflect::Value::Message(value) => readable_message(value),
        reflect::Value::List(values) => values.iter().map(readable).collect(),
        other => format!("{other:?}").into(),
    }
}

/// Encodes a message that is written in the gateway's JSON. Unknown fields are ignored.
pub(crate) fn encode(descriptor: &MessageDescriptor, json: &Value) -> Result<Vec<u8>> {
    Ok(parse_message(descriptor, json)?.encode_to_vec())
}

fn parse_message(descriptor: &MessageDescriptor, json: &Value) -> Result<DynamicMessage> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for (name, json) in json.as_object().context("a message is not an object")? {
        let field = descriptor
            .get_field_by_name(name)
            .or_else(|| descriptor.get_field_by_json_name(name));
        let Some(field) = field.filter(|_| !json.is_null()) else {
            continue;
        };
        let parse = |json| parse(&field.kind(), json).with_context(|| format!("{name} is invalid"));
        let value = match json.as_array() {
            Some(items) => reflect::Value::List(items.iter().map(parse).collect::<Result<_>>()?),
            None => parse(json)?,
        };
        message.try_set_field(&field, value)?;
    }
    Ok(message)
}

fn parse(kind: &Kind, json: &Value) -> Result<reflect::Value> {
    let text = || json.as_str().context("expected a string");
    let number = json
        .as_str()
        .map_or_else(|| json.to_string(), str::to_owned);
    Ok(match kind {
        Kind::Bool => reflect::Value::Bool(json.as_bool().context("expected a boolean")?),
        Kind::Int64 => reflect::Value::I64(number.parse()?),
        Kind::Uint64 => reflect::Value::U64(number.parse()?),
        Kind::Uint32 => reflect::Value::U32(number.parse()?),
        Kind::String => reflect::Value::String(text()?.to_owned()),
        Kind::Bytes => reflect::Value::Bytes(BASE64_STANDARD.decode(text()?)?.into()),
        Kind::Enum(values) => match values.get_value_by_name(&number) {
            Some(value) => reflect::Value::EnumNumber(value.number()),
            None => reflect::Value::EnumNumber(number.parse()?),
        },
        Kind::Message(descriptor) => reflect::Value::Message(parse_message(descriptor, json)?),
        other => bail!("the type {other:?} is not supported"),
    })
}
