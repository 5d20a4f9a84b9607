//! Corruption, names, fingerprints, encryption and version 1.
use bytes::BufMut as _;
use varve_proto::prost::Message as _;

use super::*;
use crate::format::name::Name;
use crate::format::position::{UNKNOWN, fingerprint};

#[test]
fn every_bit_flip_and_truncation_is_detected() {
    let site = Site::new();
    let member = site.fresh("ab");
    for kind in ["base", "state", "log"] {
        let path = site.files(&member, kind).pop().unwrap();
        let intact = site.fs().read(Path::new(&path)).unwrap();
        for at in 0..intact.len() {
            site.put(&path, &intact[..at]);
            site.assert_fails(Target::Latest, "is corrupt");
            for bit in 0..8 {
                let mut bytes = intact.clone();
                bytes[at] ^= 1 << bit;
                site.put(&path, &bytes);
                site.assert_fails(Target::Latest, "is corrupt");
            }
        }
        site.put(&path, &intact);
    }
}

#[test]
fn foreign_names_are_ignored() {
    let site = Site::new();
    let path = site.files(&site.fresh("a"), "log").remove(0);
    let name = path.rsplit('/').next().unwrap();
    assert_eq!(Name::parse(name).unwrap().to_string(), name);
    for foreign in [
        "log-1-2-3-4.log",
        "",
        &format!("tmp.{name}"),
        &format!("{name}.bak"),
        &name.replace(".log", ".db"),
    ] {
        assert_eq!(Name::parse(foreign), None, "{foreign}");
    }
}

#[test]
fn only_foreign_files_may_be_inaccessible() {
    let site = Site::new();
    let object = site.files(&site.fresh("a"), "log").remove(0);
    let (timeline, object) = object[1..].split_once('/').unwrap();
    for (name, is_foreign) in [("notes", true), (timeline, false), (object, false)] {
        let root = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(name, root.path().join(name)).unwrap();
        let store = Directory::new(varve_vfs::RealFs::shared(), root.path());
        assert_eq!(store.directories().is_ok(), is_foreign, "{name}");
        assert_eq!(store.list("", "").is_ok(), is_foreign, "{name}");
    }
}

#[test]
fn only_requests_identify_a_log() {
    let (request, election) = (entry(1, "a"), entry(2, ""));
    assert_eq!(
        fingerprint(UNKNOWN, std::slice::from_ref(&election)),
        UNKNOWN
    );
    let whole = fingerprint(UNKNOWN, &[request.clone(), election.clone()]);
    assert_eq!(
        whole,
        fingerprint(fingerprint(7, &[request]), std::slice::from_ref(&election))
    );
    assert_ne!(whole, fingerprint(UNKNOWN, &[entry(1, "b"), election]));
}

#[test]
fn encryption_hides_all_data_and_supports_rotation() {
    let (old, new) = (Keys::generate(), Keys::generate());
    let mut site = Site::new();
    site.keys = Keys::parse(&old).ok();
    let member = site.fresh("");
    member.apply("secret");
    member.write("12");
    for path in site.files(&member, "") {
        assert!(
            !String::from_utf8_lossy(&site.fs().read(Path::new(&path)).unwrap()).contains("secret"),
            "{path}"
        );
    }
    site.keys = None;
    site.assert_fails(Target::Latest, "pass its key with --archive-key-file");
    site.keys = Keys::parse(&new).ok();
    site.assert_fails(Target::Latest, "wrong key");
    site.keys = Keys::parse(&format!("{new}{old}")).ok();
    let rotated = site.start(member.copy(), "34");
    assert_eq!(site.restore(Target::Index(3), None).unwrap(), "secret12");
    site.keys = Keys::parse(&new).ok();
    assert_eq!(site.latest(), "secret1234");
    site.corrupt(&site.files(&rotated, "log")[1]);
    site.assert_fails(Target::Latest, "is corrupt");
    assert_eq!(
        Keys::parse("# note\npassword").unwrap_err().to_string(),
        "line 2 is not an age secret key (AGE-SECRET-KEY-1...)"
    );
}

#[test]
fn a_version_1_timeline_continues_without_a_gap() {
    let site = Site::new();
    let timeline = format!("{:016x}-{:016x}", 1000, 1);
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, b"a");
    site.put(
        &format!(
            "/{timeline}/base-{:016x}-{1:016x}-{1:016x}-{2:016x}.db",
            0, 1, 1000
        ),
        &[b"a", digest.as_ref()].concat(),
    );
    let (mut body, mut log) = (
        2000u64.to_le_bytes().to_vec(),
        b"VARVELOG\x01\0\0\0".to_vec(),
    );
    body.put_u32_le(entry(2, "b").encoded_len().try_into().unwrap());
    body.extend(entry(2, "b").encode_to_vec());
    log.put_u32_le(body.len().try_into().unwrap());
    log.put_u32_le(crc32c::crc32c(&body));
    site.put(
        &format!(
            "/{timeline}/log-{0:016x}-{0:016x}-{0:016x}-{1:016x}.log",
            2, 2000
        ),
        &[log, body].concat(),
    );
    assert_eq!(site.latest(), "ab");

    let dir = DataDir {
        disk: SimFs::new(),
        entries: ["a", "b", "c"].map(str::to_owned).into(),
    };
    durable::write_file(&dir.disk, Path::new("/archive"), timeline.as_bytes(), 0o600).unwrap();
    site.start(dir, "d");
    assert_eq!(site.archive().histories().len(), 1);
    assert_eq!(site.restore(Target::Index(3), None).unwrap(), "abc");
    assert_eq!(site.restore(Target::Time(1500), None).unwrap(), "a");
}
