//! Read-only processes, file modes and mapping.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

use varve_mvcc::{Db, EngineKind, Error};
use varve_vfs::Fs;

use super::support::{ENGINES, Fixture, PATH, texts};

const ROLE: &str = "VARVE_TEST_DB_ROLE";
const DIRECTORY: &str = "VARVE_TEST_DB_DIRECTORY";
const REPORT: &str = "report: ";

/// Another process, which runs the current test with a role. It keeps the database open until its input ends.
struct Peer {
    child: Child,
    report: String,
}

impl Peer {
    fn start(role: &str, dir: &Path) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", std::thread::current().name().unwrap()])
            .env(ROLE, role)
            .env(DIRECTORY, dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        let report = lines.find_map(|line| Some(line.unwrap().split_once(REPORT)?.1.to_owned()));
        let report = report.expect("the process reports before it exits");
        Self { child, report }
    }

    fn finish(mut self) {
        assert!(self.child.wait().unwrap().success());
    }

    fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// A writer's role is the name of its engine.
fn play(role: &str, dir: &Path) {
    let opened = match ENGINES.iter().find(|engine| engine.to_string() == role) {
        Some(engine) => Db::options().engine(*engine).open(dir).inspect(|db| {
            db.put(db.len().unwrap().to_string(), "written").unwrap();
        }),
        None => Db::options().read_only(true).open(dir),
    };
    let report = match &opened {
        Ok(db) => texts(db.range(..).unwrap()).join(" "),
        Err(Error::Locked { .. }) => "locked".to_owned(),
        Err(error) => error.to_string(),
    };
    // Unlike `println!`, this bypasses the test harness's capture.
    let line = format!("{REPORT}{report}\n");
    io::stdout().write_all(line.as_bytes()).unwrap();
    io::stdin().read_to_end(&mut Vec::new()).unwrap();
    if let Ok(db) = opened {
        db.verify().unwrap();
        db.close().unwrap();
    }
}

/// Every file and directory at or under `path`.
fn walk(fs: &dyn Fs, path: &Path) -> Vec<PathBuf> {
    let mut found = vec![path.to_owned()];
    if fs.metadata(path).unwrap().is_dir {
        let names = fs.read_dir(path).unwrap();
        found.extend(names.iter().flat_map(|name| walk(fs, &path.join(name))));
    }
    found
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, (SystemTime, Option<Vec<u8>>)> {
    let describe = |path: PathBuf| {
        let modified = path.metadata().unwrap().modified().unwrap();
        let bytes = path.is_file().then(|| std::fs::read(&path).unwrap());
        (path, (modified, bytes))
    };
    let paths = walk(&varve_vfs::RealFs, dir);
    paths.into_iter().map(describe).collect()
}

fn share(engine: EngineKind) {
    let dir = tempfile::tempdir().unwrap();
    let (dir, writer_role) = (dir.path(), &engine.to_string());
    let attempt = |role| {
        let peer = Peer::start(role, dir);
        let report = peer.report.clone();
        peer.finish();
        report
    };
    let mut expected = String::new();
    for (n, crashes) in [false, true].into_iter().enumerate() {
        let appended = format!("{expected} {n}=written");
        appended.trim().clone_into(&mut expected);
        let writer = Peer::start(writer_role, dir);
        assert_eq!(writer.report, expected);
        assert_eq!(attempt("reader"), "locked");
        if crashes {
            writer.kill();
        } else {
            writer.finish();
        }
        assert_eq!(
            dir.join("db.wal").exists(),
            crashes && engine == EngineKind::Btree
        );

        let before = contents(dir);
        let [first, second, last] = [(); 3].map(|()| Peer::start("reader", dir));
        assert_eq!(
            [&first.report, &second.report, &last.report],
            [&expected; 3]
        );
        first.finish();
        second.kill();
        assert_eq!(attempt(writer_role), "locked");
        last.finish();
        assert!(contents(dir) == before, "{engine}: a file changed");
    }
    assert_eq!(attempt(writer_role), expected + " 2=written");
}

#[test]
fn readers_in_several_processes_exclude_only_writers_and_change_nothing() {
    match std::env::var(ROLE) {
        Ok(role) => play(&role, std::env::var_os(DIRECTORY).unwrap().as_ref()),
        Err(_) => ENGINES.into_iter().for_each(share),
    }
}

#[test]
fn readers_can_back_up_side_by_side() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        fixture.open().put("a", "1").unwrap();
        let readers = [(); 2].map(|()| fixture.options().read_only(true).open(PATH).unwrap());
        for (reader, copy) in readers.iter().zip(["/first", "/second"]) {
            reader.backup(copy).unwrap();
            let copy = fixture.options().open(copy).unwrap();
            assert_eq!(texts(copy.range(..).unwrap()), ["a=1"]);
        }
    }
}

