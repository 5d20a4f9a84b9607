//! A member's volumes. Each is a separate mount, so it can be filled, made read-only or hidden.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::files;
use crate::plan::{File, Layout, Part};
use crate::programs::run;

const SIZE: &str = "size=2g";

#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) root: PathBuf,
    pub(crate) data: PathBuf,
    pub(crate) wal: PathBuf,
    pub(crate) snap: PathBuf,
    /// The outermost mount point comes first.
    mounts: Vec<PathBuf>,
    hidden: Option<PathBuf>,
    is_full: bool,
    is_read_only: bool,
}

impl Disk {
    /// Stores the files in `layers`, or else on tmpfs. Only tmpfs can be filled.
    pub(crate) fn create(
        root: PathBuf,
        layout: Layout,
        for_etcd: bool,
        layers: Option<&Path>,
    ) -> Result<Self> {
        let data = root.join("data");
        let (mut wal, snap) = (data.join("member/wal"), data.join("member/snap"));
        let mut mounts = vec![root.clone()];
        match layout {
            Layout::Plain => {}
            Layout::DataMount => mounts.push(data.clone()),
            Layout::DatabaseMount => mounts.push(snap.clone()),
            Layout::WalMount | Layout::SplitMounts => {
                mounts.push(root.join("wal"));
                mounts.extend((layout == Layout::SplitMounts).then(|| data.clone()));
                // etcd creates its WAL directory by renaming another, which cannot replace a mount point.
                wal = root.join(if for_etcd { "wal/wal" } else { "wal" });
            }
        }
        for (index, path) in mounts.iter().enumerate() {
            // Some file systems cannot hold an overlay. tmpfs is only slower.
            if layers
                .is_none_or(|layers| mount_overlay(path, &layers.join(index.to_string())).is_err())
            {
                mount_tmpfs(path)?;
            }
        }
        Ok(Self {
            root,
            data,
            wal,
            snap,
            mounts,
            hidden: None,
            is_full: false,
            is_read_only: false,
        })
    }

    pub(crate) fn has_separate_wal(&self) -> bool {
        !self.wal.starts_with(&self.data)
    }

    pub(crate) fn is_hidden(&self) -> bool {
        self.hidden.is_some()
    }

    pub(crate) fn is_partly_hidden(&self) -> bool {
        self.hidden
            .as_ref()
            .is_some_and(|path| !self.wal.starts_with(path) || !self.snap.starts_with(path))
    }

    pub(crate) fn has_fault(&self) -> bool {
        self.is_full || self.is_read_only || self.is_hidden()
    }

    /// Covers volumes with an empty directory, as if they were not mounted yet. Returns what is missing.
    pub(crate) fn hide(&mut self, all_volumes: bool) -> Result<Part> {
        let path = self.mounts[if all_volumes {
            0
        } else {
            self.mounts.len() - 1
        }]
        .clone();
        mount_tmpfs(&path)?;
        let part = match (self.wal.starts_with(&path), self.snap.starts_with(&path)) {
            (true, true) => Part::All,
            (true, false) => Part::Wal,
            (false, _) => Part::Database,
        };
        self.hidden = Some(path);
        Ok(part)
    }

    pub(crate) fn fill(&mut self) -> Result<()> {
        self.is_full = true;
        for path in &self.mounts {
            let shrink = || {
                let usage = rustix::fs::statvfs(path)?;
                let used = (usage.f_blocks - usage.f_bfree).max(1);
                remount(path, &format!("nr_blocks={used}"))
            };
            // The kernel rejects the size if the member has written more in the meantime.
            shrink().or_else(|_| shrink()).or_else(|_| shrink())?;
        }
        Ok(())
    }

    /// The member must be stopped.
    pub(crate) fn make_read_only(&mut self) -> Result<()> {
        self.is_read_only = true;
        self.mounts.iter().try_for_each(|path| remount(path, "ro"))
    }

