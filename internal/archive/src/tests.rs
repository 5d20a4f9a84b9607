//! Tests with a toy member whose state is the concatenation of its entries.
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use varve_proto::raftpb::{Entry, HardState};
use varve_vfs::{CrashRule, DynFs, SimFs, durable};
use varve_wal::{Appender, Wal, WalOptions};

use crate::error::Result;
use crate::*;

mod formats;
mod guards;
mod histories;
mod maintenance;
mod times;
mod verdicts;

#[derive(Debug, Default)]
struct TestClock {
    now: AtomicU64,
    offset: AtomicU64,
}

impl Clock for TestClock {
    fn wall_ms(&self) -> u64 {
        1_000_000 + self.monotonic_ms() + self.offset.load(Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        self.now.load(Relaxed)
    }
}

#[derive(Debug, Default)]
struct Toy {
    entries: Mutex<Vec<String>>,
    is_partitioned: AtomicBool,
    has_slow_wal: AtomicBool,
    is_outvoted: AtomicBool,
    rejected: Mutex<Vec<u64>>,
    bumped: Mutex<Option<i64>>,
    hashes: AtomicU64,
}

impl Source for Arc<Toy> {
    fn read_index(&self, done: Box<dyn FnOnce(u64) + Send>) {
        if !self.is_partitioned.load(Relaxed) {
            done(self.entries.lock().len() as u64);
        }
    }

    fn propose_noop(&self) {}

    fn is_outvoted(&self) -> bool {
        self.is_outvoted.load(Relaxed)
    }

    fn rejected_members(&self) -> Vec<u64> {
        self.rejected.lock().clone()
    }

    fn bumped_revision(&self) -> Option<i64> {
        *self.bumped.lock()
    }

    fn is_durable(&self, _: u64) -> bool {
        !self.has_slow_wal.load(Relaxed)
    }

    fn database(&self) -> io::Result<(u64, Box<dyn Read>)> {
        let text = self.entries.lock().concat();
        Ok((text.len() as u64, Box::new(io::Cursor::new(text))))
    }

    fn extra_state(&self) -> String {
        "extra secret".to_owned()
    }

    fn checkpoint(&self, _: i64) -> Option<Checkpoint> {
        self.hashes.fetch_add(1, Relaxed);
        None
    }
}

impl SharedDisk for Arc<Mutex<Option<Space>>> {
    fn space(&self) -> Option<Space> {
        *self.lock()
    }
}

fn entry(index: usize, data: &str) -> Entry {
    Entry {
        r#type: 0,
        term: 1,
        index: index as u64,
        data: Some(data.to_owned().into()),
    }
}

/// An archive and the settings of the next member to start.
struct Site {
    disk: SimFs,
    /// Replaces `disk` as the way to the archive.
    hooked: Option<DynFs>,
    space: Arc<Mutex<Option<Space>>>,
    clock: Arc<TestClock>,
    keys: Option<Keys>,
    keep: Duration,
    max_bytes: u64,
    writer: Writer,
    starts: AtomicU64,
}

/// A copy of a stopped member's data directory.
#[derive(Default)]
struct DataDir {
    disk: SimFs,
    entries: Vec<String>,
}

struct Member {
    disk: SimFs,
    wal: Mutex<Appender>,
    toy: Arc<Toy>,
    clock: Arc<TestClock>,
    recorder: Arc<Recorder>,
    archiver: Archiver,
}

impl Site {
    fn new() -> Self {
        let (keep, writer) = (Duration::from_hours(1), Writer::new(1, 1, "a", "token"));
        Self {
            disk: SimFs::new(),
            hooked: None,
            space: Arc::default(),
            clock: Arc::default(),
            keys: None,
            keep,
            max_bytes: u64::MAX,
            writer,
            starts: 0.into(),
        }
    }

    fn repository(&self) -> Repository {
        let fs = self.hooked.clone().unwrap_or_else(|| self.fs());
        Repository::new(Arc::new(Directory::new(fs, "/"))).with_keys(self.keys.clone())
    }

    fn archive(&self) -> Archive {
        Archive::read(self.repository()).unwrap()
    }

