//! Which writes each history must and may contain. Every write has a key of its own.
use std::collections::BTreeSet;

use varve_proto::etcdserverpb::{PutRequest, RangeRequest};
use varve_proto::mvccpb::KeyValue;

use crate::check::{Property, Violation};

/// Every value starts with this, so that damage can be aimed at values.
pub(super) const VALUE: &str = "balance";
/// What a forgery makes of it.
pub(super) const FORGED: &str = "balanc";

pub(super) type Writes = BTreeSet<u64>;

/// It begins with a new cluster, a restore or a forced start.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) must: Writes,
    pub(super) may: Writes,
}

/// What a member has served.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    pub(super) writes: Writes,
    pub(super) is_forged: bool,
}

pub(super) fn put(write: u64) -> PutRequest {
    PutRequest {
        key: write.to_string().into(),
        value: format!("{VALUE}={write}").into(),
        ..PutRequest::default()
    }
}

pub(super) fn range_of_all(serializable: bool) -> RangeRequest {
    RangeRequest {
        key: "0".into(),
        range_end: ":".into(),
        serializable,
        ..RangeRequest::default()
    }
}

impl Contents {
    pub(super) fn parse(pairs: &[KeyValue]) -> Result<Self, Violation> {
        let mut contents = Self::default();
        for pair in pairs {
            let unknown =
                || Violation::new(Property::Provenance, format!("no client wrote {pair:?}"));
            let write = String::from_utf8_lossy(&pair.key).parse();
            let write = write.map_err(|_| unknown())?;
            let expected = put(write).value;
            if pair.value != expected {
                let has_suffix = pair.value.ends_with(&expected[VALUE.len()..]);
                if !pair.value.starts_with(FORGED.as_bytes()) || !has_suffix {
                    return Err(unknown());
                }
                contents.is_forged = true;
            }
            contents.writes.insert(write);
        }
        Ok(contents)
    }
}

impl History {
    /// Checks a linearizable read that began when `must` had been acknowledged.
    pub(super) fn check(&self, must: &Writes, served: &Writes) -> Result<(), Violation> {
        if let Some(write) = must.difference(served).next() {
            let what = format!("the acknowledged write {write} is missing");
            return Err(Violation::new(Property::Durability, what));
        }
        served.difference(&self.may).next().map_or(Ok(()), |write| {
            let what = format!("write {write} belongs to another history");
            Err(Violation::new(Property::Provenance, what))
        })
    }
}
