//! Operation counters.
use crate::json::{Reader, Writer};
use crate::malformed::Malformed;

/// The success and failure counts of one kind of operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of successful operations.
    pub success: u64,
    /// The number of failed operations.
    pub fail: u64,
}

impl Tally {
    pub(crate) fn count(&mut self, succeeded: bool) {
        if succeeded {
            self.success += 1;
        } else {
            self.fail += 1;
        }
    }
}

/// The counters that `/v2/stats/store` reports.
///
/// Snapshots contain them, so they match etcd's exactly, which count some rejected requests as successes. Reads and
/// watchers are local to a member. The other counters are equal on all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Reads.
    pub gets: Tally,
    /// Unconditional writes.
    pub sets: Tally,
    /// Unconditional deletes.
    pub deletes: Tally,
    /// Writes to a path that must exist.
    pub updates: Tally,
    /// Writes to a path that must not exist.
    pub creates: Tally,
    /// Writes that compare the value or the modified index.
    pub compare_and_swaps: Tally,
    /// Deletes that compare the value or the modified index.
    pub compare_and_deletes: Tally,
    /// Keys and directories that expired.
    pub expired: u64,
    /// The number of active watchers.
    pub watchers: u64,
}

impl Stats {
    /// Encodes the response body of `/v2/stats/store`.
    pub fn to_json(mut self) -> Vec<u8> {
        let mut out = Writer::default();
        self.write(&mut out);
        out.into_bytes()
    }

    pub(crate) fn write(&mut self, out: &mut Writer) {
        out.open(b'{');
        for (name, counter) in self.fields() {
            out.field(name, *counter);
        }
        out.close(b'}');
    }

    pub(crate) fn read(text: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut stats = Self::default();
        text.open(b'{')?;
        while let Some(key) = text.key()? {
            let mut fields = stats.fields().into_iter();
            match fields.find(|(name, _)| name.as_bytes() == key) {
                Some((_, counter)) => *counter = text.integer()?,
                None => text.skip()?,
            }
        }
        Ok(stats)
    }

    /// The counters with etcd's names, in etcd's order.
    fn fields(&mut self) -> [(&'static str, &mut u64); 16] {
        [
            ("getsSuccess", &mut self.gets.success),
            ("getsFail", &mut self.gets.fail),
            ("setsSuccess", &mut self.sets.success),
            ("setsFail", &mut self.sets.fail),
            ("deleteSuccess", &mut self.deletes.success),
            ("deleteFail", &mut self.deletes.fail),
            ("updateSuccess", &mut self.updates.success),
            ("updateFail", &mut self.updates.fail),
            ("createSuccess", &mut self.creates.success),
            ("createFail", &mut self.creates.fail),
            ("compareAndSwapSuccess", &mut self.compare_and_swaps.success),
            ("compareAndSwapFail", &mut self.compare_and_swaps.fail),
            (
                "compareAndDeleteSuccess",
                &mut self.compare_and_deletes.success,
            ),
            ("compareAndDeleteFail", &mut self.compare_and_deletes.fail),
            ("expireCount", &mut self.expired),
            ("watchers", &mut self.watchers),
        ]
    }
}
