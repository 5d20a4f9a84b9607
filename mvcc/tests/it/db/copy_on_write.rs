//! A full copy-on-write file system, on which syncing and truncating the tree need space too.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use varve_mvcc::{Db, Result};
use varve_vfs::{CrashRule, Fault, File, FileHooks, Fs, FsHooks, Hooked, OpenOptions, SimFs};

#[derive(Clone, Debug, Default)]
struct Space(Arc<AtomicBool>);

impl Space {
    fn set_full(&self, is_full: bool) {
        self.0.store(is_full, Ordering::SeqCst);
    }

    fn check(&self) -> io::Result<()> {
        if self.0.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn open_db(&self, disk: &SimFs, path: &str) -> Db {
        let fs = Arc::new(Hooked::new(disk.shared(), self.clone()));
        Db::options().file_system(fs).open(path).unwrap()
    }
}

impl FsHooks for Space {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs.open(path, options)?;
        if path.ends_with("db") {
            return Ok(Box::new(Hooked::new(file, self.clone())));
        }
        Ok(file)
    }
}

impl FileHooks for Space {
    fn set_len(&self, file: &dyn File, len_bytes: u64) -> io::Result<()> {
        if len_bytes < file.len()? {
            self.check()?;
        }
        file.set_len(len_bytes)
    }

    fn sync_data(&self, file: &dyn File) -> io::Result<()> {
        self.check().and_then(|()| file.sync_data())
    }
}

#[test]
fn a_repeated_conditional_write_succeeds_only_if_what_it_read_is_durable() {
    let writes: [fn(&Db) -> Result<bool>; 2] = [
        |db| db.keyspace("k").compare_and_delete("a", ""),
        |db| db.drop_keyspace("k"),
    ];
    for write in writes {
        for failure in 0..12 {
            let (disk, space) = (SimFs::new(), Space::default());
            let db = space.open_db(&disk, "/d");
            db.keyspace("k").put("a", "").unwrap();
            drop(db);
            let db = space.open_db(&disk, "/d/db");
            disk.fail_at(disk.op_count() + failure, Fault::Crash);
            drop(write(&db));
            drop(db);
            disk.heal();

            space.set_full(true);
            let db = space.open_db(&disk, "/d/db");
            let repeated = write(&db);
            space.set_full(false);
            if let Err(error) = repeated {
                assert!(error.is_shortage(), "{failure}: {error}");
                write(&db).unwrap();
            }
            let db = space.open_db(&disk.crash_image(CrashRule::LoseUnsynced, 0), "/d");
            assert_eq!(db.keyspace("k").get("a").unwrap(), None, "{failure}");
        }
    }
}

#[test]
fn a_truncation_that_lacks_space_does_not_fail_the_database() {
    let (disk, space) = (SimFs::new(), Space::default());
    drop(space.open_db(&disk, "/d"));
    let db = space.open_db(&disk, "/d/db");
    db.put("a", "").unwrap();
    space.set_full(true);
    assert!(db.put("b", vec![1; 100_000]).unwrap_err().is_shortage());
    space.set_full(false);
    let revision = db.put("c", "").unwrap();
    let db = space.open_db(&disk.crash_image(CrashRule::LoseUnsynced, 0), "/d");
    assert_eq!(db.revision(), revision);
    db.verify().unwrap();
}
