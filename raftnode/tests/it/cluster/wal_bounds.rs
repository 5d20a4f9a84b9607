//! The WAL stays within its limit in bytes, and a start replays a long one without loading it.
use std::path::Path;

use bytes::Bytes;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState};
use varve_raftnode::Role;
use varve_vfs::CrashRule;
use varve_wal::{Wal, WalOptions};

use super::world::{Settings, WAL, World, description, open_disk};

const LIMIT: u64 = 12 << 10;
/// The limit, two partial segments and the spare one.
const DISK_LIMIT: u64 = LIMIT + 3 * (3 << 10);
/// These take several times the limit.
const PUTS: usize = 500;

/// No count ever triggers a snapshot or lets go of an entry.
fn by_bytes() -> Settings {
    Settings {
        snapshot_bytes: LIMIT / 2,
        max_wal_bytes: LIMIT,
        catch_up_entries: u64::MAX,
        ..Settings::default()
    }
}

fn assert_bounded(world: &World) {
    for (id, slot) in &world.slots {
        let (fs, dir) = (slot.fs.shared(), Path::new(WAL));
        let size = |name: String| fs.read(&dir.join(name)).unwrap().len() as u64;
        let bytes: u64 = fs.read_dir(dir).unwrap().into_iter().map(size).sum();
        assert!(bytes <= DISK_LIMIT, "member {id} has {bytes} bytes of WAL");
    }
}

fn put_within_bounds(world: &mut World, leader: u64, count: usize) {
    for _ in 0..count {
        world.put(leader);
        assert_bounded(world);
    }
}

fn follower(world: &World, leader: u64) -> u64 {
    world.ids().into_iter().find(|id| *id != leader).unwrap()
}

#[test]
fn the_wal_is_bounded_across_power_cuts() {
    let mut world = World::new(1, by_bytes());
    // No run is long enough for a snapshot by itself.
    for seed in 0..25 {
        world.elect();
        put_within_bounds(&mut world, 1, 20);
        world.cut_power(1, CrashRule::LoseUnsynced, seed);
        world.start(1).unwrap();
    }
    world.elect();
    world.agree();
}

#[test]
fn a_dead_member_does_not_hold_the_wal() {
    let mut world = World::new(3, by_bytes());
    let leader = world.elect();
    let dead = follower(&world, leader);
    world.kill(dead);
    put_within_bounds(&mut world, leader, PUTS);
    world.start(dead).unwrap();
    world.agree();
    assert!(world.network.lock().snapshots > 0);
}

#[test]
fn a_snapshot_transfer_that_never_ends_does_not_hold_the_wal() {
    let mut world = World::new(3, by_bytes());
    let leader = world.elect();
    let away = follower(&world, leader);
    world.kill(away);
    put_within_bounds(&mut world, leader, 100);
    world.start(away).unwrap();
    let held = [(leader, Role::Apply)];
    for _ in 0..5 {
        world.round_without(&held);
    }
    world.step(leader, Role::Apply);
    let mut network = world.network.lock();
    let at = network.packets.iter().position(|it| it.database.is_some());
    let transfer = network.packets.remove(at.unwrap()).unwrap();
    drop(network);

    put_within_bounds(&mut world, leader, PUTS);
    world.deliver(transfer);
    world.agree();
}

#[test]
fn a_member_that_keeps_receiving_snapshots_releases_its_wal() {
    let mut world = World::new(3, by_bytes());
    let leader = world.elect();
    let away = follower(&world, leader);
    for _ in 0..15 {
        // Too few for a snapshot of its own.
        put_within_bounds(&mut world, leader, 20);
        let ids = world.ids();
        world.network.lock().isolate(away, ids);
        put_within_bounds(&mut world, leader, 80);
        world.network.lock().heal();
        world.agree();
    }
}

/// Several times what a start keeps in memory.
fn large_entries(term: u64, indexes: std::ops::Range<u64>) -> Vec<Entry> {
    let entry = |index| Entry {
        term,
        index,
        data: Some(Bytes::from(format!("{term}{index:05}").repeat(20_000))),
        ..Entry::default()
    };
    indexes.map(entry).collect()
}

/// Appends to the WAL of the stopped member 1, and commits up to the last entry.
fn append(world: &World, entries: &[Entry]) {
    let (fs, start) = (
        world.slots[&1].fs.shared(),
        varve_proto::walpb::Snapshot::default(),
    );
    let options = WalOptions {
        segment_size_bytes: 1 << 20,
        prefill: false,
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let reader = Wal::open(&fs, Path::new(WAL), &start, options).unwrap();
    let (_, mut wal) = reader.read_all().unwrap();
    for entry in entries {
        let state = HardState {
            term: entry.term,
            vote: 0,
            commit: entry.index,
        };
        let is_last = std::ptr::eq(entry, entries.last().unwrap());
        wal.save(is_last.then_some(&state), [entry], true).unwrap();
    }
}

#[test]
fn a_long_wal_is_replayed_without_its_overwritten_entries() {
    let settings = Settings {
        commit_every: 1000,
        ..Settings::default()
    };
    let mut world = World::new(1, settings);
    world.kill(1);
    // etcd's `--force-new-cluster` overwrites an entry with a conf change of the same term.
    let change = ConfChange {
        r#type: ConfChangeType::ConfChangeAddLearnerNode as i32,
        node_id: 7,
        ..ConfChange::default()
    };
    let change = Entry {
        r#type: EntryType::EntryConfChange as i32,
        term: 3,
        index: 15,
        data: Some(change.encode_to_vec().into()),
    };
    let (first, second) = (large_entries(2, 2..30), large_entries(3, 10..30));
    let last = large_entries(4, 16..40);
    append(
        &world,
        &[&first[..], &second, std::slice::from_ref(&change), &last].concat(),
    );
    let expected = [&first[..8], &second[..5], &[change], &last].concat();

    let mut boot = open_disk(&world.slots[&1].fs);
    let read: Vec<_> = boot.entries(2..u64::MAX).map(Result::unwrap).collect();
    assert!(read == expected);
    assert_eq!(
        boot.force_new_cluster(&description(1), None).unwrap(),
        [7].into()
    );
    world.run(1, boot).unwrap();
    world.elect();
    world.until("the replay", |world| world.applied(1) > 40);
    let normal = expected.into_iter().filter(|entry| entry.index != 15);
    let normal: Vec<_> = normal
        .map(|entry| (entry.index, entry.data.unwrap()))
        .collect();
    assert!(world.running(1).content.lock().entries == normal);
}
