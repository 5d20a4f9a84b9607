//! Each member is restored by itself, to the revision of that moment. They must agree on one of the results.
use varve_server::EngineKind;
use varve_state::MemberPlace;
use varve_state::recover::{self, ClusterId, Source};
use varve_vfs::{CrashRule, durable};

use super::operator::Restore;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::world::{World, failure};

impl World<'_> {
    /// The ledger checks that all members have the same revision at each index.
    pub(super) fn restore_separately(&mut self) -> Checked {
        let restore = self.begin_separate_restore();
        for id in self.founders() {
            self.stop(id);
        }
        for id in self.shuffled_founders() {
            self.restore_to_clock(id, &restore)?;
        }
        let mut present = self.shuffled_founders();
        let absent = present.pop_if(|_| self.size() > 2);
        for (started, &id) in present.iter().enumerate() {
            self.start_unreliably(id)?;
            for _ in 0..self.rng.pick(&[0, 2, 30]) {
                let victim = self.rng.pick(&present[..=started]);
                if self.rng.chance(50) {
                    let rule = self.rng.pick(&CrashRule::ALL);
                    self.lose_power(victim, rule);
                    self.start_unreliably(victim)?;
                }
                self.serve(1)?;
            }
        }
        self.end_faults();
        let all_serve = |world: &mut Self| {
            let serves = |id: &u64| world.slot(*id).serving().is_some();
            present.iter().all(serves).then_some(())
        };
        match (self.run_until(600 * TICK, all_serve)?, absent) {
            (Some(()), Some(absent)) if self.rng.chance(600) => {
                self.repeat_restore(present[0], absent, restore.1)?;
            }
            // Two of five may have voted for a result that the others have left. They then need the fifth.
            (None, _) if self.size() < 5 => {
                return Err(failure(present[0], "does not serve after its restore"));
            }
            _ => {}
        }
        self.restore_health(false)
    }

    /// Restores the same data again, at first without `leftover`, which has never seen `absent` start.
    fn repeat_restore(&mut self, leftover: u64, absent: u64, token: String) -> Checked {
        self.serve(10)?;
        let served = self.member(leftover).map_or(0, |it| it.store().revision());
        let restore = (self.begin_separate_restore().0, token);
        let others: Vec<_> = self.founders().filter(|id| *id != leftover).collect();
        for &id in &others {
            self.stop(id);
        }
        for &id in &others {
            self.restore_to_clock(id, &restore)?;
        }
        self.start(absent)?;
        let revision = |world: &mut Self| Some(world.member(absent)?.store().revision());
        let revision = self.run_until(300 * TICK, revision)?;
        if revision.ok_or_else(|| failure(absent, "does not start"))? <= served {
            let what = format!("{absent} repeats the revisions of an earlier restore");
            return Err(Violation::new(Property::Revisions, what));
        }
        self.serve(20)?;
        self.restore_to_clock(leftover, &restore)
    }

    fn begin_separate_restore(&mut self) -> Restore {
        let restore = self.begin_restore();
        self.histories[restore.0].ledger.lock().unsettled_index = self.size();
        restore
    }

    fn shuffled_founders(&mut self) -> Vec<u64> {
        let mut ids: Vec<_> = self.founders().collect();
        ids.sort_by_cached_key(|_| self.rng.draw());
        ids
    }

    /// As `varveutl snapshot restore`, with or without the server's `--wal-dir`.
    fn restore_to_clock(&mut self, id: u64, restore: &Restore) -> Checked {
        self.prepare_for_restore(id, restore);
        self.run_for(TICK)?;
        let passes_wal_dir = self.rng.chance(500);
        let engine = self.rng.pick(&[EngineKind::Btree, self.slot(id).engine]);
        self.slot_mut(id).engine = engine;
        let (flags, fs) = (&self.slot(id).flags, self.slot(id).fs.shared());
        let mut new =
            self.new_cluster(id, (&flags.initial_cluster, &restore.1), ClusterId::Derived)?;
        (new.engine, new.options.lsm.background) = (engine, false);
        let wal_dir = flags.wal_dir.as_deref().filter(|_| passes_wal_dir);
        let place = MemberPlace::new("/data".into(), wal_dir);
        let (backup, ..) =
            (self.recovery.backup.clone()).ok_or_else(|| failure(id, "no backup"))?;
        let disk = fs.clone();
        let copy = move |to: &std::path::Path| Ok(durable::write_file(&*disk, to, &backup, 0o600)?);
        let source = Source::snapshot("backup".to_owned(), copy, None);
        let built = recover::restore(&fs, source, &place, &new, &mut |_| ());
        let revision = built.map_err(|error| failure(id, error))?.revision;
        self.log(format_args!("{id} is restored to revision {revision}"));
        Ok(())
    }
}
