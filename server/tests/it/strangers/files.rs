//! Other users of the host cannot read what Varve writes, whatever the umask.
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::{ROOT, SECRET, ctl, enable_auth, member, walk};
use crate::cluster::operator::alter;
use crate::harness::scratch;

/// Whether a user without special rights can get from `root` to the contents of `file`.
fn is_readable_by_others(root: &Path, file: &Path) -> bool {
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode();
    let mut directories = file.ancestors().skip(1).take_while(|dir| *dir != root);
    mode(file) & 0o044 != 0 && directories.all(|dir| mode(dir) & 0o011 != 0)
}

fn has_secret(file: &Path) -> bool {
    let mut head = Vec::new();
    let file = std::fs::File::open(file).unwrap();
    file.take(1 << 20).read_to_end(&mut head).unwrap();
    String::from_utf8_lossy(&head).contains(SECRET)
}

#[test]
fn no_file_is_readable_by_other_users() {
    for engine in ["--backend=btree", "--backend=lsm"] {
        let dir = scratch();
        let root = dir.path();
        let at = |name: &str| root.join(name).display().to_string();
        let flags = [
            engine,
            &format!("--archive=file://{}", at("archive")),
            &format!("--audit-log={}", at("audit")),
            &format!("--wal-dir={}", at("wal")),
        ];
        let mut member = member(root, &flags);
        member.wrapper = ["sh", "-c", "umask 0 && exec \"$0\" \"$@\""]
            .map(str::to_owned)
            .into();
        // As a volume or a package provides them.
        for name in ["data", "archive"] {
            std::fs::create_dir(at(name)).unwrap();
            std::fs::set_permissions(at(name), std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let server = member.start();
        ctl(&server.url(), &["put", "/canary/key", "canary-value"]);
        enable_auth(&server.url());
        ctl(&server.url(), &[ROOT, "snapshot", "save", &at("backup")]);
        server.stop();

        // The repair moves the database into quarantine.
        let database = walk(&root.join("data/member/snap"));
        for file in database.iter().filter(|file| file.is_file()) {
            if String::from_utf8_lossy(&std::fs::read(file).unwrap()).contains("canary-value") {
                alter(file, "canary-value", "canary-VALUE");
            }
        }
        let server = member.start();
        varve_testkit::wait_for("the repair", || {
            root.join("data/member/corrupt/1").exists().then_some(())
        });
        server.stop();

        let mut files = walk(root);
        // The harness creates the log.
        files.retain(|file| file.is_file() && *file != root.join("data.log"));
        for name in ["data/member/corrupt", "wal", "audit", "backup"] {
            let mut under = files.iter().filter(|file| file.starts_with(at(name)));
            assert!(under.any(|file| has_secret(file)), "{engine}: {name}");
        }
        assert!(files.iter().any(|file| file.starts_with(at("archive"))));
        files.retain(|file| is_readable_by_others(root, file));
        assert!(files.is_empty(), "{engine}: {files:?}");
    }
}
