//! The table that messages are read from JSON and written as JSON with: names, types and order of fields.
//!
//! Only what the services of the client API take and give, and what that holds.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::{Result, bail};
use protox::prost_reflect::{
    DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor,
};

/// The packages whose services clients call.
const SERVICES: [&str; 3] = ["etcdserverpb", "v3electionpb", "v3lockpb"];

/// Most fields of a message: the reader notes in a `u64` which it has seen.
const MAX_FIELDS: usize = 64;

/// The Rust text of the table.
pub(super) fn table(pool: &DescriptorPool) -> Result<String> {
    let mut messages = BTreeMap::new();
    let mut enums = BTreeMap::new();
    let mut text = String::from(
        "use super::schema::{Enum, Kind, Message, Method, choice, list, one};\n\n\
         pub(super) static METHODS: &[Method] = &[\n",
    );
    for service in pool.services() {
        if !SERVICES.contains(&service.package_name()) {
            continue;
        }
        for method in service.methods() {
            let (request, response) = (method.input(), method.output());
            writeln!(
                text,
                "    Method {{ service: {:?}, name: {:?}, request: &{}, response: &{} }},",
                service.full_name(),
                method.name(),
                constant(request.full_name()),
                constant(response.full_name()),
            )?;
            reach(&request, &mut messages, &mut enums);
            reach(&response, &mut messages, &mut enums);
        }
    }
    text.push_str("];\n");
    for (name, message) in &messages {
        if message.fields().len() > MAX_FIELDS {
            bail!("{name} has more than {MAX_FIELDS} fields");
        }
        writeln!(
            text,
            "\nstatic {}: Message = Message {{\n    name: {name:?},\n    fields: &[",
            constant(name)
        )?;
        for field in message.fields() {
            writeln!(text, "        {},", line(&field)?)?;
        }
        text.push_str("    ],\n};\n");
    }
    for (name, values) in &enums {
        let values: Vec<_> = values
            .values()
            .map(|value| format!("({}, {:?})", value.number(), value.name()))
            .collect();
        writeln!(
            text,
            "\nstatic {}: Enum = Enum {{ name: {name:?}, values: &[{}] }};",
            constant(name),
            values.join(", ")
        )?;
    }
    Ok(text)
}

/// Collects `message` and the types of its fields, recursively.
pub(super) fn reach(
    message: &MessageDescriptor,
    messages: &mut BTreeMap<String, MessageDescriptor>,
    enums: &mut BTreeMap<String, EnumDescriptor>,
) {
    let name = message.full_name().to_owned();
    if messages.insert(name, message.clone()).is_some() {
        return;
    }
    for field in message.fields() {
        match field.kind() {
            Kind::Message(inner) => reach(&inner, messages, enums),
            Kind::Enum(inner) => {
                enums.insert(inner.full_name().to_owned(), inner);
            }
            _ => {}
        }
    }
}

/// The name of a static: `mvccpb.KeyValue` becomes `MVCCPB_KEYVALUE`.
fn constant(full_name: &str) -> String {
    full_name.replace('.', "_").to_ascii_uppercase()
}

fn line(field: &FieldDescriptor) -> Result<String> {
    let kind = match field.kind() {
        Kind::Bool => "Kind::Bool".to_owned(),
        Kind::Uint32 => "Kind::Uint32".to_owned(),
        Kind::Int64 => "Kind::Int64".to_owned(),
        Kind::Uint64 => "Kind::Uint64".to_owned(),
        Kind::String => "Kind::String".to_owned(),
        Kind::Bytes => "Kind::Bytes".to_owned(),
        Kind::Enum(inner) => format!("Kind::Enum(&{})", constant(inner.full_name())),
        Kind::Message(inner) => format!("Kind::Message(&{})", constant(inner.full_name())),
        other => bail!(
            "{} has the type {other:?}, which the table lacks",
            field.full_name()
        ),
    };
    let (number, name, json) = (field.number(), field.name(), field.json_name());
    Ok(match field.containing_oneof() {
        Some(oneof) => format!(
            "choice({number}, {name:?}, {json:?}, {kind}, {:?})",
            oneof.full_name()
        ),
        None if field.is_list() => format!("list({number}, {name:?}, {json:?}, {kind})"),
        None => format!("one({number}, {name:?}, {json:?}, {kind})"),
    })
}
