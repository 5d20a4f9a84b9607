use std::io::Cursor;
use std::sync::atomic::AtomicBool;

use varve_vfs::SimFs;

use super::super::directory::Directory;
use super::super::format::Writer;
use super::super::name::Name;
use super::*;

const ROOT: &str = "/archive";

/// An archive whose entry n wrote revision n, a second after 1970 for each.
struct Fixture(DynFs);

impl Fixture {
    fn new() -> Self {
        let fs = SimFs::new().shared();
        fs.create_dir_all(ROOT.as_ref(), 0o700).unwrap();
        Self(fs)
    }

    fn place(&self) -> Arc<dyn Place> {
        let (fs, root) = (self.0.clone(), ROOT.into());
        Arc::new(Directory { fs, root })
    }

    fn timeline(&self, name: &str) -> Timeline {
        let (place, name) = (self.place(), name.to_owned());
        Timeline { place, name }
    }

    fn name(kind: Kind, first: u64, last: u64) -> Name {
        Name {
            kind,
            first,
            last,
            revision: i64::try_from(last).unwrap(),
            time_ms: last * 1000,
        }
    }

    fn base(&self, timeline: &str, last: u64) {
        let timeline = self.timeline(timeline);
        timeline.place.make_timeline(&timeline.name).unwrap();
        let (name, stop) = (Self::name(Kind::Base, 0, last), AtomicBool::new(false));
        let mut image = Cursor::new(b"database");
        let written = timeline.put_database(name, &mut image, &stop);
        assert_eq!(written.unwrap(), Some(8 + DIGEST_BYTES));
    }

    fn log(&self, timeline: &str, first: u64, last: u64) -> PathBuf {
        let mut writer = Writer::new();
        for index in first..=last {
            let entry = Entry {
                r#type: 0,
                term: 1,
                index,
                data: None,
            };
            writer.frame(index * 1000, &[entry]).unwrap();
        }
        let (timeline, name) = (self.timeline(timeline), Self::name(Kind::Log, first, last));
        timeline.put(name, &writer.finish()).unwrap();
        timeline.location(name)
    }

    fn chain(&self, to: Moment) -> Result<Chain, ArchiveError> {
        Archive::read(self.place())?.chain(to, None)
    }

    /// Indexes from a chain's database on, and how it ends.
    fn entries(&self, to: Moment) -> (u64, Vec<u64>, Option<String>) {
        let mut chain = self.chain(to).unwrap();
        let (base, mut indexes) = (chain.base.name.last, Vec::new());
        loop {
            match chain.next_frame() {
                Ok(Some(frame)) => indexes.extend(frame.entries.iter().map(|e| e.index)),
                Ok(None) => return (base, indexes, None),
                Err(error) => return (base, indexes, Some(error.to_string())),
            }
        }
    }
}

#[test]
fn files_that_overlap_give_each_entry_once() {
    let archive = Fixture::new();
    archive.base("a", 4);
    archive.base("a", 11);
    for (first, last) in [(2, 6), (7, 9), (7, 12), (10, 14), (10, 11)] {
        archive.log("a", first, last);
    }
    let all = |from| (from..=14).collect::<Vec<_>>();
    assert_eq!(archive.entries(Moment::Revision(9)), (4, all(5), None));
    assert_eq!(archive.entries(Moment::Revision(11)), (4, all(5), None));
    assert_eq!(archive.entries(Moment::Revision(12)), (11, all(12), None));
    assert_eq!(archive.entries(Moment::Time(11_000)), (11, all(12), None));
    let early = archive.chain(Moment::Revision(3)).unwrap_err();
    let why = "/archive: the requested recovery point is not in the archive; the earliest recovery point is revision 4 at 1970-01-01T00:00:04Z";
    assert_eq!(early.to_string(), why);
}

