//! Finds the memory limit of this process's cgroup, with cgroup v1 or v2.
use std::path::{Component, Path};

/// Returns the lowest memory limit of the cgroup and its visible ancestors. Without one, cgroup v1 reports a huge number.
pub(crate) fn memory_limit() -> Option<u64> {
    find(&|path| {
        let bytes = std::fs::read(path).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    })
}

pub(super) fn find(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let limits = mounts
        .lines()
        .filter_map(|line| limit_in(line, &groups, read));
    limits.min()
}

/// Reads the limits under one line of `mountinfo`, if it describes a hierarchy that can have the memory controller.
fn limit_in(mount: &str, groups: &str, read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let (paths, file_system) = mount.split_once(" - ")?;
    let mut paths = paths.split(' ').skip(3).map(unescape);
    let (root, mount_point) = (paths.next()?, paths.next()?);
    let mut file_system = file_system.split(' ');
    let (kind, options) = (file_system.next()?, file_system.nth(1)?);
    let has = |list: &str, name: &str| list.split(',').any(|item| item == name);
    // In /proc/self/cgroup, the v2 hierarchy has an empty list of controllers.
    let (controller, files): (&str, &[&str]) = match kind {
        "cgroup2" => ("", &["memory.max", "memory.high"]),
        "cgroup" if has(options, "memory") => ("memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        has(controllers, controller).then_some(path)
    })?;
    // A container may mount only its own subtree.
    let relative = Path::new(group).strip_prefix(&root).ok()?;
    if relative.components().any(|c| c == Component::ParentDir) {
        return None;
    }
    let mount_point = Path::new(&mount_point);
    relative
        .ancestors()
        .flat_map(|dir| {
            files
                .iter()
                .map(move |file| mount_point.join(dir).join(file))
        })
        .filter_map(|path| read(&path)?.trim().parse::<u64>().ok())
        .min()
}

/// Decodes the octal escapes of `mountinfo`.
fn unescape(path: &str) -> String {
    path.replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\012", "\n")
        .replace("\\134", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 23 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let proc = [
            ("/proc/self/cgroup", groups),
            ("/proc/self/mountinfo", mounts),
        ];
        find(&|path| {
            let mut all = proc.iter().chain(files);
            let (_, text) = all.find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        })
    }

    #[test]
    fn v2_uses_the_lowest_limit_of_all_ancestors() {
        let files = [
            ("/cg/pods/a/memory.max", "max\n"),
            ("/cg/pods/memory.max", "700\n"),
            ("/cg/pods/b/memory.max", "900\n"),
            ("/cg/pods/b/memory.high", "500\n"),
            ("/cg/other/memory.max", "max\n"),
        ];
        assert_eq!(limit("0::/pods/a\n", V2, &files), Some(700));
        assert_eq!(limit("0::/pods/b\n", V2, &files), Some(500));
        assert_eq!(limit("0::/other\n", V2, &files), None);
    }

    #[test]
    fn a_cgroup_namespace_has_its_limit_at_the_mount_point() {
        let files = [("/cg/memory.max", "300\n")];
        assert_eq!(limit("0::/\n", V2, &files), Some(300));
        assert_eq!(limit("0::/../outside\n", V2, &files), None);
    }

    #[test]
    fn v1_reads_the_memory_hierarchy_below_the_mounted_subtree() {
        let groups = "5:cpu:/elsewhere\n4:memory:/docker/a\\x2db/inner\n0::/\n";
        let mounts = format!(
            "{V2}31 23 0:27 / /cpu rw - cgroup cgroup rw,cpu\n\
             32 23 0:28 /docker/a\\134x2db /mem rw - cgroup cgroup rw,memory\n"
        );
        let files = [
            ("/mem/inner/memory.limit_in_bytes", "9223372036854771712\n"),
            ("/mem/memory.limit_in_bytes", "400\n"),
        ];
        assert_eq!(limit(groups, &mounts, &files), Some(400));
        assert_eq!(find(&|_| None), None);
    }
}
