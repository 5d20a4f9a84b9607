//! Recovers one of two voters under its old ID, from the other voter's database.
//!
//! It must not replay the log from the beginning: an earlier membership can make it the only voter, and it would then
//! elect itself. Nor can it keep its own database, whose history nothing proves without the lost entries.
use varve_state::StartError;

use super::Repair;
use super::case::Case;
use super::image::Image;
use super::survey::{Network, Reached};
use crate::member::copy;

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

    pub(super) fn fetch(
        &self,
        case: &Case,
        partner: &Reached,
        network: &dyn Network,
    ) -> Result<Image, String> {
        let image = Image::received(network.download(partner, listed_id(partner))?);
        if image.index < case.snapshot_index {
            drop(self.fs.remove_file(&self.image_path(&image)));
            return Err("its database is older than this member's Raft snapshot".to_owned());
        }
        copy::mark(&self.fs, &self.dir.snap).map_err(|error| error.to_string())?;
        Ok(image)
    }
}

fn listed_id(partner: &Reached) -> u64 {
    let listed = partner.listed.as_ref();
    listed.expect("a partner lists this member").id
}
