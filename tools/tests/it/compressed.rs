//! Snapshots that are stored as gzip, zstd or zip.
use std::io::Write as _;
use std::path::Path;

use flate2::write::{DeflateEncoder, GzEncoder};
use flate2::{Compression, Crc};

use crate::against_etcd::Etcd;
use crate::tool::{command, run_in};
use crate::undo::Operator;

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
    encoder.include_checksum(true).unwrap();
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Little-endian numbers, each with its length.
fn fields(numbers: &[(usize, usize)]) -> Vec<u8> {
    let bytes = |&(number, len): &(usize, usize)| (number as u128).to_le_bytes()[..len].to_vec();
    numbers.iter().flat_map(bytes).collect()
}

/// As k3s writes it: the sizes follow the data, and are not in the local header.
fn zip(names: &[&str], bytes: &[u8], is_zip64: bool) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    let (data, mut crc) = (encoder.finish().unwrap(), Crc::new());
    crc.update(bytes);
    let narrow = |number| (if is_zip64 { 0xffff_ffff } else { number }, 4);
    let sizes = fields(&[
        (crc.sum() as usize, 4),
        narrow(data.len()),
        narrow(bytes.len()),
    ]);
    let format = fields(&[(45, 2), (8, 2), (8, 2), (0, 4)]);
    let (mut file, mut directory) = (Vec::new(), Vec::new());
    for name in names {
        let (offset, name) = (file.len(), name.as_bytes());
        let lengths = fields(&[(0, 12), (name.len(), 2), (0, 2)]);
        file.extend(
            [
                b"PK\x03\x04",
                &format[..],
                &lengths,
                name,
                &data,
                b"PK\x07\x08",
                &sizes,
            ]
            .concat(),
        );
        let mut extra = fields(&[(0x5455, 2), (1, 2), (0, 1)]);
        if is_zip64 {
            extra.extend(fields(&[
                (1, 2),
                (24, 2),
                (bytes.len(), 8),
                (data.len(), 8),
                (offset, 8),
            ]));
        }
        let rest = fields(&[(name.len(), 2), (extra.len(), 2), (0, 10), narrow(offset)]);
        directory.extend(
            [
                b"PK\x01\x02\x2d\0",
                &format[..],
                &sizes,
                &rest,
                name,
                &extra,
            ]
            .concat(),
        );
    }
    let (count, offset, len) = (names.len(), file.len(), directory.len());
    file.extend(directory);
    if is_zip64 {
        file.extend(b"PK\x06\x06");
        file.extend(fields(&[
            (44, 8),
            (0, 12),
            (count, 8),
            (count, 8),
            (len, 8),
            (offset, 8),
        ]));
        file.extend(b"PK\x06\x07");
        file.extend(fields(&[(0, 4), (offset + len, 8), (1, 4)]));
    }
    file.extend(b"PK\x05\x06");
    file.extend(fields(&[
        (0, 4),
        (count, 2),
        (count, 2),
        (len, 4),
        narrow(offset),
        (0, 2),
    ]));
    file
}

fn snapshot(operator: &Operator, dir: &Path) -> Vec<u8> {
    let path = dir.join("backup");
    operator.ok(&format!(
        "ctl put k v; ctl snapshot save '{}'",
        path.display()
    ));
    std::fs::read(path).unwrap()
}

#[test]
fn every_tool_reads_a_compressed_snapshot_like_the_plain_one() {
    let (server, scratch) = (Etcd::varve(), tempfile::tempdir().unwrap());
    let (operator, dir) = (Operator::new(server.endpoint()), scratch.path());
    let plain = snapshot(&operator, dir);
    let (path, data) = (dir.join("backup"), server.data_dir());
    let (path, data) = (path.display(), data.display());
    let outputs = || {
        let lines = [
            "etcd-dump-db check backup".to_owned(),
            "etcd-dump-db get backup k".to_owned(),
            "etcd-dump-db scan-keys backup 0".to_owned(),
            "etcd-dump-snap --verify backup".to_owned(),
            "varveutl snapshot status backup".to_owned(),
            "varveutl hashkv backup".to_owned(),
            "varveutl snapshot restore backup --data-dir restored --bump-revision=0".to_owned(),
            "etcd-dump-db diff --keys-only backup restored".to_owned(),
            format!("varveutl restore --snapshot backup {data} --data-dir rolled"),
        ];
        let outputs = lines.map(|line| {
            let words: Vec<_> = line.split(' ').collect();
            let run = run_in(dir, words[0], &words[1..]);
            assert_eq!(run.code, Some(0), "{line}: {run:?}");
            run.out
        });
        for restored in ["restored", "rolled"] {
            std::fs::remove_dir_all(dir.join(restored)).unwrap();
        }
        operator.ok(&format!("ctl del k; ctl undo k --from '{path}' --apply"));
        assert_eq!(operator.listing("k"), "k=v");
        outputs
    };
    let expected = outputs();
    let (first, second) = plain.split_at(5000);
    for compressed in [
        [gzip(first), gzip(second)].concat(),
        [zstd(first), zstd(second)].concat(),
        zip(&["on-demand"], &plain, false),
        zip(&["snapshots/", "snapshots/on-demand"], &plain, true),
    ] {
        std::fs::write(dir.join("backup"), compressed).unwrap();
        assert_eq!(outputs(), expected);
    }
}

#[test]
fn a_bad_archive_gets_an_error_and_leaves_nothing_behind() {
    let (server, scratch) = (Etcd::varve(), tempfile::tempdir().unwrap());
    let (dir, temp) = (scratch.path(), tempfile::tempdir().unwrap());
    let plain = snapshot(&Operator::new(server.endpoint()), dir);
    let fails = |content: &[u8], temp_dir: &Path, message: &str| {
        std::fs::write(dir.join("backup"), content).unwrap();
        let mut restore = command("varveutl");
        restore.args(["snapshot", "restore", "backup", "--data-dir=restored"]);
        let output = restore
            .current_dir(dir)
            .env("TMPDIR", temp_dir)
            .output()
            .unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(1) && error.contains(message),
            "{message}: {error}"
        );
        assert!(!dir.join("restored").exists());
        assert_eq!(temp.path().read_dir().unwrap().count(), 0);
    };
    for mut content in [gzip(&plain), zstd(&plain), zip(&["a"], &plain, false)] {
        let len = content.len();
        for cut in [len / 2, len - 1] {
            fails(
                &content[..cut],
                temp.path(),
                "backup: the file is truncated",
            );
        }
        fails(&content, &dir.join("missing"), "set TMPDIR");
        content[len / 2] ^= 0x10;
        fails(&content, temp.path(), "failed to decompress backup");
    }
    fails(&zip(&["a", "b"], &plain, false), temp.path(), "has 2 files");
    let archive = zip(&["a"], &plain, false);
    let entry = archive.windows(4).rposition(|it| it == b"PK\x01\x02");
    // The fields of the directory entry: flags, method, checksum, size and the local header's offset.
    for (field, value, message) in [
        (8, &[1][..], "is encrypted"),
        (10, &[12], "uses compression method 12"),
        (16, &[0; 4], "checksum"),
        (24, &[1, 0, 0, 0], "size: expected 1,"),
        (42, &[1], "the zip archive is corrupt"),
    ] {
        let mut content = archive.clone();
        content[entry.unwrap() + field..][..value.len()].copy_from_slice(value);
        fails(&content, temp.path(), message);
    }
    fails(&gzip(b"text"), temp.path(), "decompress it first");
}
