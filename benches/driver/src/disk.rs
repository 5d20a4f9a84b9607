//! ext4 on a modelled block device (`scripts/volume.c`).

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};

use crate::cluster::{WorkDir, retry};
use crate::programs::{Piped, Program};

/// The seconds per operation, per byte and of latency, each for a read, a write and a flush.
pub(crate) type Model = [[f64; 3]; 3];

const UNLIMITED: Model = [[0.0; 3]; 3];
/// 3,000 IOPS and 125 MB/s.
pub(crate) const CLOUD: Model = [
    [1.0 / 3000.0, 1.0 / 3000.0, 0.0],
    [8e-9, 8e-9, 0.0],
    [6e-4, 6e-4, 0.0],
];
/// An A1 SD card: 1,500 reads or 500 writes a second, at 40 or 10 MB/s.
pub(crate) const CARD: Model = [[1.0 / 1500.0, 2e-3, 2e-3], [25e-9, 100e-9, 0.0], [0.0; 3]];

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the standard library cannot create a namespace")]
fn enter_mount_namespace() -> Result<()> {
    // SAFETY: The call accesses no memory, and this flag leaves the file descriptors shared.
    let status = unsafe { libc::unshare(libc::CLONE_NEWNS) };
    anyhow::ensure!(
        status == 0,
        "failed to create a mount namespace; run this as root"
    );
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn enter_mount_namespace() -> Result<()> {
    anyhow::bail!("failed to create a mount namespace: this benchmark needs Linux")
}

/// Builds the device's program, and makes this thread's later mounts disappear with the driver.
pub(crate) fn prepare(dir: &WorkDir) -> Result<Program> {
    enter_mount_namespace()?;
    Program::new("mount").with("--make-rprivate /").output()?;
    let fuse = Program::new("pkg-config")
        .with("fuse3 --cflags --libs")
        .output();
    let (source, program) = (
        concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/volume.c"),
        dir.join("volume"),
    );
    let compile =
        Program::new("cc").args(["-O1", "-Wall", "-Werror", source, "-lm", "-o", &program]);
    compile
        .with(fuse.context("install libfuse3-dev")?)
        .output()?;
    Ok(Program::new(&program))
}

/// A mounted file system, without limits at first. Drop it after the processes that use it.
pub(crate) struct Disk {
    pub(crate) path: String,
    model: File,
    _device: Piped,
}

impl Disk {
    /// Mounts a disk of 8 GiB that is stored in memory, because the host's own writeback would stall the model.
    pub(crate) fn mount(device: &Program, path: String) -> Result<Self> {
        let image = format!("{path}.device/image");
        Self::mount_image(device, path, &image, 8 << 30)
    }

    /// Mounts a disk that is stored in a file. It is slower than its model whenever the host's disk is.
    pub(crate) fn mount_large(device: &Program, path: String, bytes: u64) -> Result<Self> {
        let image = format!("{path}.image");
        Self::mount_image(device, path, &image, bytes)
    }

    fn mount_image(device: &Program, path: String, image: &str, bytes: u64) -> Result<Self> {
        let home = format!("{path}.device");
        std::fs::create_dir(&home)?;
        Program::new("mount")
            .args(["-t", "tmpfs", "tmpfs", &home])
            .output()?;
        let [model, fuse] = ["model", "fuse"].map(|name| format!("{home}/{name}"));
        std::fs::create_dir(&path)?;
        std::fs::create_dir(&fuse)?;
        File::create(image)?.set_len(bytes)?;
        let format =
            Program::new("mkfs.ext4").with("-q -N 4096 -E lazy_itable_init=0,lazy_journal_init=0");
        format.args([image]).output()?;
        let file = File::create(&model)?;
        file.set_len(size_of::<Model>() as u64)?;
        let disk = Self {
            path,
            model: file,
            _device: device.args([image, &model, &fuse]).piped()?,
        };
        let (losetup, backing) = (Program::new("losetup"), format!("{fuse}/disk"));
        retry(|| Ok(std::fs::metadata(&backing)?))?;
        let block = losetup
            .with("-f --show --direct-io=on")
            .args([backing])
            .output()?;
        let mounted = Program::new("mount")
            .args(["-o", "noatime", block.trim(), &disk.path])
            .output();
        // This takes effect at the unmount.
        losetup.args(["-d", block.trim()]).output()?;
        mounted.map(|_| disk)
    }

    #[expect(clippy::host_endian_bytes, reason = "volume.c reads it as a C struct")]
    pub(crate) fn set_model(&self, model: Model) -> Result<()> {
        let bytes: Vec<u8> = model
            .as_flattened()
            .iter()
            .flat_map(|value| value.to_ne_bytes())
            .collect();
        Ok(self.model.write_all_at(&bytes, 0)?)
    }

    /// Drops the files from the page cache. No process may have them mapped.
    pub(crate) fn evict(&self) -> Result<()> {
        Program::new("sync").args(["-f", &self.path]).output()?;
        let find = Program::new("find").args([&self.path]);
        find.with("-type f -exec dd if={} iflag=nocache count=0 status=none ;")
            .output()
            .map(drop)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        drop(self.set_model(UNLIMITED));
        let umount = Program::new("umount");
        drop(umount.args([&self.path]).output());
        drop(
            umount
                .args(["-l".into(), format!("{}.device", self.path)])
                .output(),
        );
    }
}
