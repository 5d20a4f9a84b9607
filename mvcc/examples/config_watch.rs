//! Keeps an in-memory copy of a configuration current: loads a snapshot, then follows it with a watcher.
//!
//! `cargo run -p varve-mvcc --example config_watch`

use std::collections::BTreeMap;
use std::thread;

use varve_mvcc::{Bytes, Db, Event, Result, WatchOptions, Watcher};

type Config = BTreeMap<Bytes, Bytes>;

const PREFIX: &str = "/config/";

/// Applies changes until `/config/done` appears.
fn follow(watcher: Watcher, mut config: Config) -> Result<Config> {
    for event in watcher {
        match event? {
            Event::Put { pair, .. } => config.insert(pair.key, pair.value),
            Event::Delete { key, .. } => config.remove(&key),
        };
        if config.contains_key(&b"/config/done"[..]) {
            break;
        }
    }
    Ok(config)
}

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
fn main() -> Result<()> {
    let db = Db::in_memory()?;
    db.put("/config/level", "info")?;

    let snapshot = db.snapshot()?;
    let config: Config = snapshot.prefix(PREFIX).collect::<Result<_>>()?;
    println!("at revision {}: {config:?}", snapshot.revision());

    // The watcher starts right after the snapshot, so it also receives this change.
    db.put("/config/level", "debug")?;
    let watcher = db.watch_with(WatchOptions::prefix(PREFIX).since(snapshot.revision() + 1))?;
    let follower = thread::spawn(move || follow(watcher, config));

    db.put("/config/limit", "10")?;
    db.delete("/config/level")?;
    db.put("/config/done", "yes")?;

    let config = follower.join().expect("the follower does not panic")?;
    println!("at revision {}: {config:?}", db.revision());
    assert_eq!(config, db.prefix(PREFIX)?.collect::<Result<_>>()?);
    Ok(())
}