    /// Starts a member and archives one entry for each letter of `letters`.
    fn start(&self, DataDir { disk, entries }: DataDir, letters: &str) -> Member {
        let nonce = self.starts.fetch_add(1, Relaxed);
        let wal_dir = format!("/wal{nonce}");
        let options = WalOptions {
            inline_pipeline: true,
            prefill: false,
            segment_size_bytes: 1 << 16,
            ..WalOptions::default()
        };
        let mut wal = Wal::create(&disk.shared(), Path::new(&wal_dir), b"", options).unwrap();
        wal.save(
            None,
            &(1..)
                .zip(&entries)
                .map(|(index, data)| entry(index, data))
                .collect::<Vec<_>>(),
            true,
        )
        .unwrap();
        let recorder = Recorder::new(
            self.clock.clone(),
            entries.len() as u64,
            entries.len().try_into().unwrap(),
        );
        let toy = Arc::new(Toy {
            entries: entries.into(),
            ..Toy::default()
        });
        let local = Local::new(
            self.writer.clone(),
            disk.shared(),
            "/".into(),
            wal_dir.into(),
            nonce,
        )
        .with_disk(self.space.clone());
        let policy = Policy::new(Duration::from_millis(100), self.keep, self.max_bytes);
        let archiver = Archiver::new(
            self.repository(),
            policy,
            local,
            recorder.clone(),
            Box::new(toy.clone()),
        );
        let member = Member {
            disk,
            wal: wal.into(),
            toy,
            clock: self.clock.clone(),
            recorder,
            archiver,
        };
        member.write(letters);
        member
    }

    fn fresh(&self, letters: &str) -> Member {
        self.start(DataDir::default(), letters)
    }

    fn restore(&self, target: Target, timeline: Option<&str>) -> Result<String> {
        let mut chain =
            Archive::read(self.repository().with_concurrency(4))?.plan(target, timeline)?;
        let fs = SimFs::new().shared();
        chain.fetch_base(&fs, Path::new("/db"), &mut |_| ())?;
        let mut state = fs.read(Path::new("/db")).unwrap();
        while let Some(frame) = chain.next_frame()? {
            frame
                .entries
                .into_iter()
                .for_each(|entry| state.extend_from_slice(&entry.data.unwrap()));
        }
        chain.finish()?;
        Ok(String::from_utf8(state).unwrap())
    }

    fn latest(&self) -> String {
        self.restore(Target::Latest, None).unwrap()
    }

    #[track_caller]
    fn assert_fails(&self, target: Target, expected: &str) {
        let error = self.restore(target, None).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }

    /// A data directory restored to the latest point.
    fn restored(&self) -> DataDir {
        let dir = DataDir {
            disk: SimFs::new(),
            entries: vec![self.latest()],
        };
        let chain = self.archive().plan(Target::Latest, None).unwrap();
        chain
            .origin(chain.position())
            .save(&dir.disk.shared(), Path::new("/"))
            .unwrap();
        dir
    }

    fn fs(&self) -> DynFs {
        self.disk.shared()
    }

    fn files(&self, member: &Member, prefix: &str) -> Vec<String> {
        let dir = format!("/{}", member.archiver.timeline());
        let mut names = self.fs().read_dir(Path::new(&dir)).unwrap_or_default();
        names.sort();
        names
            .iter()
            .filter(|name| name.starts_with(prefix))
            .map(|name| format!("{dir}/{name}"))
            .collect()
    }

    fn delete(&self, path: &str) {
        self.fs().remove_file(Path::new(path)).unwrap();
    }

    fn put(&self, path: &str, bytes: &[u8]) {
        self.fs()
            .create_dir_all(Path::new(path).parent().unwrap(), 0o700)
            .unwrap();
        durable::write_file(&self.disk, Path::new(path), bytes, 0o600).unwrap();
    }

    fn corrupt(&self, path: &str) {
        let mut bytes = self.fs().read(Path::new(path)).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        self.put(path, &bytes);
    }
}

impl Member {
    fn apply(&self, data: &str) {
        let index = self.toy.entries.lock().len() + 1;
        let entries = [entry(index, data)];
        let state = HardState {
            term: 1,
            vote: 1,
            commit: index as u64,
        };
        self.wal.lock().save(Some(&state), &entries, true).unwrap();
        let apply = || {
            self.toy.entries.lock().push(data.to_owned());
            i64::try_from(index)
        };
        self.recorder.apply(&entries, false, apply).unwrap();
    }

    fn write(&self, letters: &str) {
        for letter in letters.chars() {
            self.apply(&letter.to_string());
            self.idle(1);
        }
    }

    /// Runs all tasks every 100 ms. Failures show in the health.
    fn idle(&self, rounds: usize) {
        for _ in 0..rounds {
            self.clock.now.fetch_add(100, Relaxed);
            for &task in Task::ALL {
                drop(self.archiver.step(task));
            }
        }
    }

    fn copy(&self) -> DataDir {
        DataDir {
            disk: self.disk.crash_image(CrashRule::LoseUnsynced, 0),
            entries: self.toy.entries.lock().clone(),
        }
    }

    fn restorable(&self) -> Option<u64> {
        self.archiver
            .health()
            .restorable()
            .map(|position| position.index)
    }
}