#[test]
fn a_missing_and_a_torn_file_are_named() {
    let archive = Fixture::new();
    archive.base("a", 4);
    archive.log("a", 5, 6);
    archive.log("a", 9, 12);
    let to = Moment::Revision(8);
    assert_eq!(archive.entries(to), (4, vec![5, 6], None));
    let mut chain = archive.chain(to).unwrap();
    while chain.next_frame().unwrap().is_some() {}
    let end = chain.end(to).unwrap_err().to_string();
    assert_eq!(
        end,
        "/archive/a: the archive is missing entries starting at index 7"
    );

    let torn = archive.log("a", 7, 8);
    let mut bytes = archive.0.read(&torn).unwrap();
    bytes.truncate(bytes.len() - 3);
    varve_vfs::durable::write_file(&*archive.0, &torn, &bytes, 0o600).unwrap();
    let (_, entries, why) = archive.entries(to);
    assert_eq!(entries, [5, 6, 7]);
    let why = why.unwrap();
    assert!(
        why.contains(&torn.display().to_string()) && why.contains("truncated"),
        "{why}"
    );
}

#[test]
fn the_newest_timeline_that_reaches_a_moment_counts() {
    let archive = Fixture::new();
    archive.base("1", 4);
    archive.log("1", 5, 20);
    archive.base("2", 6);
    archive.log("2", 7, 10);
    let timeline = |to| archive.chain(to).unwrap().timeline();
    assert_eq!(timeline(Moment::Revision(8)), Path::new("/archive/2"));
    assert_eq!(timeline(Moment::Revision(15)), Path::new("/archive/1"));
    assert_eq!(timeline(Moment::Revision(5)), Path::new("/archive/1"));
    assert_eq!(timeline(Moment::Revision(30)), Path::new("/archive/2"));
}

#[test]
fn old_files_go_once_a_newer_database_makes_up_for_them() {
    let archive = Fixture::new();
    archive.base("a", 4);
    archive.log("a", 5, 9);
    archive.base("a", 9);
    archive.log("a", 10, 12);
    let timeline = archive.timeline("a");
    assert_eq!(timeline.prune(8000, u64::MAX).unwrap(), 0);
    assert_eq!(timeline.prune(9500, u64::MAX).unwrap(), 2);
    let all = vec![10, 11, 12];
    assert_eq!(
        archive.entries(Moment::Revision(12)),
        (9, all.clone(), None)
    );

    // Too much is there, but nothing that could go.
    assert_eq!(timeline.prune(0, 1).unwrap(), 0);
    archive.base("a", 12);
    archive.log("a", 13, 13);
    let bytes = |pieces: Vec<Piece>| pieces.iter().map(|piece| piece.bytes).sum::<u64>();
    let most = bytes(timeline.list().unwrap());
    assert_eq!(timeline.prune(0, most).unwrap(), 0);
    assert_eq!(timeline.prune(0, most - 1).unwrap(), 2);
    assert_eq!(archive.entries(Moment::Latest), (12, vec![13], None));
}

#[test]
fn a_moment_without_writes_is_reached_as_far_as_somebody_said_so() {
    let archive = Fixture::new();
    archive.base("a", 4);
    archive.log("a", 5, 6);
    let is_reached = |to| {
        let mut chain = archive.chain(to).unwrap();
        while chain.next_frame().unwrap().is_some() {}
        chain.end(to).is_ok()
    };
    assert!(is_reached(Moment::Time(6000)) && is_reached(Moment::Latest));
    assert!(!is_reached(Moment::Time(6001)) && !is_reached(Moment::Revision(7)));
    let mut idle = Fixture::name(Kind::Idle, 6, 6);
    idle.time_ms = 9000;
    archive.timeline("a").put(idle, &[]).unwrap();
    assert!(is_reached(Moment::Time(9000)) && !is_reached(Moment::Time(9001)));
    // Of an entry that is missing.
    idle.last = 7;
    idle.time_ms = 12_000;
    archive.timeline("a").put(idle, &[]).unwrap();
    assert!(!is_reached(Moment::Time(12_000)));
    archive.log("a", 8, 9);
    assert!(!is_reached(Moment::Latest));
}
