//! Compares the live keys of two databases, which may use different engines.
use std::cell::RefCell;
use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};
use varve_kubernetes::Filter;
use varve_proto::mvccpb::KeyValue;

use crate::console::Console;
use crate::dump_db::args::Diff;
use crate::dump_db::embedded::quoted_key;
use crate::dump_db::file::DbFile;
use crate::dump_db::keyspace::Latest;
use crate::dump_db::readable::{self, plural};
use crate::go_text::hex;
use crate::id::Id;
use crate::json_text::bytes_value;
use crate::objects;

/// A key's state, with a digest in place of the value.
#[derive(Debug)]
struct State {
    value_sha256: [u8; 32],
    value_bytes: usize,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    lease: i64,
}

impl State {
    fn of(kv: &KeyValue) -> Self {
        Self {
            value_sha256: Sha256::digest(&kv.value).into(),
            value_bytes: kv.value.len(),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            lease: kv.lease,
        }
    }

    /// The names of the fields that differ.
    fn differences(&self, other: &Self) -> Vec<&'static str> {
        let fields = [
            ("value", self.value_sha256 != other.value_sha256),
            (
                "create_revision",
                self.create_revision != other.create_revision,
            ),
            ("mod_revision", self.mod_revision != other.mod_revision),
            ("version", self.version != other.version),
            ("lease", self.lease != other.lease),
        ];
        let differing = fields.into_iter().filter(|(_, differs)| *differs);
        differing.map(|(name, _)| name).collect()
    }

    fn text(&self) -> String {
        format!(
            "revision {}, {}",
            self.mod_revision,
            plural(self.value_bytes, "byte")
        )
    }

    fn json(&self) -> Json {
        json!({
            "value_sha256": hex(&self.value_sha256),
            "value_bytes": self.value_bytes,
            "create_revision": self.create_revision,
            "mod_revision": self.mod_revision,
            "version": self.version,
            "lease": Id::from(self.lease),
        })
    }
}

/// One database's keys.
struct Side {
    keys: Latest<State>,
    revision: i64,
    is_intact: bool,
}

impl Side {
    fn read(
        db: &DbFile,
        args: &Diff,
        filter: &RefCell<Filter>,
        console: &mut Console<'_>,
    ) -> Result<Self> {
        let prefix = args
            .prefix
            .as_deref()
            .unwrap_or_default()
            .as_encoded_bytes();
        let (keys, recovered) = readable::fold(db, |keys: &mut Latest<_>, row| {
            let is_visible = args.rev == 0 || row.key.revision.main <= args.rev;
            let (key, value) = (
                &row.kv.key,
                (!row.key.tombstone).then_some(&row.kv.value[..]),
            );
            if is_visible && key.starts_with(prefix) && filter.borrow_mut().selects(key, value) {
                keys.add(&row, || State::of(&row.kv));
            }
        })?;
        let is_intact = recovered.report(console)?;
        if !is_intact {
            let path = db.path.display();
            console.note(&format_args!("comparing only the readable data of {path}"))?;
        }
        recovered.check_revision(db, args.rev)?;
        Ok(Self {
            keys,
            revision: if args.rev == 0 {
                recovered.revision
            } else {
                args.rev
            },
            is_intact,
        })
    }
}

/// Returns false if the databases differ or one is corrupt.
pub(super) fn run(dbs: [&DbFile; 2], args: &Diff, console: &mut Console<'_>) -> Result<bool> {
    let filter = RefCell::new(args.objects.filter());
    let first = Side::read(dbs[0], args, &filter, console)?;
    let second = Side::read(dbs[1], args, &filter, console)?;
    let keys = first.keys.live().chain(second.keys.live());
    let keys: BTreeSet<_> = keys.map(|(key, _)| key).collect();
    let (mut removed, mut added, mut changed) = (0, 0, 0);
    for key in &keys {
        let (old, new) = (first.keys.get(key), second.keys.get(key));
        let mut fields = Vec::new();
        let (count, kind, mark, detail) = match (old, new) {
            (Some(old), Some(new)) => {
                fields = old.differences(new);
                fields.retain(|field| !args.values_only || *field == "value");
                if fields.is_empty() {
                    continue;
                }
                let detail = format!("{} -> {}: {}", old.text(), new.text(), fields.join(", "));
                (&mut changed, "changed", '~', detail)
            }
            (Some(old), None) => (&mut removed, "removed", '-', old.text()),
            (None, Some(new)) => (&mut added, "added", '+', new.text()),
            (None, None) => continue,
        };
        *count += 1;
        if args.json {
            let object = json!({
                "kind": kind,
                "key": bytes_value(key),
                "fields": fields,
                "first": old.map(State::json),
                "second": new.map(State::json),
            });
            writeln!(console.out, "{object}")?;
        } else {
            writeln!(console.out, "{mark} {} {detail}", quoted_key("", key))?;
        }
    }
    let same = keys.len() - removed - added - changed;
    console.note(&format_args!(
        "compared revision {} with revision {}: {removed} removed, {added} added, {changed} changed, {same} identical",
        first.revision, second.revision
    ))?;
    let is_complete = objects::is_complete(&filter.into_inner(), console)?;
    Ok(same == keys.len() && is_complete && first.is_intact && second.is_intact)
}
