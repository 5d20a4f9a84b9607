//! Recovers one of two voters under its old ID, from the other voter's database.
//!
//! It must not replay the log from the beginning: an earlier membership can make it the only voter, and it would then
//! elect itself. Nor can it keep its own database, whose history nothing proves without the lost entries.
use varve_state::StartError;
use varve_state::data_dir::unusable;

use super::Repair;
use super::case::Case;
use super::donor_check::difference;
use super::image::Image;
use super::journal::Journal;
use super::survey::{Network, Reached};
use crate::member::copy;
use crate::member::history::Depth;
use crate::start::advice;

impl Repair<'_> {
    /// Creates an empty WAL under the listed ID, unless there is one.
    pub(super) fn ensure_log(&self, partner: &Reached) -> Result<(), StartError> {
        let (fs, wal, snap) = (&self.fs, &self.dir.wal, &self.dir.snap);
        if !varve_raftnode::has_wal(fs, wal)? {
            let (id, cluster_id) = (listed_id(partner), partner.cluster_id);
            varve_raftnode::create(fs, wal, snap, &[], id, cluster_id, self.wal)?;
        }
        Ok(())
    }

    /// The inner error is a failed download, which can be retried.
    pub(super) fn fetch(
        &self,
        case: &Case,
        partner: &Reached,
        network: &dyn Network,
    ) -> Result<Result<Image, String>, StartError> {
        let image = match network.download(partner, listed_id(partner)) {
            Ok(snapshot) => Image::received(snapshot),
            Err(failure) => return Ok(Err(failure)),
        };
        let path = self.image_path(&image);
        let refusal = if image.index < case.snapshot_index {
            "the other voter's database is older than this member's Raft snapshot"
        } else if !case.has_no_data() && difference(&case.database, &path)?.is_some() {
            "the other voter's database has other contents at the same revision"
        } else {
            copy::mark(&self.fs, &self.dir.snap).map_err(unusable(&self.dir.snap))?;
            return Ok(Ok(image));
        };
        self.fs.remove_file(&path).map_err(unusable(&path))?;
        let reason = format!("this member has lost WAL entries, and {refusal}");
        Err(StartError::unrecovered(
            None,
            reason,
            advice::PARTNER_DIFFERS,
        ))
    }

    /// The partner's database can be older than this member's was, until the partner's log has filled the gap.
    pub(super) fn reject_force_during_catch_up(&self, journal: &Journal) -> Result<(), StartError> {
        if journal.replaced_index == 0 {
            return Ok(());
        }
        let scan = self.scan(Depth::Fingerprints)?;
        if journal.is_for_member(&scan)
            && scan.has_run
            && scan.hard_state.commit < journal.replaced_index
        {
            let reason = "failed to force a new cluster: a repair has not caught up with the database that it replaced";
            return Err(StartError::unrecovered(
                None,
                reason.to_owned(),
                advice::FINISH_CATCH_UP,
            ));
        }
        Ok(())
    }
}

fn listed_id(partner: &Reached) -> u64 {
    let listed = partner.listed.as_ref();
    listed.expect("a partner lists this member").id
}
