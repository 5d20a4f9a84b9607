use std::io::Read as _;

use super::*;

const STATE: &[u8] = b"\nbinary\0state\n\xff";

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(9, 1);
    cluster.restore_member(Member {
        id: 1,
        peer_urls: vec!["http://a:1".to_owned()],
        ..Member::default()
    });
    cluster.restore_removed(2);
    cluster
}

#[test]
fn a_local_snapshot_needs_no_database_file() {
    let (header, state) = decode(&encode(&cluster(), STATE), Path::new("missing")).unwrap();
    assert!(header.members.iter().eq(cluster().members()));
    assert_eq!(header.removed, [2]);
    assert_eq!(state, STATE);
}

#[test]
fn an_exported_snapshot_needs_an_intact_database_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let mut export = export(&cluster(), STATE.to_vec());
    let error = decode(&export.data, &path).unwrap_err().to_string();
    assert!(error.contains("db: No such file"), "{error}");

    let mut database = Vec::new();
    export.reader.read_to_end(&mut database).unwrap();
    assert_eq!(export.len, database.len() as u64);
    std::fs::write(&path, &database).unwrap();
    assert_eq!(decode(&export.data, &path).unwrap().1, STATE);

    database[3] ^= 1;
    std::fs::write(&path, &database).unwrap();
    let error = decode(&export.data, &path).unwrap_err().to_string();
    assert!(error.ends_with("db: checksum mismatch"), "{error}");
}

/// Members of other releases compare this text.
#[test]
fn the_checksum_is_sha1_in_lowercase_hex() {
    assert_eq!(checksum(b"abc"), "a9993e364706816aba3e25717850c26c9cd0d89d");
}

#[test]
fn a_snapshot_of_another_state_machine_is_rejected() {
    for data in [&b""[..], b"text", b"{}\n"] {
        let error = decode(data, Path::new("missing")).unwrap_err().to_string();
        assert!(error.contains("snapshot header"), "{error}");
    }
}
