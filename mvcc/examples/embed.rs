//! Opens a database, writes, reads an earlier revision, watches and compacts.
//!
//! `cargo run -p varve-mvcc --example embed [DIRECTORY]`

use std::path::Path;

use varve_mvcc::Db;

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
fn main() -> Result<(), varve_mvcc::Error> {
    let dir = std::env::args_os().nth(1).unwrap_or_else(|| ".".into());
    let db = Db::open(Path::new(&dir).join("embed"))?;
    let watcher = db.watch("color")?;

    let green = db.put("color", "green")?;
    let blue = db.put("color", "blue")?;

    for revision in [green, blue] {
        if let Some(pair) = db.snapshot_at(revision)?.get_pair("color")? {
            let (key, value, version) = (pair.key, pair.value, pair.version);
            println!("at {revision}: {key:?} = {value:?}, version {version}");
        }
    }
    for event in watcher.take(2) {
        println!("event: {:?}", event?);
    }

    db.compact(blue)?;
    if let Err(error) = db.snapshot_at(green) {
        println!("after compacting, at {green}: {error}");
    }
    db.close()
}
