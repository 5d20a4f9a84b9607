//! `durable` under a crash or a fault at every operation.
use std::path::Path;

use varve_vfs::{CrashRule, Fault, Fs, SimFs, durable};

const FILE: &str = "/dir/state";

/// A disk with `old` durable behind the name.
fn prepared(old: &[u8]) -> SimFs {
    let sim = SimFs::windows();
    sim.create_dir_all(Path::new("/dir"), 0o700).unwrap();
    durable::write_file(&sim, Path::new(FILE), old, 0o600).unwrap();
    sim.sync_everything();
    sim
}

#[test]
fn a_crash_anywhere_in_a_durable_write_leaves_the_old_bytes_or_the_new() {
    let (old, new) = (vec![1; 3000], vec![2; 5000]);
    let mut finished = false;
    for k in 0.. {
        let sim = prepared(&old);
        sim.fail_at(sim.op_count() + k, Fault::Crash);
        let outcome = durable::write_file(&sim, Path::new(FILE), &new, 0o600);
        for rule in CrashRule::ALL {
            for seed in 0..32 {
                let found = sim.crash_image(rule, seed).read(Path::new(FILE)).unwrap();
                assert!(
                    found == new || (outcome.is_err() && found == old),
                    "{k} {rule:?} {seed}"
                );
            }
        }
        if outcome.is_ok() {
            finished = true;
            break;
        }
    }
    assert!(finished);
}

#[test]
fn a_failed_durable_write_reports_it_and_leaves_the_old_bytes_or_the_new() {
    let (old, new) = (vec![1; 3000], vec![2; 5000]);
    for fault in [Fault::Eio, Fault::Enospc] {
        for k in 0..5 {
            let sim = prepared(&old);
            sim.fail_at(sim.op_count() + k, fault);
            durable::write_file(&sim, Path::new(FILE), &new, 0o600).unwrap_err();
            let found = sim.read(Path::new(FILE)).unwrap();
            // Only when the last step, syncing the directory, failed is the new name in place.
            assert_eq!(
                found,
                if k == 4 { &*new } else { &*old },
                "{fault:?} at {k}"
            );
        }
    }
}

#[test]
fn a_short_write_is_carried_on() {
    let sim = prepared(b"old");
    sim.fail_at(sim.op_count() + 1, Fault::ShortWrite);
    durable::write_file(&sim, Path::new(FILE), b"new bytes", 0o600).unwrap();
    assert_eq!(sim.read(Path::new(FILE)).unwrap(), b"new bytes");
}

#[test]
fn directories_are_durable_even_after_an_interrupted_attempt() {
    let path = Path::new("/x/y/z");
    for failure in 0.. {
        let sim = SimFs::new();
        sim.fail_at(sim.op_count() + failure, Fault::Enospc);
        let is_complete = durable::create_dir_all(&sim, path, 0o700).is_ok();
        if !is_complete {
            sim.heal();
            durable::create_dir_all(&sim, path, 0o700).unwrap();
        }
        for rule in CrashRule::ALL {
            assert!(sim.crash_image(rule, 7).exists(path).unwrap(), "{failure}");
        }
        if is_complete {
            assert!(failure > 3, "{failure}");
            break;
        }
    }
}

/// What a copy of two files is expected to hold, or that there is none.
fn copied(image: &SimFs) -> Option<[Vec<u8>; 2]> {
    let names = ["/copy/one", "/copy/two"];
    let is_there = image.exists(Path::new("/copy")).unwrap();
    is_there.then(|| names.map(|name| image.read(Path::new(name)).unwrap()))
}

#[test]
fn a_crash_anywhere_leaves_a_whole_new_directory_or_none() {
    let (one, two) = (vec![1; 3000], vec![2; 5000]);
    for has_links in [true, false] {
        let mut finished = false;
        for k in 0.. {
            let sim = prepared(&one);
            durable::write_file(&sim, Path::new("/dir/two"), &two, 0o600).unwrap();
            if !has_links {
                sim.refuse_links();
            }
            sim.fail_at(sim.op_count() + k, Fault::Crash);
            let copy = |fs: &dyn Fs| -> std::io::Result<bool> {
                let staged = durable::stage_dir(fs, Path::new("/copy"), 0o700)?;
                let linked = durable::link_or_copy(fs, Path::new(FILE), &staged.join("one"))?;
                durable::link_or_copy(fs, Path::new("/dir/two"), &staged.join("two"))?;
                durable::place_dir(fs, &staged, Path::new("/copy"))?;
                Ok(linked)
            };
            let outcome = copy(&sim);
            for rule in CrashRule::ALL {
                for seed in 0..8 {
                    let image = sim.crash_image(rule, seed);
                    match copied(&image) {
                        Some(found) => {
                            assert_eq!(found, [one.clone(), two.clone()], "{k} {rule:?}");
                        }
                        None => assert!(outcome.is_err(), "{k} {rule:?}"),
                    }
                    // What is left stands in nobody's way.
                    if copied(&image).is_none() {
                        copy(&image).unwrap();
                    }
                }
            }
            if let Ok(linked) = outcome {
                assert_eq!(linked, has_links);
                finished = true;
                break;
            }
        }
        assert!(finished);
    }
}

#[test]
fn a_staged_directory_excludes_other_attempts_and_drops_leftovers() {
    let dir = tempfile::tempdir().unwrap();
    let (target, leftover) = (
        dir.path().join("copy"),
        dir.path().join("tmp.copy.varve-staging"),
    );
    let stage = || durable::StagedDir::create(&varve_vfs::RealFs, &target, 0o700);
    #[cfg(unix)]
    {
        std::os::unix::fs::symlink(dir.path(), &leftover).unwrap();
        assert!(stage().unwrap_err().to_string().contains("symbolic link"));
        std::fs::remove_file(&leftover).unwrap();
    }
    drop(stage().unwrap());
    assert!(!leftover.exists());

    std::fs::create_dir_all(leftover.join("old")).unwrap();
    let first = stage().unwrap();
    std::fs::write(first.path().join("data"), "first").unwrap();
    assert!(stage().unwrap_err().to_string().contains("another attempt"));
    first.place().unwrap();
    assert_eq!(varve_vfs::RealFs.read_dir(&target).unwrap(), ["data"]);
    assert!(stage().is_err());
    assert_eq!(varve_vfs::RealFs.read_dir(dir.path()).unwrap(), ["copy"]);
}
