//! Gives a cluster the log and the database of one that has run for a long time.

use anyhow::Result;
use serde_json::json;

use super::{REQUEST, World, require, skip};
use crate::api::Api;
use crate::plan::{Aging, Name};
use crate::record;

const KEYS: u32 = 8;
/// One write in this many has a new lease.
const LEASE_PERIOD: u32 = 10;
/// Above the IDs of the clients' leases.
const FIRST_LEASE: u32 = 1 << 24;

impl World {
    pub(super) fn age(&mut self, name: Name, mut aging: Aging) -> Result<()> {
        self.active(name)?;
        let serves = !self.settle(&[name])?.is_empty();
        require(serves, "the member does not serve")?;
        let first_lease = FIRST_LEASE + (u32::try_from(self.unique())? << u16::BITS);
        aging.defragment &= self.server(&self.members[&name]).survives_defragmentation();
        let endpoint = self.endpoint(name)?;
        // Each background read would return all of the large values.
        let _paused = self.clients.pause.write();
        churn(&endpoint.api, aging, first_lease).map_err(skip)?;
        if aging.compact {
            self.compact(name, aging.defragment).map_err(skip)?;
        }
        if aging.defragment {
            self.defragment(name, aging.compact, REQUEST)
                .map_err(skip)?;
        }
        Ok(())
    }

    /// Writes about 4 MiB that the next compaction frees.
    pub(super) fn write_garbage(&mut self, name: Name) -> Result<()> {
        let aging = Aging {
            writes: 70,
            value_bytes: 60_000,
            compact: false,
            defragment: false,
        };
        self.age(name, aging)
    }
}

fn churn(api: &Api, aging: Aging, first_lease: u32) -> Result<()> {
    let put = |number: u32, bytes, lease| {
        let key = record::aged_key(number % KEYS);
        api.put(&key, &record::aged_value(&key, bytes), lease, REQUEST)
    };
    for number in 0..u32::from(aging.writes) {
        let is_leased = number % LEASE_PERIOD == 0;
        let lease = if is_leased { first_lease + number } else { 0 };
        if is_leased {
            api.call("lease/grant", &json!({"ID": lease, "TTL": 3600}), REQUEST)?;
        }
        put(number, aging.value_bytes.into(), lease)?;
        // The other leases lose their keys to later writes.
        if number % (2 * LEASE_PERIOD) == 0 {
            api.call("lease/revoke", &json!({"ID": lease}), REQUEST)?;
        }
    }
    for number in 0..KEYS {
        put(number, 0, 0)?;
    }
    Ok(())
}
