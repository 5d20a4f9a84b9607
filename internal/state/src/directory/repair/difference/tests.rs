use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use varve_backend::Batch;
use varve_backend::bbolt::{BRANCH, PageHeader};
use varve_mvcc::Revision;
use varve_proto::mvccpb::KeyValue;
use varve_vfs::{File, Fs, FsHooks, Hooked, LockKind, OpenOptions, SimFs};

use super::*;
use crate::database::EngineOptions;

const DONOR: &str = "/donor/db";
const REFUSAL: &str = "the write at revision 50";

fn database(fs: &SimFs, dir: &str, kind: EngineKind, commits: &[Batch]) -> Database {
    let mut options = EngineOptions::default();
    options.lsm.background = false;
    fs.create_dir_all(dir.as_ref(), 0o700).unwrap();
    let database = Database {
        fs: fs.shared(),
        dir: dir.into(),
        kind,
        options,
    };
    let engine = database.open().unwrap();
    for batch in commits {
        engine.commit(batch).unwrap();
    }
    database
}

fn row(revision: i64) -> Bytes {
    RowKey::put(Revision::new(revision, 0)).encode()
}

/// Revisions 2 to 99, on many leaves. Revision 50 has `value`, and revision 51 overwrites its key.
fn history(value: &str) -> Batch {
    let mut batch = Batch::new();
    for revision in 2..100 {
        let value = if revision == 50 { value } else { "" };
        let pair = KeyValue {
            key: format!("key{}", revision / 2).into(),
            value: format!("{value:500}").into(),
            mod_revision: revision,
            ..KeyValue::default()
        };
        batch.put(schema::KEY, row(revision), pair.encode_to_vec().into());
    }
    batch
}

/// A member's database after `commits`, beside a donor whose revision 50 has the value `theirs`.
fn beside_donor(kind: EngineKind, commits: &[Batch], theirs: &str) -> Database {
    let fs = SimFs::new();
    database(&fs, "/donor", EngineKind::Btree, &[history(theirs)]);
    database(&fs, "/own", kind, commits)
}

#[derive(Clone, Copy, Debug)]
enum Lost {
    Root,
    Branches,
}

fn zero(old: &Database, lost: Lost) {
    let meta = BtreeSalvage::open(&old.fs, &old.path()).unwrap().metas()[0];
    let bytes = old.fs.read(&old.path()).unwrap();
    let file = old.fs.open(&old.path(), OpenOptions::read_write()).unwrap();
    for (id, page) in (0..).zip(bytes.chunks(usize::try_from(meta.page_size).unwrap())) {
        let is_lost = match lost {
            Lost::Root => id == meta.root,
            Lost::Branches => PageHeader::decode(page).is_some_and(|it| it.flags == BRANCH),
        };
        if is_lost {
            let offset = id * u64::from(meta.page_size);
            file.write_all_at(&vec![0; page.len()], offset).unwrap();
        }
    }
    assert!(StoredState::read(old, true).unwrap().corruption.is_some());
}

#[test]
fn leaves_below_a_lost_page_are_compared() {
    for lost in [Lost::Root, Lost::Branches] {
        for (theirs, expected) in [("genuine", None), ("forgery", Some(REFUSAL))] {
            let old = beside_donor(EngineKind::Btree, &[history("genuine")], theirs);
            zero(&old, lost);
            let found = difference(&old, DONOR.as_ref()).unwrap();
            assert_eq!(found.as_deref(), expected, "{lost:?}");
        }
    }
}

#[test]
fn freed_leaves_do_not_contradict_a_donor() {
    let (mut scheduled, mut compacted) = (Batch::new(), Batch::new());
    scheduled.put(schema::META, schema::META_SCHEDULED_COMPACT.into(), row(51));
    compacted.delete(schema::KEY, row(50));
    for commits in [
        &[history("outdated"), history("genuine")][..],
        &[history("outdated"), scheduled, compacted][..],
    ] {
        for lost in [Lost::Root, Lost::Branches] {
            let old = beside_donor(EngineKind::Btree, commits, "genuine");
            zero(&old, lost);
            let file = BtreeSalvage::open_with_checksums(&old.fs, &old.path()).unwrap();
            let freed = file.read_verified(&mut |_, value| {
                let is_outdated = value.windows(8).any(|it| it == b"outdated");
                if is_outdated { Err(()) } else { Ok(()) }
            });
            assert_eq!(freed, Err(()), "the freed leaf was reused");
            assert_eq!(difference(&old, DONOR.as_ref()).unwrap(), None, "{lost:?}");
        }
    }
}