    /// Ends all faults. The member must be stopped if a volume is hidden.
    pub(crate) fn clear_faults(&mut self) -> Result<()> {
        if let Some(path) = self.hidden.take() {
            run(Command::new("umount").arg(path))?;
        }
        for (is_set, options) in [(&mut self.is_full, SIZE), (&mut self.is_read_only, "rw")] {
            if std::mem::take(is_set) {
                self.mounts
                    .iter()
                    .try_for_each(|path| remount(path, options))?;
            }
        }
        Ok(())
    }

    pub(crate) fn dir(&self, part: Part) -> &Path {
        match part {
            Part::All => &self.root,
            Part::Wal => &self.wal,
            Part::Database => &self.snap,
        }
    }

    /// Copies the data directory, without the WAL, into a directory with the standard layout.
    pub(crate) fn export_data(&self, to: &Path, keep: impl Fn(&Path) -> bool) -> Result<()> {
        Ok(files::copy(&self.data, to, |path| {
            !path.starts_with(&self.wal) && keep(path)
        })?)
    }

    pub(crate) fn export_wal(&self, to: &Path) -> Result<()> {
        Ok(files::copy(&self.wal, &to.join("member/wal"), |_| true)?)
    }

    /// Replaces all files with those of a data directory that has the standard layout.
    pub(crate) fn import(&self, from: &Path) -> Result<()> {
        let wal = from.join("member/wal");
        files::delete(&self.root)?;
        files::copy(from, &self.data, |path| !path.starts_with(&wal))?;
        Ok(files::copy(&wal, &self.wal, |_| true)?)
    }

    /// The files of one kind, oldest first.
    pub(crate) fn files(&self, kind: File) -> Vec<PathBuf> {
        let mut paths = files::list(if kind == File::Wal {
            &self.wal
        } else {
            &self.snap
        });
        paths.retain(|path| kind_of(path) == Some(kind));
        // The WAL directory can contain quarantined segments.
        paths.retain(|path| kind != File::Wal || path.parent() == Some(&self.wal));
        paths
    }
}

pub(crate) fn kind_of(path: &Path) -> Option<File> {
    match path.file_name()?.to_str()?.rsplit('.').next()? {
        "wal" => Some(File::Wal),
        "snap" => Some(File::Snapshot),
        "db" | "log" | "run" | "manifest" => Some(File::Database),
        "sums" | "index" | "hint" | "freelist" => Some(File::Auxiliary),
        _ => None,
    }
}

/// A volatile overlay ignores fsync as tmpfs does, but does not spend CPU time on zeroing preallocated WAL segments.
fn mount_overlay(path: &Path, layers: &Path) -> Result<()> {
    fs::create_dir_all(path)?;
    let mut options = vec!["volatile".to_owned()];
    for layer in ["lowerdir", "upperdir", "workdir"] {
        fs::create_dir_all(layers.join(layer))?;
        options.push(format!("{layer}={}", layers.join(layer).display()));
    }
    run(Command::new("mount")
        .args(["-t", "overlay", "-o", &options.join(","), "overlay"])
        .arg(path))
    .map(drop)
}

pub(crate) fn mount_tmpfs(path: &Path) -> Result<()> {
    fs::create_dir_all(path)?;
    let options = format!("{SIZE},mode=700");
    run(Command::new("mount")
        .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
        .arg(path))
    .map(drop)
}

/// Mounts a tmpfs that is larger than a member's. A member takes two file systems with equal free space for one pool,
/// in which its quota would leave no room for an archive.
pub(crate) fn mount_scratch(path: &Path) -> Result<()> {
    mount_tmpfs(path)?;
    remount(path, "size=4g")
}

fn remount(path: &Path, options: &str) -> Result<()> {
    let options = format!("remount,{options}");
    run(Command::new("mount")
        .args(["--options-mode=ignore", "-o", &options])
        .arg(path))
    .map(drop)
}
