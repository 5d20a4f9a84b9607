//! A memory limit that includes the page cache: a cgroup below this process's own.
//!
//! No process leaves the subtree in which the benchmark started, so all of that cgroup's limits still apply.
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, ensure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    V1,
    V2,
}

/// Finds a process's memory cgroup, from the text of its `cgroup` and `mountinfo` files in `/proc`.
pub(crate) fn locate(cgroups: &str, mounts: &str) -> Option<(Version, PathBuf)> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    // Where both are mounted, a controller that v1 has is not available to v2.
    [Version::V1, Version::V2].into_iter().find_map(|version| {
        let own = cgroups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_match = match version {
                Version::V1 => has_memory(controllers),
                Version::V2 => controllers.is_empty(),
            };
            is_match.then_some(Path::new(path))
        })?;
        mounts.lines().find_map(|line| {
            let (mount, source) = line.split_once(" - ")?;
            let is_match = match version {
                Version::V1 => {
                    source.starts_with("cgroup ") && has_memory(source.rsplit(' ').next()?)
                }
                Version::V2 => source.starts_with("cgroup2 "),
            };
            let mut fields = mount.split(' ').skip(3);
            let (root, point) = (fields.next()?, fields.next()?);
            // A cgroup outside this process's namespace has a path with `..`.
            let below = own.strip_prefix(root).ok()?;
            let is_inside = below.iter().all(|part| part != "..");
            (is_match && is_inside).then(|| (version, Path::new(point).join(below)))
        })
    })
}

/// A child cgroup, which is removed on drop.
struct Child(PathBuf);

impl Child {
    fn new(parent: &Path, role: &str) -> Result<Self> {
        let dir = parent.join(format!("varve-bench-{}-{role}", std::process::id()));
        fs::create_dir(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
        Ok(Self(dir))
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            println!("Warning: failed to remove {}: {error}", self.0.display());
        }
    }
}

/// The memory controller, enabled for the children of this process's v2 cgroup until drop.
///
/// The kernel allows that only while the cgroup itself has no processes, so this one moves into a child meanwhile.
struct Delegation {
    own: PathBuf,
    _leaf: Child,
}

impl Delegation {
    /// Returns `None` if the controller is already enabled.
    fn new(own: &Path) -> Result<Option<Self>> {
        let words = |file| -> Result<Vec<String>> {
            let text = read(&own.join(file))?;
            Ok(text.split_whitespace().map(str::to_owned).collect())
        };
        let has_memory = |file| words(file).map(|words| words.iter().any(|word| word == "memory"));
        if has_memory("cgroup.subtree_control")? {
            return Ok(None);
        }
        ensure!(
            has_memory("cgroup.controllers")? && words("cgroup.procs")?.len() == 1,
            "the benchmark needs its own cgroup with the memory controller; see benches/README.md"
        );
        let leaf = Child::new(own, "runner")?;
        join(&leaf.0)?;
        let delegation = Self {
            own: own.to_owned(),
            _leaf: leaf,
        };
        write(own, "cgroup.subtree_control", "+memory")?;
        Ok(Some(delegation))
    }
}

impl Drop for Delegation {
    fn drop(&mut self) {
        let disabled = write(&self.own, "cgroup.subtree_control", "-memory");
        if let Err(error) = disabled.and_then(|()| join(&self.own)) {
            println!("Warning: {error:#}");
        }
    }
}

/// The number of limits that this process has created.
static LIMITS: AtomicU32 = AtomicU32::new(0);

/// A cgroup with a memory limit and no swap. Drop it after its processes have exited, and after later limits.
pub(crate) struct Limit {
    version: Version,
    child: Child,
    _delegation: Option<Delegation>,
}

impl Limit {
    pub(crate) fn new(bytes: u64) -> Result<Self> {
        let proc = Path::new("/proc/self");
        let found = locate(
            &read(&proc.join("cgroup"))?,
            &read(&proc.join("mountinfo"))?,
        );
        let (version, own) = found.context("no memory cgroup is mounted")?;
        let delegation = match version {
            Version::V1 => None,
            Version::V2 => Delegation::new(&own)?,
        };
        let number = LIMITS.fetch_add(1, Ordering::Relaxed);
        let child = Child::new(&own, &format!("limit-{number}"))?;
        let (limit, swap) = match version {
            Version::V1 => ("memory.limit_in_bytes", "memory.swappiness"),
            Version::V2 => ("memory.max", "memory.swap.max"),
        };
        write(&child.0, limit, &bytes.to_string())?;
        if is_positive(Path::new("/proc/meminfo"), "SwapTotal:") {
            write(&child.0, swap, "0")?;
        }
        Ok(Self {
            version,
            child,
            _delegation: delegation,
        })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.child.0
    }

    pub(crate) fn has_killed(&self) -> bool {
        let events = match self.version {
            Version::V1 => "memory.oom_control",
            Version::V2 => "memory.events",
        };
        is_positive(&self.dir().join(events), "oom_kill ")
    }
}

/// Moves this process into the cgroup at `dir`.
pub(crate) fn join(dir: &Path) -> Result<()> {
    write(dir, "cgroup.procs", &std::process::id().to_string())
}

/// Whether the file has a line with `name` and a number above zero.
fn is_positive(path: &Path, name: &str) -> bool {
    let text = read(path).unwrap_or_default();
    text.lines()
        .filter_map(|line| line.strip_prefix(name))
        .any(|value| !value.trim().starts_with('0'))
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("failed to read {}", path.display()))
}

fn write(dir: &Path, file: &str, text: &str) -> Result<()> {
    let path = dir.join(file);
    fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))
}
