use super::*;

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";
const SEGMENT_HEAD: &[u8] = b"\x04\0\0\0\0\0\0\x84\x08\x04\x10\0\0\0\0\0";

fn database(meta_page_at: usize) -> Vec<u8> {
    [&vec![0; meta_page_at + 16], &b"\xed\xda\x0c\xed"[..]].concat()
}

fn write(path: &Path, content: &[u8]) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

#[test]
fn every_path_in_a_member_finds_its_directories() {
    let root = tempfile::tempdir().unwrap();
    let member = root.path().join("member");
    write(&member.join("snap/db"), &database(0));
    write(&member.join("snap/lsm/0000000000000001/manifest"), b"");
    write(&member.join("wal").join(SEGMENT), SEGMENT_HEAD);
    for (below, kind) in [
        ("", Kind::DataDir),
        ("member/", Kind::MemberDir),
        ("member/wal", Kind::WalDir),
        ("member/wal/..", Kind::MemberDir),
        (&format!("member/wal/{SEGMENT}"), Kind::WalSegment),
        ("member/snap", Kind::SnapDir),
        ("member/snap/db", Kind::Database),
        ("member/snap/lsm", Kind::LsmStore),
        ("member/snap/lsm/0000000000000001", Kind::LsmStore),
    ] {
        let found = locate(&root.path().join(below)).unwrap();
        let real = |path: Option<PathBuf>| path.unwrap().canonicalize().unwrap();
        assert_eq!(found.kind, kind, "{below}");
        found.require_data_dir().unwrap();
        assert_eq!(real(found.data_dir), real(Some(root.path().into())));
        assert_eq!(real(found.wal), real(Some(member.join("wal"))));
        assert_eq!(real(found.snap), real(Some(member.join("snap"))));
    }

    for stray in [
        "backup.snap.db",
        "lsm.bak/0000000000000001/manifest",
        "lsm/0000000000000000/manifest",
    ] {
        write(&member.join("snap").join(stray), b"");
        let path = member
            .join("snap")
            .join(stray.trim_end_matches("/manifest"));
        let error = locate(&path).unwrap().require_data_dir().unwrap_err();
        assert!(
            error.to_string().contains("not the member's current"),
            "{error}"
        );
    }

    let copy = root.path().join("member.old");
    fs::rename(&member, &copy).unwrap();
    let found = locate(&copy).unwrap();
    assert_eq!((found.kind, found.data_dir), (Kind::MemberDir, None));
    assert_eq!(found.wal, Some(copy.join("wal")));
}

#[test]
fn separate_wal_directory_has_no_snapshots() {
    let root = tempfile::tempdir().unwrap();
    write(&root.path().join("wal").join(SEGMENT), SEGMENT_HEAD);
    write(&root.path().join("snap/README"), b"another program's");
    let found = locate(&root.path().join("wal")).unwrap();
    assert_eq!((found.kind, found.snap), (Kind::WalDir, None));
}

#[test]
fn content_takes_precedence_over_the_name() {
    let dir = tempfile::tempdir().unwrap();
    for (name, content, kind) in [
        ("backup.snap", &database(0)[..], Kind::Database),
        ("first-page-lost", &database(4096), Kind::Database),
        ("db", SEGMENT_HEAD, Kind::WalSegment),
        ("a.db", b"\x08\x81\x01\x12\x05\x0a\x01", Kind::RaftSnapshot),
        (SEGMENT, b"\x1f\x8b\x08\0", Kind::Packed(Packing::Gzip)),
        (SEGMENT, b"corrupt", Kind::WalSegment),
        ("db", b"", Kind::Database),
        ("backup.db", b"", Kind::Empty),
        ("backup.db", b"<html>", Kind::Unknown),
    ] {
        write(&dir.path().join(name), content);
        assert_eq!(locate(&dir.path().join(name)).unwrap().kind, kind, "{name}");
    }
}

#[test]
fn suggested_command_overwrites_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let message = |name: &str| {
        write(&dir.path().join(name), b"\x1f\x8b\x08\0");
        let found = locate(&dir.path().join(name)).unwrap();
        let message = found.unexpected("a database").to_string();
        message.replace(dir.path().to_str().unwrap(), "D")
    };
    assert_eq!(
        message("a b.db.gz"),
        "D/a b.db.gz is a gzip-compressed file, not a database; decompress it first: gzip -dc < 'D/a b.db.gz' > 'D/a b.db'"
    );
    assert!(message("backup").ends_with("< D/backup > D/backup.unpacked"));
    assert!(message("backup.gz").ends_with("< D/backup.gz > D/backup.unpacked"));
    assert!(message("data.tar.gz").ends_with("mkdir D/data && tar -xf D/data.tar.gz -C D/data"));
}
