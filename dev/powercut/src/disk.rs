//! The guest's block devices: RAM disks, and device-mapper targets on top of them.
//!
//! The empty file system is never modified. Recording and replay each write to a snapshot of it. Every check gets a
//! snapshot of the replayed disk, so that recovery does not affect later points.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::write_log::{self, Block, Flush};

/// The size of each RAM disk, which `dev/powercut/run` sets.
const SECTORS: u64 = 2 << 20;
const EMPTY: &str = "/dev/ram0";
const LOG: &str = "/dev/ram1";
const RECORDED_CHANGES: &str = "/dev/ram2";
const REPLAYED_CHANGES: &str = "/dev/ram3";
const CHECKED_CHANGES: &str = "/dev/ram4";
const RECORDER: &str = "recorder";
const MOUNT_POINT: &str = "/mnt";

/// Runs a program, and fails with its output unless it succeeds.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("failed to start {program}"))?;
    ensure!(
        output.status.success(),
        "`{program} {}` failed: {}{}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// An empty file system.
pub(crate) struct Disk {
    pub file_system: &'static str,
}

impl Disk {
    pub(crate) fn format(file_system: &'static str) -> Result<Self> {
        // Lazy initialization would add writes to every mount.
        let options = match file_system {
            "ext4" => "-F -b 4096 -N 1024 -E nodiscard,lazy_itable_init=0,lazy_journal_init=0",
            _ => "-f -K",
        };
        let arguments: Vec<_> = options.split(' ').chain([EMPTY]).collect();
        run(&format!("/bin/mkfs.{file_system}"), &arguments)?;
        Ok(Self { file_system })
    }

    /// Returns the disk writes that `work` causes on the empty file system.
    pub(crate) fn record(&self, work: impl FnOnce(&Path) -> Result<()>) -> Result<Vec<Flush>> {
        let disk = Device::snapshot("recorded", EMPTY, RECORDED_CHANGES)?;
        let recorder = Device::create(RECORDER, &format!("log-writes {} {LOG}", disk.path))?;
        self.mount(&recorder, |dir| {
            work(dir)?;
            Self::mark(write_log::END)
        })??;
        // This waits until the log is complete.
        recorder.remove()?;
        disk.remove()?;
        write_log::read(File::open(LOG)?)
    }

    /// Appends a mark to the log that is being recorded. It causes no flush.
    pub(crate) fn mark(mark: impl ToString) -> Result<()> {
        let mark = mark.to_string();
        run("dmsetup", &["message", RECORDER, "0", "mark", &mark])
    }

    /// Calls `work` with a mounted device. The outer error is that of mounting or unmounting.
    pub(crate) fn mount<T>(&self, device: &Device, work: impl FnOnce(&Path) -> T) -> Result<T> {
        run(
            "mount",
            &["-t", self.file_system, &device.path, MOUNT_POINT],
        )?;
        let result = work(Path::new(MOUNT_POINT));
        run("umount", &[MOUNT_POINT])?;
        Ok(result)
    }
}

/// A device-mapper device.
pub(crate) struct Device {
    name: &'static str,
    path: String,
}

impl Device {
    /// A copy of the empty file system, to replay a log on.
    pub(crate) fn for_replay() -> Result<Self> {
        Self::snapshot("replayed", EMPTY, REPLAYED_CHANGES)
    }

    /// A copy of this device, which must not be written until the copy is removed.
    pub(crate) fn copy(&self) -> Result<Self> {
        Self::snapshot("checked", &self.path, CHECKED_CHANGES)
    }

    fn snapshot(name: &'static str, origin: &str, changes: &str) -> Result<Self> {
        Self::create(name, &format!("snapshot {origin} {changes} N 8"))
    }

    fn create(name: &'static str, target: &str) -> Result<Self> {
        let table = format!("0 {SECTORS} {target}");
        run("dmsetup", &["create", name, "--table", &table])?;
        let path = format!("/dev/mapper/{name}");
        Ok(Self { name, path })
    }

    pub(crate) fn write<'a>(&self, blocks: impl IntoIterator<Item = &'a Block>) -> Result<()> {
        let file = File::options().write(true).open(&self.path)?;
        for block in blocks {
            file.write_all_at(&block.data, block.offset)?;
        }
        Ok(file.sync_data()?)
    }

    pub(crate) fn remove(self) -> Result<()> {
        run("dmsetup", &["remove", self.name])
    }
}
