//! Records of a log through everything that shows them.
use std::path::Path;

use prost::Message as _;
use varve_machine::auth::credentials;
use varve_proto::raftpb::Entry;
use varve_state::replay::Logged;
use varve_wal::outline::Outline;
use varve_wal::{Record, RecordKind};

use super::filter::{ENTRY_TYPES, Filter};
use super::request::Request;
use super::{json, list, raw};

const KINDS: [RecordKind; 5] = [
    RecordKind::Metadata,
    RecordKind::Entry,
    RecordKind::State,
    RecordKind::Crc,
    RecordKind::Snapshot,
];

/// What a log would show of a record with this data.
pub fn record(kind: usize, data: &[u8]) {
    let record = Record {
        kind: KINDS[kind % KINDS.len()],
        crc: 0,
        data: data.to_vec().into(),
        segment: Path::new("log/segment").into(),
        offset: 8,
        frame_bytes: 8 + data.len() as u64,
    };
    let mut outline = Outline::default();
    // The second record overwrites the first.
    drop((outline.add(&record), outline.add(&record)));
    drop(outline.check_next(&record, 1));
    drop(outline.runs(&(0..u64::MAX)));
    if let Ok(content) = raw::Content::of(&record) {
        drop((content.text(&record), content.json(&record).to_string()));
    }
}

/// What a log would show of an entry, and whether it would.
pub fn entry(kind: i32, data: &[u8]) {
    let entry = Entry {
        r#type: kind,
        term: 1,
        index: 1,
        data: Some(data.to_vec().into()),
    };
    assert_eq!(super::mask::mask(&entry).len(), data.len());
    // What the archive would store of it.
    if let Ok(Some(redacted)) = credentials::remove(data, 4) {
        assert_eq!(credentials::remove(&redacted, 4), Ok(None));
    }
    let request = Request::of(&entry);
    let placed = Logged {
        segment: Path::new("log/segment").into(),
        offset: 8,
        entry: entry.clone(),
        is_overwritten: false,
    };
    let shown = json::entry(&placed, &request).to_string();
    assert!(
        serde_json::from_str::<serde_json::Value>(&shown).is_ok(),
        "a line that is no JSON: {shown}"
    );
    for members in [false, true] {
        let line = list::describe(&request, members);
        assert!(!line.contains('\n'), "more than one line: {line:?}");
    }
    let name = [request.type_name().to_owned()];
    let all = ENTRY_TYPES.join(",");
    let filter = Filter::new(&all, &name, None);
    assert!(
        filter.is_err() || filter.is_ok_and(|mut filter| filter.passes(&request, None)),
        "its own name is not that of {name:?}"
    );
    let mut by_key = Filter::new(&all, &[], Some("a")).expect("known types");
    let _passes: bool = by_key.passes(&request, None);
    // Also as what encloses it in a record.
    drop(Entry::decode(data));
}
