//! The conditions under which a member does not write: a missing key, and a short disk.
use varve_vfs::{File, Fs, FsHooks, Hooked, OpenOptions};

use super::*;
use crate::format::manifest::{self, Manifest};

const MIB: u64 = 1 << 20;

fn keys(texts: &[&str]) -> Option<Keys> {
    (!texts.is_empty()).then(|| Keys::parse(&texts.concat()).unwrap())
}

fn lacks_key(member: &Member) -> bool {
    member.archiver.health().is_paused(Pause::Encryption)
}

fn lacks_space(member: &Member) -> bool {
    member.archiver.health().is_paused(Pause::DiskSpace)
}

/// Makes a timeline look like one of Varve 0.5.
fn forget_key_id(site: &Site, member: &Member) {
    for path in site.files(member, "head") {
        let bytes = site.fs().read(path.as_ref()).unwrap();
        let mut stored: Manifest = manifest::decode(path.as_ref(), &bytes).unwrap();
        stored.key_id.take().unwrap();
        site.put(&path, &manifest::encode(&stored).unwrap());
    }
}

#[test]
fn a_member_without_the_archives_key_writes_nothing() {
    let (right, wrong) = (Keys::generate(), Keys::generate());
    for is_from_0_5 in [false, true] {
        for other in [&[][..], &[&*wrong]] {
            let mut site = Site::new();
            site.keys = keys(&[&right]);
            let first = site.fresh("ab");
            if is_from_0_5 {
                forget_key_id(&site, &first);
            }
            site.keys = keys(other);
            let restarted = site.start(first.copy(), "cd");
            for member in [&restarted, &site.fresh("abc")] {
                member.archiver.flush().unwrap_err();
                assert!(lacks_key(member) && member.restorable().is_none());
                assert_eq!(site.files(member, ""), [""; 0]);
            }
            site.keys = keys(&[&right]);
            assert!(!lacks_key(&site.start(restarted.copy(), "e")));
            assert_eq!(site.restore(Target::Index(3), None).unwrap(), "abc");
            assert_eq!(site.latest(), "abcde");
        }
    }
}

#[test]
fn a_running_member_without_a_key_stops_when_another_starts_to_encrypt() {
    let mut site = Site::new();
    let plain = site.fresh("ab");
    let before = site.files(&plain, "");
    site.keys = keys(&[&Keys::generate()]);
    let encrypting = site.fresh("abc");
    plain.write("c");
    assert!(lacks_key(&plain) && !lacks_key(&encrypting));
    assert_eq!(site.files(&plain, ""), before);
    assert_eq!(site.latest(), "abc");
}

/// Lets a rival announce itself, and nothing more, just before the member does.
struct Rival(Mutex<Option<Member>>);

impl std::fmt::Debug for Rival {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Rival")
    }
}

impl FsHooks for Rival {
    fn create_child_dir(&self, fs: &dyn Fs, path: &Path, mode: u32) -> io::Result<()> {
        if let Some(rival) = self.0.lock().take() {
            rival.idle(1);
            let directory = Path::new("/").join(rival.archiver.timeline());
            for name in fs.read_dir(&directory)? {
                if !name.starts_with("head") {
                    fs.remove_file(&directory.join(name))?;
                }
            }
        }
        fs.create_child_dir(path, mode)
    }
}

#[test]
fn a_member_that_races_with_the_first_encrypting_one_withdraws() {
    for own in [&[][..], &[&*Keys::generate()]] {
        let mut site = Site::new();
        site.keys = keys(&[&Keys::generate()]);
        let rival = site.fresh("");
        rival.apply("a");
        let hooks = Rival(Mutex::new(Some(rival)));
        site.hooked = Some(Arc::new(Hooked::new(site.fs(), hooks)));
        site.keys = keys(own);
        let member = site.fresh("ab");
        assert!(lacks_key(&member));
        assert_eq!(site.files(&member, ""), [""; 0]);
    }
}

#[test]
fn a_failed_read_never_counts_as_a_matching_key() {
    let (right, wrong) = (Keys::generate(), Keys::generate());
    for other in [&[][..], &[&*wrong]] {
        let mut site = Site::new();
        site.keys = keys(&[&right]);
        let first = site.fresh("a");
        forget_key_id(&site, &first);
        site.keys = keys(other);
        for fails_at in 0..2 {
            let hooks = FailOnce(AtomicU64::new(fails_at));
            site.hooked = Some(Arc::new(Hooked::new(site.fs(), hooks)));
            let member = site.start(first.copy(), "bc");
            assert!(lacks_key(&member), "{fails_at}");
            assert_eq!(site.files(&member, ""), [""; 0], "{fails_at}");
        }
    }
}

/// Fails one attempt to open a file.
#[derive(Debug)]
struct FailOnce(AtomicU64);

impl FsHooks for FailOnce {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        match self.0.fetch_sub(1, Relaxed) {
            0 => Err(io::ErrorKind::TimedOut.into()),
            _ => fs.open(path, options),
        }
    }
}

#[test]
fn a_rotation_needs_the_old_key_only_until_the_new_one_has_data() {
    let (old, new) = (Keys::generate(), Keys::generate());
    let mut site = Site::new();
    site.keys = keys(&[&old]);
    let mut member = site.fresh("a");
    for (file, is_accepted) in [
        (&[&*new][..], false),
        (&[&*new, &*old], true),
        (&[&*old], false),
        (&[&*new], true),
    ] {
        site.keys = keys(file);
        member = site.start(member.copy(), "x");
        assert_eq!(lacks_key(&member), !is_accepted);
    }
    assert_eq!(site.latest(), "axxxx");
}