#[test]
fn every_created_file_and_directory_has_the_mode() {
    let modes = [(None, 0o600, 0o700), (Some(0o664), 0o664, 0o775)];
    for (engine, (mode, files, dirs)) in ENGINES.into_iter().flat_map(|e| modes.map(|m| (e, m))) {
        let fixture = Fixture::new(engine);
        let options = mode.map_or(fixture.options(), |mode| fixture.options().file_mode(mode));
        let db = options.clone().open(PATH).unwrap();
        db.transaction(|tx| (0..2000_u32).try_for_each(|n| tx.put(n.to_be_bytes(), "")))
            .unwrap();
        db.backup("/data/backups/open").unwrap();
        // This image has the files that closing deletes.
        let image = fixture.crashed();
        db.close().unwrap();
        let reader = options.clone().read_only(true).open(PATH).unwrap();
        reader.backup("/data/backups/read-only").unwrap();
        options
            .in_memory()
            .unwrap()
            .backup("/data/backups/memory")
            .unwrap();
        for disk in [&fixture.disk, &image.disk] {
            for path in walk(disk, "/data".as_ref()) {
                let found = disk.metadata(&path).unwrap();
                let expected = if found.is_dir { dirs } else { files };
                assert_eq!(found.mode, expected, "{}", path.display());
            }
        }
    }
}

#[test]
fn an_unusable_mode_is_rejected_before_anything_is_created() {
    let fixture = Fixture::new(ENGINES[0]);
    for mode in [0, 0o400, 0o755, 0o2660, 640] {
        let error = fixture.options().file_mode(mode).open(PATH).unwrap_err();
        assert!(error.to_string().contains("the file mode 0o"), "{error}");
    }
    assert_eq!(fixture.disk.op_count(), 0);
}

#[test]
#[cfg(target_pointer_width = "64")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn files_are_mapped_only_if_that_is_enabled() {
    for (engine, is_mapped) in ENGINES.into_iter().flat_map(|e| [(e, true), (e, false)]) {
        let dir = tempfile::tempdir().unwrap();
        let name = dir.path().file_name().unwrap().to_str().unwrap();
        for (session, read_only) in [false, false, true].into_iter().enumerate() {
            let options = Db::options().engine(engine).memory_map(is_mapped);
            let db = options.read_only(read_only).open(dir.path()).unwrap();
            if !read_only {
                db.transaction(|tx| {
                    (0..2000_u32).try_for_each(|n| tx.put(n.to_be_bytes(), [7; 50]))
                })
                .unwrap();
                db.flush().unwrap();
            }
            assert_eq!(db.range(..).unwrap().map(Result::unwrap).count(), 2000);
            let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
            assert_eq!(maps.contains(name), is_mapped, "{engine}");
            let is_index = |line: &str| line.contains(name) && line.ends_with("index");
            let maps_index = is_mapped && session == 1;
            assert!(session == 0 || maps.lines().any(is_index) == maps_index);
        }
    }
}
