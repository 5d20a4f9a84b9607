//! Live bytes, history bytes and growth by prefix, from a scan of the stored versions.
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::time::Duration;

use varve_diagnosis::prefixes::{Group, group_of, merge_small};
use varve_diagnosis::reports::{PrefixSpace, Space, key_text};
use varve_mvcc::store::{ReadView, StoredVersion};

/// Small groups are merged during the scan once there are more than this.
const TRACKED: usize = 32_768;

/// What to scan.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) prefix: Vec<u8>,
    /// The first revision that counts as growth.
    pub(crate) recent: i64,
    /// The time since that revision.
    pub(crate) window: Duration,
    /// Whether to skip older revisions, which leaves only the growth rates meaningful.
    pub(crate) only_recent: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    keys: u64,
    live: u64,
    history: u64,
    recent: u64,
}

impl Totals {
    fn add(&mut self, version: &StoredVersion<'_>, recent: i64) {
        if version.is_live {
            self.keys += 1;
            self.live += version.bytes;
        } else {
            self.history += version.bytes;
        }
        if version.revision >= recent {
            self.recent += version.bytes;
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "a rate")]
    fn entry(self, prefix: &[u8], window: Duration) -> PrefixSpace {
        let mut entry = PrefixSpace::default();
        entry.prefix = key_text(prefix);
        (entry.keys, entry.live_bytes, entry.history_bytes) = (self.keys, self.live, self.history);
        entry.growth_bytes_per_second = self.recent as f64 / window.as_secs_f64().max(1.0);
        entry
    }
}

impl Group for Totals {
    fn weights(&self) -> [u64; 2] {
        [self.live + self.history, self.recent]
    }

    fn absorb(&mut self, other: Self) {
        self.keys += other.keys;
        self.live += other.live;
        self.history += other.history;
        self.recent += other.recent;
    }
}

impl Scan {
    /// Runs the scan, which ends early once `is_wanted` returns false.
    pub(crate) fn run(
        &self,
        view: &ReadView,
        is_wanted: impl Fn() -> bool,
    ) -> varve_mvcc::Result<Space> {
        let mut space = Space::default();
        let mut total = Totals::default();
        let mut groups: HashMap<Vec<u8>, Totals> = HashMap::new();
        let since = if self.only_recent { self.recent } else { 0 };
        view.visit_versions(&self.prefix, since, &mut |version| {
            total.add(&version, self.recent);
            let prefix = group_of(version.key, self.prefix.len());
            match groups.get_mut(prefix) {
                Some(totals) => totals.add(&version, self.recent),
                None => groups
                    .entry(prefix.to_vec())
                    .or_default()
                    .add(&version, self.recent),
            }
            if groups.len() > TRACKED {
                groups = merge_small(groups.drain(), self.prefix.len())
                    .into_iter()
                    .collect();
                space.approximate = true;
            }
            if is_wanted() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        let groups = merge_small(groups, self.prefix.len());
        space.revision = view.revision();
        space.window_seconds = self.window.as_secs_f64();
        space.total = total.entry(&self.prefix, self.window);
        space.prefixes = groups
            .iter()
            .map(|(prefix, totals)| totals.entry(prefix, self.window))
            .collect();
        space.prefixes.sort_by(|a, b| {
            let size = |entry: &PrefixSpace| entry.live_bytes + entry.history_bytes;
            size(b).cmp(&size(a)).then_with(|| a.prefix.cmp(&b.prefix))
        });
        Ok(space)
    }
}
