//! A request as etcd's slow-request log describes it: keys and options, but no values.
use std::fmt::{self, Write as _};

use bytes::Bytes;
use varve_machine::apply::txn::{FlatTxn, Op};
use varve_proto::etcdserverpb::compare::TargetUnion;
use varve_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest};
use varve_proto::rpc::Method;
use varve_rpc::decode;

const MAX_KEY_BYTES: usize = 512;
/// No further operation is added to a longer description.
const MAX_BYTES: usize = 4096;

/// Describes a KV request. Other requests have no description, as in etcd.
pub(crate) fn describe(method: Method, message: &Bytes) -> String {
    let mut text = Text::default();
    match method {
        Method::Range => decode(message.clone())
            .iter()
            .for_each(|range| text.range(range)),
        Method::Put => decode(message.clone()).iter().for_each(|put| text.put(put)),
        Method::DeleteRange => decode(message.clone())
            .iter()
            .for_each(|delete| text.delete(delete)),
        Method::Txn => FlatTxn::decode(message)
            .iter()
            .for_each(|txn| text.txn(txn)),
        _ => {}
    }
    text.0.trim_end().to_owned()
}

#[derive(Default)]
struct Text(String);

impl Text {
    fn field(&mut self, name: &str, value: impl fmt::Display) {
        let _infallible = write!(self.0, "{name}:{value} ");
    }

    /// Protobuf's text format omits default values.
    fn option<T: fmt::Display + Default + PartialEq + Copy>(&mut self, name: &str, value: T) {
        if value != T::default() {
            self.field(name, value);
        }
    }

    fn keys(&mut self, key: &[u8], end: &[u8]) {
        for (name, key) in [("key", key), ("range_end", end)] {
            if !key.is_empty() {
                let (shown, rest) = key.split_at(key.len().min(MAX_KEY_BYTES));
                let more = if rest.is_empty() { "" } else { "..." };
                self.field(name, format_args!("\"{}\"{more}", shown.escape_ascii()));
            }
        }
    }

    fn group(&mut self, name: &str, content: impl FnOnce(&mut Self)) {
        if self.0.len() > MAX_BYTES {
            if !self.0.ends_with("... ") {
                self.0.push_str("... ");
            }
            return;
        }
        self.0.extend([name, ":<"]);
        content(self);
        self.0.push_str("> ");
    }

    fn range(&mut self, range: &RangeRequest) {
        self.keys(&range.key, &range.range_end);
        self.option("limit", range.limit);
        self.option("revision", range.revision);
        if range.sort_order != 0 {
            self.field("sort_order", range.sort_order().as_str_name());
        }
        if range.sort_target != 0 {
            self.field("sort_target", range.sort_target().as_str_name());
        }
        self.option("serializable", range.serializable);
        self.option("keys_only", range.keys_only);
        self.option("count_only", range.count_only);
        self.option("min_mod_revision", range.min_mod_revision);
        self.option("max_mod_revision", range.max_mod_revision);
        self.option("min_create_revision", range.min_create_revision);
        self.option("max_create_revision", range.max_create_revision);
    }

    fn put(&mut self, put: &PutRequest) {
        self.keys(&put.key, &[]);
        self.option("value_size", put.value.len());
        self.option("lease", put.lease);
        self.option("prev_kv", put.prev_kv);
        self.option("ignore_value", put.ignore_value);
        self.option("ignore_lease", put.ignore_lease);
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) {
        self.keys(&delete.key, &delete.range_end);
        self.option("prev_kv", delete.prev_kv);
    }

    fn compare(&mut self, compare: &Compare) {
        if compare.result != 0 {
            self.field("result", compare.result().as_str_name());
        }
        if compare.target != 0 {
            self.field("target", compare.target().as_str_name());
        }
        self.keys(&compare.key, &compare.range_end);
        match &compare.target_union {
            Some(TargetUnion::Version(version)) => self.field("version", version),
            Some(TargetUnion::CreateRevision(revision)) => self.field("create_revision", revision),
            Some(TargetUnion::ModRevision(revision)) => self.field("mod_revision", revision),
            Some(TargetUnion::Value(value)) => self.field("value_size", value.len()),
            Some(TargetUnion::Lease(lease)) => self.field("lease", lease),
            None => {}
        }
    }

    /// Nested transactions follow the outer one under their numbers, so that depth needs no recursion.
    fn txn(&mut self, txn: &FlatTxn) {
        for (number, level) in txn.levels().iter().enumerate() {
            if self.0.len() > MAX_BYTES {
                break;
            }
            self.option("nested_txn", number);
            self.group("compare", |text| {
                for compare in &level.compare {
                    if text.0.len() <= MAX_BYTES {
                        text.compare(compare);
                    }
                }
            });
            for (name, branch) in [("success", &level.success), ("failure", &level.failure)] {
                self.group(name, |text| branch.iter().for_each(|op| text.op(op)));
            }
        }
    }

    fn op(&mut self, op: &Op) {
        match op {
            Op::Range(range) => self.group("request_range", |text| text.range(range)),
            Op::Put(put) => self.group("request_put", |text| text.put(put)),
            Op::DeleteRange(delete) => {
                self.group("request_delete_range", |text| text.delete(delete));
            }
            Op::Txn(number) => self.group("request_txn", |text| text.field("nested_txn", number)),
            Op::Nothing => {}
        }
    }
}
