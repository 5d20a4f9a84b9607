//! Prints the result of a salvage.
use std::path::Path;

use anyhow::Result;
use serde_json::json;
use varve_mvcc::schema;

use super::assess::{Assessment, Verdict};
use crate::console::Console;
use crate::dump_db::readable::{Loss, plural};
use crate::go_text::go_quoted;
use crate::json_text::bytes_value;

/// Lines of each list in the text report. The JSON report has all of them.
const LISTED: usize = 20;

pub(super) fn text(assessment: &Assessment<'_>, console: &mut Console<'_>) -> Result<()> {
    let recovered = &assessment.recovered;
    writeln!(
        console.out,
        "Recovered {} ({}) at revision {}, {}, {} and {}; authentication is {}.",
        plural(assessment.keys, "key"),
        plural(recovered.rows, "row"),
        recovered.revision,
        plural(assessment.count(schema::LEASE), "lease"),
        plural(assessment.count(schema::AUTH_USERS), "user"),
        plural(assessment.count(schema::AUTH_ROLES), "role"),
        if assessment.auth_enabled {
            "enabled"
        } else {
            "disabled"
        },
    )?;
    list("Lost or corrupt", recovered.losses.iter(), console)?;
    for (title, keys) in [
        (
            "Keys whose name or value may be corrupt",
            &assessment.suspect_keys,
        ),
        (
            "Keys that may be stale or deleted",
            &assessment.uncertain_keys,
        ),
        (
            "Deleted keys that may have been created again",
            &assessment.uncertain_deletions,
        ),
        (
            "Keys that lost their lease and will not expire",
            &assessment.unleased_keys,
        ),
    ] {
        list(title, keys.iter().map(|key| go_quoted(key)), console)?;
    }
    list("Not verified", assessment.doubts.iter(), console)?;
    list("Warnings", assessment.warnings.iter(), console)?;
    let result = match assessment.verdict() {
        Verdict::Complete => "COMPLETE: checksums confirm that the snapshot has all data.",
        Verdict::Unverified => "UNVERIFIED: no loss was found, but a loss cannot be ruled out.",
        Verdict::Incomplete => {
            "INCOMPLETE: data is or may be lost. Keys that exist only in the lost data cannot be listed."
        }
    };
    writeln!(console.out, "\n{result}")?;
    Ok(())
}

fn list(
    title: &str,
    lines: impl ExactSizeIterator<Item = impl std::fmt::Display>,
    console: &mut Console<'_>,
) -> Result<()> {
    let count = lines.len();
    if count == 0 {
        return Ok(());
    }
    console.heading(&format!("\n{title} ({count}):"))?;
    for line in lines.take(LISTED) {
        writeln!(console.out, "  {line}")?;
    }
    if count > LISTED {
        writeln!(
            console.out,
            "  and {} more; -w json lists all",
            count - LISTED
        )?;
    }
    Ok(())
}

pub(super) fn json(
    assessment: &Assessment<'_>,
    output: &Path,
    console: &mut Console<'_>,
) -> Result<()> {
    let recovered = &assessment.recovered;
    let keys = |keys: &[&[u8]]| keys.iter().copied().map(bytes_value).collect::<Vec<_>>();
    let result = match assessment.verdict() {
        Verdict::Complete => "complete",
        Verdict::Unverified => "unverified",
        Verdict::Incomplete => "incomplete",
    };
    let object = json!({
        "result": result,
        "output": output.display().to_string(),
        "revision": recovered.revision,
        "keys": assessment.keys,
        "rows": recovered.rows,
        "leases": assessment.count(schema::LEASE),
        "users": assessment.count(schema::AUTH_USERS),
        "roles": assessment.count(schema::AUTH_ROLES),
        "auth_enabled": assessment.auth_enabled,
        "losses": recovered.losses.iter().map(Loss::json).collect::<Vec<_>>(),
        "suspect_keys": keys(&assessment.suspect_keys),
        "uncertain_keys": keys(&assessment.uncertain_keys),
        "uncertain_deletions": keys(&assessment.uncertain_deletions),
        "keys_without_lease": keys(&assessment.unleased_keys),
        "not_verified": assessment.doubts,
        "warnings": assessment.warnings,
    });
    writeln!(console.out, "{object}")?;
    Ok(())
}
