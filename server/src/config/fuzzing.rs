//! The fuzz targets `cgroup`, `config_file` and `limit_flags`.
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Component, Path};

use varve_settings::file::settings;
use varve_settings::flags::Flags;
use varve_settings::protections::requests;

use super::cgroup;
use super::limits::{self, LimitConfig};

/// Splits `data` at NUL bytes into `/proc/self/cgroup`, `/proc/self/mountinfo` and the content of every other file.
/// Returns the memory limit, and panics if it came from anything but a limit file below a mount point.
pub fn cgroup_limit(data: &[u8]) -> Option<u64> {
    let text = String::from_utf8_lossy(data);
    let mut parts = text.split('\0');
    let [groups, mounts, content] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let files = RefCell::new(Vec::new());
    let limit = cgroup::find(&|path| {
        let text = if path == Path::new("/proc/self/cgroup") {
            groups
        } else if path == Path::new("/proc/self/mountinfo") {
            mounts
        } else {
            files.borrow_mut().push(path.to_owned());
            content
        };
        Some(text.to_owned())
    });
    let files = files.into_inner();
    for file in &files {
        let names = ["memory.max", "memory.high", "memory.limit_in_bytes"];
        let escapes = file.components().any(|part| part == Component::ParentDir);
        assert!(names.iter().any(|name| file.ends_with(name)));
        assert!(!escapes || mounts.contains(".."), "{}", file.display());
    }
    let expected = content.trim().parse().ok().filter(|_| !files.is_empty());
    assert_eq!(limit, expected);
    limit
}

/// Reads `data` as a configuration file. Returns whether it is valid, and panics if a setting has no key or no flag.
pub fn config_file(data: &[u8]) -> bool {
    drop(limits::LimitLists::parse(&String::from_utf8_lossy(data)));
    drop(requests::of_keys(&settings::all_keys(
        &String::from_utf8_lossy(data),
    )));
    let Ok(read) = settings::read(&String::from_utf8_lossy(data)) else {
        return false;
    };
    for setting in read.known {
        assert!(!setting.key.is_empty() && !setting.flag.is_empty());
    }
    true
}

/// Parses `data` as NUL-separated flags for limits and auditing. Returns whether they are valid, and panics if a valid
/// limit is zero, is listed twice or changes in a round trip.
pub fn limit_flags(data: &[u8]) -> bool {
    let Some(limits) = parse(String::from_utf8_lossy(data).split('\0')) else {
        return false;
    };
    assert!(limits.audit_log_max_bytes > 0 && limits.audit_log_max_files > 0);
    assert!(limits.nospace_auto_compact.is_none_or(|age| !age.is_zero()));
    let rates = list_flag("user-rate-limit", &limits.user_rate_limits);
    let quotas = list_flag("prefix-quota", &limits.prefix_quotas);
    let again = parse([rates.as_str(), quotas.as_str()].into_iter());
    assert_eq!(
        again.map(|again| (again.user_rate_limits, again.prefix_quotas)),
        Some((limits.user_rate_limits, limits.prefix_quotas))
    );
    true
}

fn parse<'a>(args: impl Iterator<Item = &'a str>) -> Option<LimitConfig> {
    let mut flags = Flags::read(&args.map(str::to_owned).collect::<Vec<_>>()).ok()?;
    // The result must not depend on the files of the host.
    flags.audit_log = flags.audit_log.map(|_| "audit.log".to_owned());
    flags.limits_file = None;
    limits::read(&flags).ok()
}

/// Checks the items of a list, and formats them as a flag.
fn list_flag<T: Copy + Display + Into<u64>>(flag: &str, items: &[(String, T)]) -> String {
    let mut names = BTreeSet::new();
    let items = items.iter().map(|(name, limit)| {
        assert!(!name.is_empty() && names.insert(name) && (*limit).into() > 0);
        format!("{name}={limit}")
    });
    format!("--{flag}={}", items.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use varve_testkit::mutations;

    use super::*;

    #[test]
    fn mutated_cgroup_files_give_only_limits_that_were_read() {
        for valid in [
            "0::/pods/a.b\n\x0030 23 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw\n\x00700\n",
            "4:memory:/a b/./c\n\x0032 23 0:28 /a\\040b /mem rw - cgroup cgroup rw,memory\n\x00700\n",
        ] {
            assert_eq!(cgroup_limit(valid.as_bytes()), Some(700));
            let limits = mutations(valid.as_bytes(), 3000).filter_map(|data| cgroup_limit(&data));
            assert!((100..3000).contains(&limits.count()));
        }
    }

    #[test]
    fn mutated_configuration_files_are_rejected_or_name_flags() {
        let valid = b"name: a\nsnapshot-count: 5\nclient-transport-security:\n  auto-tls: true\n";
        assert!(config_file(valid));
        let accepted = mutations(valid, 1000).filter(|data| config_file(data));
        assert!((2..1000).contains(&accepted.count()));
    }

    #[test]
    fn mutated_limit_flags_are_rejected_or_survive_a_round_trip() {
        for valid in [
            "--user-rate-limit=ci=10, *=500\0--user-rate-limit=c1=4294967295",
            "--prefix-quota=/a=b/=100MiB,/c/=16777215TiB",
            "--audit-log=a\0--audit-log-max-bytes=2MB\0--audit-log-max-files=1",
            "--nospace-auto-compact=1.5d12h30m",
        ] {
            assert!(limit_flags(valid.as_bytes()), "{valid}");
            let accepted = mutations(valid.as_bytes(), 1000).filter(|data| limit_flags(data));
            assert!((2..1000).contains(&accepted.count()), "{valid}");
        }
    }
}