#[test]
fn a_key_file_is_read_as_editors_and_shells_save_it() {
    let (first, second) = (Keys::generate(), Keys::generate());
    let ids = [&first, &second].map(|text| Keys::parse(text).unwrap().id().to_owned());
    let windows = format!("\u{feff}{first}\u{feff}{second}").replace('\n', "\r\n");
    let bare = format!("\u{feff}{}\r{second}", first.lines().last().unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    for bytes in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        [b"# caf\xe9\n", windows.as_bytes()].concat(),
        windows.into_bytes(),
        bare.into_bytes(),
    ] {
        std::fs::write(&file, bytes).unwrap();
        let keys = Keys::load(file.path()).unwrap();
        assert!(keys.id() == ids[0] && keys.contains(&ids[1]));
    }
}

impl Site {
    fn set_space(&self, available_bytes: u64, reserved_bytes: u64) {
        *self.space.lock() = Some(Space {
            available_bytes,
            reserved_bytes,
            copy_bytes: 1000 * MIB,
        });
    }

    /// The size of everything in the archive.
    fn size(&self) -> u64 {
        let timelines = read::timeline::load_all(&self.repository()).unwrap();
        timelines.iter().map(|timeline| timeline.bytes()).sum()
    }

    /// Runs the tasks on a disk that has `spare` bytes beyond the member's reserve. Returns the archive's largest size.
    fn run_with_spare(&self, member: &Member, spare: u64, rounds: usize) -> u64 {
        let mut largest = 0;
        for _ in 0..rounds {
            self.clock.now.fetch_add(100, Relaxed);
            for &task in Task::ALL {
                let size = self.size();
                largest = largest.max(size);
                self.set_space(100 * MIB + spare - size, 100 * MIB);
                drop(member.archiver.step(task));
            }
        }
        largest
    }
}

#[test]
fn a_short_disk_pauses_the_archive_until_there_is_space() {
    let site = Site::new();
    let member = site.fresh("ab");
    site.set_space(100 * MIB, 100 * MIB);
    let before = site.files(&member, "log");
    member.write("cd");
    assert!(lacks_space(&member));
    assert_eq!(site.files(&member, "log"), before);
    assert_eq!((member.restorable(), &*site.latest()), (Some(2), "ab"));

    site.set_space(200 * MIB, 0);
    member.idle(2);
    assert!(!lacks_space(&member));
    assert_eq!((member.restorable(), &*site.latest()), (Some(4), "abcd"));
}

#[test]
fn not_even_an_empty_archive_uses_the_members_reserve() {
    let site = Site::new();
    site.set_space(999 * MIB, 1000 * MIB);
    let member = site.fresh("a");
    assert!(lacks_space(&member));
    member.write("b");
    assert_eq!(site.files(&member, ""), site.files(&member, "head"));
}

#[test]
fn only_a_small_archive_may_use_the_space_for_a_copy() {
    let site = Site::new();
    site.set_space(230 * MIB, 100 * MIB);
    let member = site.fresh("ab");
    assert!(!lacks_space(&member));
    // Another member's objects count too.
    site.put("/other-0000000000000001/object", &vec![0; 33 << 20]);
    member.idle(12);
    member.write("c");
    assert!(lacks_space(&member));
    site.set_space(1101 * MIB, 100 * MIB);
    member.idle(2);
    assert_eq!((lacks_space(&member), &*site.latest()), (false, "abc"));
}

#[test]
fn entries_that_were_purged_during_a_pause_are_reported_as_a_gap() {
    let site = Site::new();
    let first = site.fresh("ab");
    site.set_space(0, 0);
    first.write("cd");
    let second = site.start(first.copy(), "e");
    assert!(lacks_space(&second) && site.files(&second, "state").is_empty());
    second.disk.remove_dir_all("/wal1".as_ref()).unwrap();
    site.set_space(200 * MIB, 0);
    second.write("fg");
    assert_eq!((lacks_space(&second), &*site.latest()), (false, "abcdefg"));
    site.restore(Target::Index(3), None).unwrap_err();
    let old = site.restore(Target::Index(2), Some(first.archiver.timeline()));
    assert_eq!(old.unwrap(), "ab");
}

#[test]
fn a_paused_member_still_prunes() {
    let mut site = Site::new();
    site.keep = Duration::from_secs(10);
    let first = site.fresh("ab");
    let second = site.start(first.copy(), "cd");
    site.set_space(0, 0);
    second.write("e");
    assert!(!site.files(&first, "base").is_empty());
    second.idle(200);
    assert!(lacks_space(&second) && site.files(&first, "").is_empty());
    assert_eq!(site.latest(), "abcd");
}

#[test]
fn a_full_archive_resumes_once_its_recovery_points_expire() {
    // The archive may have 1 MB. That holds a base of 600 kB, but not beside the segments that preceded it.
    const SPARE: u64 = 5_000_000;
    for restarts in 0..3 {
        let mut site = Site::new();
        site.keep = Duration::from_secs(4);
        let mut member = site.fresh("a");
        for _ in 0..6 {
            member.apply(&"x".repeat(100_000));
            site.run_with_spare(&member, SPARE, 1);
        }
        for _ in 0..restarts {
            member = site.start(member.copy(), "");
            member.apply("x");
            site.run_with_spare(&member, SPARE, 1);
        }
        // The oldest point stays for the whole retention period.
        assert!(site.run_with_spare(&member, SPARE, 25) < SPARE / 5);
        assert!(lacks_space(&member), "{restarts}");
        assert_eq!(site.restore(Target::Index(1), None).unwrap(), "a");

        site.run_with_spare(&member, SPARE, 25);
        member.apply("z");
        site.run_with_spare(&member, SPARE, 2);
        assert_eq!(member.restorable(), Some(8 + restarts), "{restarts}");
        assert!(site.latest().ends_with("xz") && site.size() < SPARE / 5);
    }
}
