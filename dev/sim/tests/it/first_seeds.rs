//! A few seeds of each simulation. The long sweeps, which also check their coverage, are ignored by default.
use varve_sim::cluster::{self, ActionSet};
use varve_sim::{Bugs, raft};

fn sweep<T, E: std::fmt::Display>(seeds: u64, run: impl Fn(u64) -> Result<T, E>) {
    for seed in 0..seeds {
        if let Err(violation) = run(seed) {
            panic!("seed {seed}: {violation}");
        }
    }
}

#[test]
fn raft_seeds_pass() {
    sweep(200, |seed| raft::run_seed(seed, None, Bugs::default()));
}

#[test]
fn wal_seeds_pass() {
    sweep(20, |seed| {
        raft::run_seed(seed, Some(raft::StoreKind::Wal), Bugs::default())
    });
}

#[test]
fn fault_seeds_pass() {
    sweep(30, |seed| cluster::run_seed(ActionSet::Faults, seed));
}

#[test]
fn recovery_seeds_pass() {
    sweep(8, |seed| cluster::run_seed(ActionSet::Recovery, seed));
}

#[test]
fn archive_seeds_pass() {
    sweep(8, |seed| cluster::run_seed(ActionSet::Archive, seed));
}
