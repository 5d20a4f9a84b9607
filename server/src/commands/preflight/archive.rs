//! Opens the archive as a start does, and checks that the member would write to it.
use varve_archive::{ArchiveError, Policy, Repository, SharedDisk as _, unix_ms};
use varve_vfs::RealFs;

use super::report::Report;
use crate::config::Config;
use crate::start::archiving::MemberDisks;

pub(super) fn check(config: &Config, database_bytes: u64, report: &mut Report) {
    let Some(archive) = &config.archive else {
        return;
    };
    let opened = config
        .archive_keys()
        .and_then(|keys| Ok(Repository::for_writing(&archive.url)?.with_keys(keys)));
    let repository = match opened {
        Ok(repository) => repository,
        Err(error) => return report.error(error),
    };
    let Some(path) = archive.url.strip_prefix("file://") else {
        return report.note("the bucket's contents and its key were not checked");
    };
    let encryption = repository.check_encryption();
    let passed = format!("no encrypted data in {} needs another key", archive.url);
    add(report, encryption, &passed);
    let disks = MemberDisks::new(&RealFs::shared(), config, path.as_ref(), move || {
        database_bytes
    });
    if let Some(space) = disks.space() {
        let policy = Policy::new(archive.lag, archive.keep, archive.max_bytes);
        let room = repository.check_space(space, &policy, database_bytes, unix_ms());
        add(
            report,
            room,
            "the member's file system has room for the next base snapshot",
        );
    }
}

/// A pause is an error, so that an upgrade does not restart a member that would then stop archiving.
fn add(report: &mut Report, result: Result<(), ArchiveError>, passed: &str) {
    match result {
        Ok(()) => report.ok(passed),
        Err(ArchiveError::Paused { detail, .. }) => {
            report.error(format!("this member would pause archiving: {detail}"));
        }
        Err(error) => report.warning(format!("this member could not archive: {error}")),
    }
}
