//! The store of the v2 API as members share it.
//!
//! It is in memory and in `.snap` files, not in the database: after a restart the log since the last of these files is
//! applied to it again, also what the database contains already. Every change of the cluster is written there as well,
//! as etcd up to 3.5 does, so that members of both kinds hold equal stores.
use std::sync::Arc;

use parking_lot::RwLock;
use varve_v2store::Entry;
use varve_v2store::{Store, Time};

/// The store as everybody sees it. Only the apply thread changes it.
pub type V2View = Arc<RwLock<Store>>;

/// Says what time it is. Only the TTLs that events show depend on it.
pub type WallClock = Arc<dyn Fn() -> Time + Send + Sync>;

/// Whether the v2 store holds more than the cluster's membership and version.
pub fn has_user_data(v2: &Store) -> bool {
    let mut dirs = v2.entry("/").into_iter().flat_map(Entry::children);
    dirs.any(|(name, dir)| *name != *"0" && dir.children().next().is_some())
}
