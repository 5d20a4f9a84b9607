//! Measures the resources that a member uses, and decides whether their use is level.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context, Result};

use crate::files;

/// Each resource, with its unit and the growth that does not count as a leak.
const RESOURCES: [(&str, &str, u64); 3] = [
    ("RSS", " KiB", 4096),
    ("open descriptors", "", 3),
    ("disk use", " KiB", 2048),
];
/// With fewer samples, a quarter of the run says nothing.
pub(crate) const MIN_SAMPLES: usize = 8;
pub(crate) const HEADING: &str = "RSS MiB   fds  disk MiB";

/// One value for each of [`RESOURCES`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage([u64; 3]);

impl Usage {
    /// Disk use is the space allocated below `root`, including quarantined files.
    pub(crate) fn measure(pid: u32, root: &Path) -> Result<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let mut words = status
            .split_whitespace()
            .skip_while(|word| *word != "VmRSS:");
        let memory = words.nth(1).context("the process has exited")?.parse()?;
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64;
        let paths = files::list(root);
        let sizes = paths.iter().filter_map(|path| path.metadata().ok());
        let blocks: u64 = sizes.map(|metadata| metadata.blocks()).sum();
        Ok(Self([memory, descriptors, blocks / 2]))
    }
}

fn sorted(samples: &[Usage], resource: usize) -> Vec<u64> {
    let mut values: Vec<_> = samples.iter().map(|usage| usage.0[resource]).collect();
    values.sort_unstable();
    values
}

fn median(samples: &[Usage], resource: usize) -> u64 {
    sorted(samples, resource)[samples.len() / 2]
}

/// The medians of at least one sample, aligned with [`HEADING`].
pub(crate) fn row(samples: &[Usage]) -> String {
    let mib = |resource| {
        let tenths = median(samples, resource) * 10 / 1024;
        format!("{}.{}", tenths / 10, tenths % 10)
    };
    format!("{:>7} {:5} {:>9}", mib(0), median(samples, 1), mib(2))
}

/// Describes each resource whose median in the last quarter is clearly above its peak in the second quarter. The first
/// quarter is the warm-up. There must be at least [`MIN_SAMPLES`].
pub(crate) fn leaks(samples: &[Usage]) -> Vec<String> {
    let count = samples.len();
    let (early, late) = (&samples[count / 4..count / 2], &samples[count * 3 / 4..]);
    let leak = |(resource, (name, unit, slack))| {
        let (peak, end) = (sorted(early, resource).pop()?, median(late, resource));
        (end > peak + slack)
            .then(|| format!("{name} grew from a peak of {peak}{unit} to a median of {end}{unit}"))
    };
    RESOURCES.into_iter().enumerate().filter_map(leak).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A warm-up, a sawtooth and one late spike, plus `growth` per sample.
    fn series(growth: [u64; 3]) -> Vec<Usage> {
        let sample = |at: u64| {
            let level = at.min(20) + at % 7 + if at == 99 { 1000 } else { 0 };
            let base = [level * 1024, level, level * 65_536];
            Usage([0, 1, 2].map(|resource| base[resource] + at * growth[resource]))
        };
        (0..100).map(sample).collect()
    }

    #[test]
    fn only_steady_growth_is_a_leak() {
        assert_eq!(leaks(&series([0; 3])), [""; 0]);
        for (growth, name) in [
            ([256, 0, 0], "RSS"),
            ([0, 1, 0], "open descriptors"),
            ([0, 0, 8192], "disk use"),
        ] {
            let found = leaks(&series(growth));
            assert!(found.len() == 1 && found[0].starts_with(name), "{found:?}");
        }
    }

    #[test]
    fn quarantined_files_count_as_disk_use() {
        let dir = tempfile::tempdir().unwrap();
        let set = dir.path().join("member/corrupt/1");
        fs::create_dir_all(&set).unwrap();
        let bytes: Vec<_> = (0..1 << 16).map(|_| fastrand::u8(..)).collect();
        fs::write(set.join("db"), bytes).unwrap();
        let Usage([memory, descriptors, disk]) =
            Usage::measure(std::process::id(), dir.path()).unwrap();
        assert!(memory > 0 && descriptors > 0 && disk >= 64);
    }
}
