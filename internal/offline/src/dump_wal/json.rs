//! Entries as JSON, one object a line.
//!
//! Byte strings are JSON strings when they are text, and `{"hex": "..."}` otherwise; ids of members are hex
//! strings, as etcd prints them; all other numbers are numbers, and each ID among them has a `_hex` sibling.
use anyhow::Result;
use serde_json::{Map, Value as Json, json};
use varve_proto::etcdserverpb::Metadata;
use varve_proto::raftpb::{ConfChange, HardState};
use varve_state::replay::Logged;

use super::args::Cli;
use super::listing::Listing;
use super::mask::mask;
use super::request::{Request, change_name, context};
use super::schema::Presence;
use super::start::Start;
use super::text::enum_name;
use super::tree::{Tree, Value};
use super::{Place, file_name};
use crate::console::Console;
use crate::id::{Id, conf_state_json};
use crate::json_text::bytes_value;
use crate::objects::annotate;

pub(super) fn run(cli: &Cli, place: &Place, console: &mut Console<'_>) -> Result<bool> {
    let mut listing = Listing::open(cli, place, console)?;
    let outline = &listing.log.outline;
    writeln!(
        console.out,
        "{}",
        head(&listing.start, &outline.metadata, &outline.state)
    )?;
    listing.each(console, |console, logged, request, effect| {
        let mut object = entry(logged, request);
        if let Some(effect) = effect {
            object["outcome"] = effect.json(bytes_value);
        }
        if !cli.decode {
            return Ok(writeln!(console.out, "{object}")?);
        }
        let puts = request.puts(|key, value| {
            let mut put = json!({"key": bytes_value(key)});
            annotate(&mut put, value).then_some(put)
        });
        object["objects"] = puts.into();
        Ok(writeln!(
            console.out,
            "{}",
            varve_kubernetes::json(&object, false)
        )?)
    })?;
    listing.finish(console)
}

/// The first line: whose log this is.
pub(super) fn head(start: &Start, metadata: &Metadata, state: &HardState) -> Json {
    let snapshot = match start {
        Start::Snapshot {
            term,
            index,
            conf_state,
        } => json!({
            "term": term,
            "index": index,
            "conf_state": conf_state_json(conf_state),
        }),
        Start::Nothing | Start::Index(_) => Json::Null,
    };
    json!({
        "kind": "log",
        "node_id": format!("{:x}", metadata.node_id),
        "cluster_id": format!("{:x}", metadata.cluster_id),
        "term": state.term,
        "vote": format!("{:x}", state.vote),
        "commit": state.commit,
        "after_index": start.after(),
        "snapshot": snapshot,
    })
}

/// One entry.
pub(super) fn entry(placed: &Logged, request: &Request<'_>) -> Json {
    let entry = &placed.entry;
    let mut object = json!({
        "kind": "entry",
        "term": entry.term,
        "index": entry.index,
        "type": request.type_name(),
        "bytes": entry.data.as_ref().map_or(0, bytes::Bytes::len),
        "segment": file_name(&placed.segment),
        "offset": placed.offset,
    });
    let (name, value) = match request {
        Request::Empty => return object,
        Request::Internal(tree) | Request::V2(tree) => {
            ("request", message(&tree.without_secrets()))
        }
        Request::ConfChange(change) => ("change", conf_change(change)),
        Request::ConfChangeV2(change) => {
            let changes = change.changes.iter();
            let changes: Vec<_> = changes
                .map(|c| json!({"type": change_name(c.r#type), "node_id": format!("{:x}", c.node_id)}))
                .collect();
            (
                "change",
                json!({"transition": change.transition, "changes": changes}),
            )
        }
        Request::Unknown => ("data", bytes_value(&mask(entry))),
    };
    object[name] = value;
    object
}

fn conf_change(change: &ConfChange) -> Json {
    let mut member = context(change);
    if let Some(Json::Object(member)) = &mut member
        && let Some(id) = member.get("id").and_then(Json::as_u64)
    {
        member.insert("id_hex".to_owned(), json!(Id(id)));
    }
    json!({
        "id": change.id,
        "id_hex": Id(change.id),
        "type": change_name(change.r#type),
        "node_id": format!("{:x}", change.node_id),
        "member": member,
    })
}

/// A decoded message.
pub(crate) fn message(tree: &Tree<'_>) -> Json {
    let mut object = Map::new();
    for (field, value) in &tree.values {
        let id = match (field.name, value) {
            ("ID" | "NodeID" | "ClusterID", Value::Unsigned(id)) => Some(Id(*id)),
            ("ID" | "lease", Value::Signed(id)) => Some(Id::from(*id)),
            _ => None,
        };
        object.extend(id.map(|id| (format!("{}_hex", field.name), json!(id))));
        let value = match value {
            Value::Unsigned(n) if field.name.eq_ignore_ascii_case("memberid") => {
                json!(format!("{n:x}"))
            }
            Value::Unsigned(n) if field.name == "member_ID" => json!(format!("{n:x}")),
            Value::Unsigned(n) => json!(n),
            Value::Signed(n) => json!(n),
            Value::Bool(b) => json!(b),
            Value::Bytes(bytes) | Value::Text(bytes) => bytes_value(bytes),
            Value::Enum(number, names) => match enum_name(*number, names) {
                Some(name) => json!(name),
                None => json!(number),
            },
            Value::Message(inner) => message(inner),
        };
        if field.presence == Presence::Repeated {
            let list = object.entry(field.name).or_insert_with(|| json!([]));
            if let Json::Array(list) = list {
                list.push(value);
            }
        } else {
            object.insert(field.name.to_owned(), value);
        }
    }
    if !tree.unknown.is_empty() {
        object.insert("unknown_fields".to_owned(), json!(tree.unknown));
    }
    Json::Object(object)
}
