//! When certificate and CA files expire.
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use varve_syntax::shell;

use super::{Examined, Finding};
use crate::units::time;

/// Enough time to renew a certificate without haste.
const WARNING: Duration = Duration::from_hours(30 * 24);

/// A note if a file expires within 30 days, or if its `expiry` is unknown. `owner` is the party that uses the file.
pub fn check_expiry(owner: &str, file: &Path, expiry: Option<SystemTime>) -> Option<Finding> {
    let shown = file.display();
    let Some(expiry) = expiry else {
        let what = format!("{owner}: failed to read the expiry of {shown}");
        return Some(Finding::note(what, ""));
    };
    let when = match expiry.duration_since(SystemTime::now()) {
        Ok(left) if left >= WARNING => return None,
        Ok(left) => format!("expires in {}", time(left)),
        Err(past) => format!("expired {} ago", time(past.duration())),
    };
    let dir = file.parent().filter(|dir| !dir.as_os_str().is_empty());
    let command = format!(
        "varveutl certs renew {} {}",
        shell::path(dir.unwrap_or(Path::new("."))),
        shell::word(file.file_stem().unwrap_or_default().as_encoded_bytes())
    );
    let finding = Finding::note(format!("{owner}: a certificate in {shown} {when}"), "");
    let step =
        "Renew it and replace the file. If varveutl issued it, use the directory that has ca.key:";
    Some(finding.step(step).step(command))
}

/// Covers the files of the members that report them, which etcd does not.
pub(super) fn diagnose(members: &[Examined<'_>]) -> Vec<Finding> {
    let (mut found, mut valid) = (Vec::new(), Vec::new());
    for member in members {
        let Some(metrics) = member.metrics else {
            continue;
        };
        let files = metrics.samples("varve_certificate_expiry_timestamp_seconds");
        let (owner, before) = (format!("Member {}", member.name()), found.len());
        for (label, seconds) in files {
            let file = label.trim_start_matches("file=").trim_matches('"');
            // 0 stands for a file that the member cannot load.
            let since = Duration::try_from_secs_f64(*seconds).ok();
            let since = since.filter(|since| !since.is_zero());
            let expiry = since.and_then(|since| UNIX_EPOCH.checked_add(since));
            found.extend(check_expiry(&owner, Path::new(file), expiry));
        }
        if !files.is_empty() && found.len() == before {
            valid.push(member.name());
        }
    }
    if !valid.is_empty() {
        found.push(Finding::good(format!(
            "Certificate and CA files are valid for at least 30 days on: {}",
            valid.join(", ")
        )));
    }
    found
}
