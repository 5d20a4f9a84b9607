//! Black-box tests of the tools' binaries.
#![expect(clippy::unwrap_used, reason = "tests and their helpers")]

mod against_etcd;
mod archive;
mod backup_checks;
mod bad_sector;
mod bench;
mod bench_kubernetes;
mod certs;
mod command_lines;
mod ctl;
mod diagnosis;
mod diff_members;
mod dump_db;
mod dump_keys;
mod dump_snap;
mod dump_stale;
mod dump_wal;
mod forensics;
mod live;
mod manners;
mod member_fixture;
mod pinned;
mod promote;
mod random_damage;
mod salvage;
mod salvage_random;
mod salvage_servers;
mod stored;
mod tool;
mod undo;
mod undo_at_time;
mod undo_kubernetes;
mod undo_outages;
mod utl;
mod wal_damage;
mod wal_gaps;
