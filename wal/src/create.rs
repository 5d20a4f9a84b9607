//! A new log.
//!
//! # Failure model
//! The first segment is written and synced under a temporary name, then renamed: a crash leaves either no WAL
//! or a complete one. etcd replaces the entire directory instead, which deletes any other files in it.
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use varve_proto::walpb::Snapshot;
use varve_vfs::{DynFs, OpenOptions, durable, parent_dir};

use crate::appender::Appender;
use crate::dir::{self, Segment};
use crate::encode::Encoder;
use crate::error::{Error, Result};
use crate::name::SegmentName;
use crate::options::WalOptions;

const DIR_MODE: u32 = 0o700;

/// The first segment until it is durable. etcd ignores `*.tmp` files in the WAL directory.
const TEMPORARY: &str = "create.tmp";

pub(crate) fn create(
    fs: &DynFs,
    dir: &Path,
    metadata: &[u8],
    options: WalOptions,
) -> Result<Appender> {
    check_absent(fs, dir)?;
    durable::create_dir_all(fs.as_ref(), dir, DIR_MODE).map_err(Error::io("create", dir))?;
    // An interrupted attempt may have created the directory without syncing its parent.
    let parent = parent_dir(dir);
    fs.sync_dir(&parent).map_err(Error::io("sync", &parent))?;

    let mut encoder = Encoder::default();
    encoder.crc_record();
    encoder.metadata(metadata);
    encoder.snapshot(&Snapshot::default());
    let segment = first_segment(fs, dir, &encoder, options)?;
    Appender::fresh(
        Arc::clone(fs),
        dir.to_path_buf(),
        options,
        segment,
        encoder,
        Bytes::copy_from_slice(metadata),
    )
}

fn check_absent(fs: &DynFs, dir: &Path) -> Result<()> {
    if dir::holds_log(fs.as_ref(), dir)? {
        return Err(Error::AlreadyExists {
            dir: dir.to_path_buf(),
        });
    }
    Ok(())
}

fn first_segment(
    fs: &DynFs,
    dir: &Path,
    encoder: &Encoder,
    options: WalOptions,
) -> Result<Segment> {
    let temporary = dir.join(TEMPORARY);
    let file = fs
        .open(&temporary, OpenOptions::create())
        .map_err(Error::io("create", &temporary))?;
    dir::lock(file.as_ref(), &temporary)?;
    // Another process may have created the WAL before this one acquired the lock.
    check_absent(fs, dir)?;
    file.set_len(0)
        .and_then(|()| file.allocate(options.segment_size_bytes))
        .map_err(Error::io("preallocate", &temporary))?;
    file.write_all_at(encoder.bytes(), 0)
        .map_err(Error::io_at("write", &temporary, 0))?;
    if !options.unsafe_no_fsync {
        file.sync_data().map_err(Error::io("sync", &temporary))?;
    }
    let path = SegmentName::FIRST.path_in(dir);
    fs.rename(&temporary, &path)
        .map_err(Error::io("rename", &temporary))?;
    fs.sync_dir(dir).map_err(Error::io("sync", dir))?;
    Ok(Segment {
        name: SegmentName::FIRST,
        path: path.into(),
        file: file.into(),
    })
}
