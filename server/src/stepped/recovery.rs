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
use crate::start::repair::database::check_peer;
use crate::start::repair::image::Image;
use crate::start::repair::scan::LogScan;

/// The state of a database repair between its attempts. It replaces the journal, so keep it across crashes.
#[derive(Debug, Default)]
pub struct RepairProgress {
    installing: Option<Image>,
    pub(super) lacks_history: bool,
}

impl RepairProgress {
    /// Whether the old database may have been moved away, so that the member cannot start until the repair completes.
    pub fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Whether the WAL has turned out not to contain the whole history. A peer's older database is then accepted.
    pub fn lacks_history(&self) -> bool {
        self.lacks_history
    }
}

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

    /// Advances the repair of a stopped member's database. Returns whether it is complete.
    ///
    /// An interrupted repair is resumed. Otherwise the source is the database that a peer exported with `snapshot`, and
    /// that was received under its index, or else the member's WAL.
    ///
    /// # Errors
    /// Those of the disk. The caller must repeat the repair before it opens the member.
    pub fn repair_database(
        fs: &DynFs,
        settings: &Settings,
        progress: &mut RepairProgress,
        snapshot: Option<Snapshot>,
    ) -> Result<bool, StartError> {
        let (config, dir) = (config(settings)?, DataDir::new(Path::new(DATA_DIR), None));
        let scan = LogScan::read(fs, &dir);
        let boot = varve_raftnode::open_with_durable_state(
            fs,
            &dir.wal,
            &dir.snap,
            small_wal_options(settings, &config),
            |_| true,
        )?;
        let database = database(fs, &dir, settings, &config)?;
        let repair = Repair {
            config: &config,
            fs: fs.clone(),
            dir,
            options: database.options.clone(),
        };
        if let Some(image) = &progress.installing {
            if repair.reinstall(&database, boot, image)? {
                return Ok(true);
            }
            let lost = "the interrupted repair has lost its database";
            return Err(StartError::Other(lost.to_owned()));
        }
        let image = match snapshot {
            Some(snapshot) => {
                if check_peer(&snapshot, &boot, &scan, progress.lacks_history).is_err() {
                    return Ok(false);
                }
                repair.catch_up(Image::received(snapshot), &boot, &scan)?
            }
            None => match repair.rebuild_locally(&boot, &scan) {
                Ok((image, _)) => image,
                Err(_) if scan.is_restored || !scan.covers(0, boot.snapshot_index) => {
                    progress.lacks_history = true;
                    return Ok(false);
                }
                Err(failure) => return Err(StartError::Other(failure)),
            },
        };
        let image = progress.installing.insert(image);
        repair.install(&database, boot, image).map(|()| true)
    }
}
