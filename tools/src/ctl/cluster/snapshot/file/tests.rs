use super::*;

/// Writes `bytes` and their hash in pieces of `piece` bytes, the hash changed by `change`.
fn save(dir: &Path, piece: usize, change: u8) -> Result<(), Failure> {
    let bytes = vec![7; 1000];
    let mut hash = Sha256::digest(&bytes).to_vec();
    hash[3] ^= change;
    let mut file = SnapshotFile::create(&dir.join("snap"))?;
    for piece in [bytes, hash].concat().chunks(piece) {
        file.write(piece)?;
    }
    file.finish()
}

#[test]
fn only_a_whole_snapshot_gets_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let names = || fs::read_dir(dir.path()).unwrap().count();
    for piece in [1, 33, 1032] {
        assert!(save(dir.path(), piece, 1).is_err());
        assert_eq!(names(), 0);
        save(dir.path(), piece, 0).unwrap();
        assert_eq!(fs::read(dir.path().join("snap")).unwrap().len(), 1032);
        assert_eq!(names(), 1);
        fs::remove_file(dir.path().join("snap")).unwrap();
    }
}

#[test]
fn concurrent_saves_do_not_share_a_partial_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snap");
    let mut first = SnapshotFile::create(&path).unwrap();
    first.write(b"first").unwrap();
    save(dir.path(), 100, 0).unwrap();
    assert!(save(dir.path(), 100, 1).is_err());
    let hash = Sha256::digest(b"first");
    first.write(&hash).unwrap();
    first.finish().unwrap();
    assert_eq!(fs::read(path).unwrap(), [b"first", &hash[..]].concat());
}

#[test]
fn databases_and_special_files_are_not_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let (db, socket) = (dir.path().join("member/snap/db"), dir.path().join("socket"));
    fs::create_dir_all(db.parent().unwrap()).unwrap();
    fs::write(&db, "data").unwrap();
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    for (path, cause) in [(db, "a member's database"), (socket, "not a regular file")] {
        assert!(
            SnapshotFile::create(&path)
                .unwrap_err()
                .message
                .unwrap()
                .contains(cause)
        );
    }
}
