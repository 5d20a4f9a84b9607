//! The steps of lease handovers, database repairs and rejoins. The caller carries the data between members.
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use varve_proto::raftpb::Snapshot;
use varve_state::StartError;
use varve_state::data_dir::DataDir;
use varve_vfs::DynFs;

use super::open::{DATA_DIR, config, database, small_wal_options};
use super::{Call, Member, Response, Settings};
use crate::member::replace::next_step;
use crate::peers::routes::RejoinRequest;
use crate::start::repair::Repair;
use crate::start::repair::database::Image;

impl Member {
    /// The member whose remaining lease times this leader may adopt, and the term in which it led.
    pub fn predecessor(&self) -> Option<(u64, u64)> {
        self.duty.predecessor()
    }

    /// The remaining lease times at the end of `term`, if this member ended it with a leadership transfer.
    pub fn take_lease_handover(&self, term: u64) -> Option<Vec<(i64, Duration)>> {
        self.handover.take(term, self.shared.store.lessor())
    }

    /// Replaces the member at `peer_urls`, which has lost its data, with the learner `new_id`.
    pub fn replace_member(&self, peer_urls: Vec<String>, lost_id: u64, new_id: u64) -> Call {
        let shared = Arc::clone(&self.shared);
        let request = RejoinRequest {
            peer_urls,
            had_log: false,
            lost_id: Some(lost_id),
        };
        Box::pin(async move {
            shared.linearizable_read().await?;
            loop {
                let step = next_step(&shared.cluster.read(), &request);
                let Some((kind, id, context)) = step.change(&request, |_| new_id) else {
                    return Ok(Response::Done);
                };
                shared.configure(kind, id, context).await?;
            }
        })
    }

    /// Replaces the database of a stopped member with one that was exported by a peer and received under the index of
    /// `snapshot`. Returns false if the peer was too far behind.
    ///
    /// # Errors
    /// Those of the disk. The caller must repeat the repair before it opens the member.
    pub fn repair_database(
        fs: &DynFs,
        settings: &Settings,
        snapshot: Snapshot,
    ) -> Result<bool, StartError> {
        let (config, dir) = (config(settings)?, DataDir::new(Path::new(DATA_DIR), None));
        let boot = varve_raftnode::open_with_durable_state(
            fs,
            &dir.wal,
            &dir.snap,
            small_wal_options(settings, &config),
            |_| true,
        )?;
        if snapshot.metadata.index < boot.snapshot_index.max(1) {
            return Ok(false);
        }
        let database = database(fs, &dir, settings, &config)?;
        let image = Image {
            path: dir.received_db(snapshot.metadata.index),
            snapshot: Some(snapshot),
        };
        let repair = Repair {
            config: &config,
            fs: fs.clone(),
            dir,
            options: database.options.clone(),
        };
        repair.install(&database, boot, &image).map(|()| true)
    }
}