#[test]
fn a_role_that_is_named_like_a_revision_is_no_write() {
    let name = RowKey::tombstone(Revision::new(7, 1)).encode();
    let record = [&[0x0a, 18][..], &name[..]].concat();
    assert_eq!(written_key(&name, &record.into()), None);
    let deletion = Bytes::from_static(b"\x0a\x01k");
    assert_eq!(written_key(&name, &deletion), Some("k".into()));
}

/// Fails every read of the byte at this offset of the file.
#[derive(Debug)]
struct BadSector(PathBuf, u64);

impl FsHooks for BadSector {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        let file = fs.open(path, options)?;
        if path != self.0 {
            return Ok(file);
        }
        Ok(Box::new(Unreadable(file, self.1)))
    }
}

#[derive(Debug)]
struct Unreadable(Box<dyn File>, u64);

impl File for Unreadable {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        if (offset..offset + buf.len() as u64).contains(&self.1) {
            return Err(io::Error::other("bad sector"));
        }
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.0.set_len(len_bytes)
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        self.0.allocate(len_bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn try_lock(&self, kind: LockKind) -> io::Result<()> {
        self.0.try_lock(kind)
    }
}

#[test]
fn a_bad_sector_fails_a_comparison_only_if_its_page_may_be_in_use() {
    for (theirs, expected) in [("genuine", None), ("forgery", Some(REFUSAL))] {
        let mut rewrite = history("genuine");
        rewrite.put(schema::META, "name".into(), "value".into());
        let old = beside_donor(EngineKind::Btree, &[history("outdated"), rewrite], theirs);
        let bytes = old.fs.read(&old.path()).unwrap();
        let last = |text: &str| {
            let mut windows = bytes.windows(text.len());
            windows.rposition(|it| it == text.as_bytes()).unwrap() as u64
        };
        let with_bad_sector_at = |text| {
            let mut old = old.clone();
            let sector = BadSector(old.path(), last(text));
            old.fs = Arc::new(Hooked::new(old.fs.clone(), sector));
            difference(&old, DONOR.as_ref()).map_err(|error| error.to_string())
        };
        let file = old.fs.open(&old.path(), OpenOptions::read_write()).unwrap();
        file.write_all_at(b"K", last("key40")).unwrap();
        assert!(StoredState::read(&old, true).unwrap().corruption.is_some());

        assert_eq!(with_bad_sector_at("outdated").unwrap().as_deref(), expected);
        let in_use = with_bad_sector_at("genuine").unwrap_err();
        assert!(in_use.contains("bad sector"), "{in_use}");
        zero(&old, Lost::Branches);
        let unknown = with_bad_sector_at("outdated").unwrap_err();
        assert!(unknown.contains("bad sector"), "{unknown}");
    }
}

/// Fails one open, after this many have succeeded.
#[derive(Debug)]
struct FailsOnce(Arc<AtomicI64>);

impl FsHooks for FailsOnce {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if self.0.fetch_sub(1, Relaxed) == 0 {
            return Err(io::Error::other("injected"));
        }
        fs.open(path, options)
    }
}

#[test]
fn an_io_error_never_hides_a_difference() {
    for kind in [EngineKind::Btree, EngineKind::Lsm] {
        let mut old = beside_donor(kind, &[history("genuine")], "forgery");
        if kind == EngineKind::Btree {
            zero(&old, Lost::Root);
        }
        let left = Arc::new(AtomicI64::new(0));
        old.fs = Arc::new(Hooked::new(old.fs.clone(), FailsOnce(Arc::clone(&left))));
        for successes in 0.. {
            left.store(successes, Relaxed);
            match difference(&old, DONOR.as_ref()) {
                Ok(found) => assert_eq!(found.as_deref(), Some(REFUSAL), "{kind} {successes}"),
                Err(error) => assert!(error.to_string().contains("injected"), "{error}"),
            }
            if left.load(Relaxed) >= 0 {
                break;
            }
        }
    }
}
