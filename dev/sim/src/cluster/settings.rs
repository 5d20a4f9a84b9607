//! How a cluster is set up, drawn from a seed.

use varve_server::EngineKind;
use varve_server::advanced::CompatVersion;
use varve_server::stepped::Numbers;

use super::TICK;
use crate::net::Weather;
use crate::rng::Rng;

/// What all members of a cluster share, and what surrounds them. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Settings {
    /// Members of the first configuration: slots 1 up to this.
    pub members: u64,
    /// Sizes and times of the servers.
    pub numbers: Numbers,
    /// How messages fare until faults end.
    pub weather: Weather,
    /// Shortest and longest time a log write takes.
    pub disk_delay: (u64, u64),
    /// Shortest and longest time until the state machine gets to work.
    pub apply_delay: (u64, u64),
    /// Shortest and longest time until the snapshot thread does.
    pub snapshot_delay: (u64, u64),
    /// Time between backend commits.
    pub commit_interval: u64,
    /// Time between steps of compactions and of catching up.
    pub background_interval: u64,
    /// How long clients wait.
    pub patience: u64,
    /// Whether clients compact, so that no watch starts at the first revision.
    pub compacts: bool,
    /// Slots whose members stand in for etcd 3.5, lowest bit for slot 1: a cluster of some of these is one
    /// that is being upgraded.
    pub old: u64,
    /// Slots whose members keep their database in the engine `lsm`, lowest bit for slot 1.
    pub lsm: u64,
    /// The `--leader-priority` of each slot, if any is set.
    pub priorities: Option<[u16; 8]>,
    /// Whether members have `--serve-as-learner`.
    pub learners_serve: bool,
    /// Whether power often fails while the `lsm` engine rewrites its files.
    pub interrupts_rewrites: bool,
    /// `--auto-rejoin`.
    pub auto_rejoin: bool,
    /// `--strict-reconfig-check`, which rejects most changes in a plan's first seconds.
    pub is_strict: bool,
    /// `--initial-cluster-token`.
    pub token: &'static str,
    /// `--wal-dir`.
    pub wal_dir: Option<&'static str>,
}

impl Settings {
    /// Draws settings.
    pub fn draw(rng: &mut Rng) -> Self {
        let stray_delay = rng.pick(&[TICK, 5 * TICK, 20 * TICK]);
        Self {
            members: if rng.chance(300) { 5 } else { 3 },
            numbers: Numbers {
                tick_ms: TICK,
                election_ticks: rng.pick(&[5, 10]),
                snapshot_count: rng.pick(&[8, 15, 30, 100]),
                catch_up_entries: rng.pick(&[0, 2, 5, 20]),
                log_bytes: rng.pick(&[300, 4000, 1 << 20]),
                segment_bytes: rng.pick(&[2 << 10, 4 << 10, 16 << 10]),
                page_size: rng.pick(&[512, 1024, 4096]),
                batch_limit: rng.pick(&[4, 20, 10_000]),
                compaction_batch: rng.pick(&[1, 4, 1000]),
                watch_queue_bytes: rng.pick(&[200, 1000, 1 << 20]),
                checkpoint_interval_ms: 300_000,
                files_kept: rng.pick(&[1, 2, 5]),
                compat: CompatVersion::V36,
                engine: EngineKind::Btree,
                lsm_segment_bytes: rng.pick(&[4 << 10, 16 << 10, 1 << 20]),
                lsm_memory_bytes: rng.pick(&[500, 4 << 10, 1 << 20]),
            },
            weather: Weather {
                delay: (1, rng.pick(&[2, 10, 40])),
                loss: rng.pick(&[0, 0, 10, 50, 200]),
                duplicate: rng.pick(&[0, 10, 50]),
                stray: rng.pick(&[0, 10, 50]),
                stray_delay,
            },
            disk_delay: (1, rng.pick(&[2, 10, 50])),
            apply_delay: (0, rng.pick(&[1, 5, 50])),
            snapshot_delay: (1, rng.pick(&[5, 50, 300])),
            commit_interval: rng.pick(&[20, 100, 100, 500]),
            background_interval: rng.pick(&[10, 50]),
            patience: rng.pick(&[500, 2000]),
            compacts: rng.chance(700),
            old: match rng.below(10) {
                0 | 1 => u64::MAX,
                2 | 3 => rng.draw(),
                _ => 0,
            },
            lsm: rng.draw(),
            priorities: None,
            learners_serve: false,
            interrupts_rewrites: false,
            auto_rejoin: false,
            is_strict: rng.chance(200),
            token: "etcd-cluster",
            wal_dir: None,
        }
    }

    /// Draws settings with short delays and a network that loses nothing.
    pub(super) fn draw_calm(rng: &mut Rng) -> Self {
        let mut settings = Self::draw(rng);
        settings.numbers.election_ticks = 5;
        Self {
            weather: Weather {
                delay: (1, 4),
                ..Weather::calm(1)
            },
            disk_delay: (1, 3),
            apply_delay: (0, 2),
            snapshot_delay: (1, 20),
            commit_interval: TICK,
            background_interval: TICK,
            patience: 10 * TICK,
            old: 0,
            ..settings
        }
    }

    /// The release that the first server in a slot stands in for.
    pub(super) fn release_of(&self, id: u64) -> CompatVersion {
        if self.old >> (id - 1) & 1 == 1 {
            CompatVersion::V35
        } else {
            CompatVersion::V36
        }
    }

    pub(super) fn priority_of(&self, id: u64) -> u16 {
        let mut slots = (1..).zip(self.priorities.into_iter().flatten());
        slots
            .find(|(slot, _)| *slot == id)
            .map_or(varve_raftnode::DEFAULT_LEADER_PRIORITY, |(_, priority)| {
                priority
            })
    }

    /// The engine of a slot's database.
    pub(super) fn engine_of(&self, id: u64) -> EngineKind {
        if self.lsm >> (id - 1) & 1 == 1 {
            EngineKind::Lsm
        } else {
            EngineKind::Btree
        }
    }
}
