//! Opens the archive as a start does, and checks that the member would write to it.
use varve_archive::{ArchiveError, Repository};

use super::report::Report;
use crate::config::Config;

pub(super) fn check(config: &Config, report: &mut Report) {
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
    if !archive.url.starts_with("file://") {
        return report.note("the bucket's contents and its key were not checked");
    }
    match repository.check_encryption() {
        Ok(()) => report.ok(format!(
            "no encrypted data in {} needs another key",
            archive.url
        )),
        Err(ArchiveError::Paused { detail, .. }) => {
            report.warning(format!("this member would pause archiving: {detail}"));
        }
        Err(error) => report.warning(format!("this member could not archive: {error}")),
    }
}
