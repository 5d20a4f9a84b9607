//! Empty members that `varve recover --follow` has pinned join the recovered member, and never create a cluster.
use varve_server::stepped::Member;
use varve_vfs::durable;

use crate::check::Checked;
use crate::cluster::world::{World, failure};
use crate::cluster::{FaultBug, TICK};

const RECOVERED: u64 = 1;

impl World<'_> {
    pub(super) fn follow_recovered_member(&mut self) -> Checked {
        let followers: Vec<_> = self.founders().skip(1).collect();
        let restore = self.begin_restore();
        for &id in &followers {
            self.prepare_for_restore(id, &restore);
        }
        self.restore(RECOVERED, &restore, true)?;
        // With that flag, it would wait for its peers before it reveals its cluster.
        let auto_rejoin = std::mem::take(&mut self.slot_mut(RECOVERED).flags.auto_rejoin);
        self.start(RECOVERED)?;
        let ids = self.run_until(300 * TICK, |world| world.member(RECOVERED).map(Member::ids))?;
        let (cluster_id, _) = ids.ok_or_else(|| failure(RECOVERED, "does not start"))?;
        self.slot_mut(RECOVERED).flags.auto_rejoin = auto_rejoin;

        if self.rng.chance(500) {
            self.stop(RECOVERED);
        } else {
            self.slot_mut(RECOVERED).is_isolated = true;
        }
        for &id in &followers {
            if self.plan.bug != Some(FaultBug::FollowForgotten) {
                self.pin(id, cluster_id)?;
            }
            self.start(id)?;
        }
        for _ in 0..self.rng.between(1, 8) {
            self.serve(15)?;
            for &id in &followers {
                if self.member(id).is_some() {
                    return Err(failure(id, "starts without the recovered member"));
                }
                if self.rng.chance(300) {
                    self.stop(id);
                    self.start(id)?;
                }
            }
        }
        self.restore_health(false)
    }

    /// Writes the journal that the command leaves (`docs/formats/repair.md`).
    fn pin(&self, id: u64, cluster_id: u64) -> Checked {
        let (fs, journal) = (&self.slot(id).fs, format!(r#"{{"follows":{cluster_id}}}"#));
        durable::create_dir_all(fs, "/data/member".as_ref(), 0o700)
            .and_then(|()| {
                durable::write_file(
                    fs,
                    "/data/member/repair".as_ref(),
                    journal.as_bytes(),
                    0o600,
                )
            })
            .map_err(|error| failure(id, error))
    }
}
