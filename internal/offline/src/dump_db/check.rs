//! `check`: prints a database's [`Verdict`].
use anyhow::Result;
use serde_json::json;

use super::file::DbFile;
use super::verdict::{Counts, Verdict};
use crate::console::Console;

/// Returns false if there is any fault, including one that a restore tolerates with a warning.
pub(crate) fn run(file: &DbFile, json: bool, console: &mut Console<'_>) -> Result<bool> {
    file.warn_of_checksums(console)?;
    if let Some(doubt) = file.doubt() {
        console.warn(&doubt)?;
    }
    let verdict = Verdict::of(file)?;
    verdict.warn_of_origin(console)?;
    let faults = verdict.faults();
    let Counts {
        buckets,
        keys,
        dead_keys,
        txid,
        page_bytes,
        used_pages,
        free_pages,
    } = verdict.counts;
    let word = if faults.is_empty() { "OK" } else { "DAMAGED" };
    if json {
        let mut line = json!({
            "kind": "verdict",
            "file": file.path.display().to_string(),
            "ok": faults.is_empty(),
            "faults": faults,
        });
        if !file.is_lsm() {
            line["transaction"] = json!(txid);
            line["page_bytes"] = json!(page_bytes);
        }
        line["buckets"] = json!(buckets);
        line["keys"] = json!(keys);
        if file.is_lsm() {
            line["dead_keys"] = json!(dead_keys);
        } else {
            line["used_pages"] = json!(used_pages);
            line["free_pages"] = json!(free_pages);
            line["digest_ok"] = json!(verdict.digest_matches);
        }
        writeln!(console.out, "{line}")?;
    } else if file.is_lsm() {
        writeln!(
            console.out,
            "{word}: {keys} keys in {buckets} buckets, {dead_keys} obsolete entries not yet reclaimed"
        )?;
    } else {
        let digest = match verdict.digest_matches {
            None => "",
            Some(true) => ", digest good",
            Some(false) => ", digest BAD",
        };
        writeln!(
            console.out,
            "{word}: commit {txid}, {keys} keys in {buckets} buckets, {used_pages} pages of {page_bytes} \
             bytes in use, {free_pages} free{digest}"
        )?;
    }
    for fault in &faults {
        console.complain(fault)?;
    }
    Ok(faults.is_empty())
}
