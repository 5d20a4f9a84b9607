//! `--deleted`: the values of deleted keys, as the JSON lines that `varvectl import` reads.
use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use serde_json::{Value as Json, json};
use varve_state::replay::{Deleted, Error, Selection, deleted_keys};

use super::args::Cli;
use super::listing::Listing;
use super::place::Place;
use crate::console::Console;
use crate::go_text::go_quoted;
use crate::id::Id;
use crate::json_text::bytes_value;
use crate::objects::json_line;

pub(super) fn run(cli: &Cli, place: &Place, console: &mut Console<'_>) -> Result<bool> {
    let mut listing = Listing::open(cli, place, console)?;
    let analysis = listing
        .analysis
        .as_mut()
        .context("failed to replay the WAL")?;
    let (mut count, mut unconfirmed, mut keys, mut ranges) = (0_u64, 0_u64, 0_u64, 0_u64);
    let selection = Selection {
        prefix: cli.prefix(),
        indexes: listing.indexes.clone(),
        is_incident: cli.start_index.is_some(),
    };
    let (mut filter, mut manifests) = (cli.objects.filter(), BTreeMap::new());
    let printed = deleted_keys(
        &listing.log,
        &listing.scratch,
        analysis,
        selection,
        |deleted| {
            let value = (!deleted.is_missing).then_some(&deleted.value[..]);
            if deleted.range_end.is_empty() && !filter.selects(&deleted.key, value) {
                return Ok(());
            }
            match (deleted.is_missing, deleted.range_end.is_empty()) {
                (true, true) => keys += 1,
                (true, false) => ranges += 1,
                (false, _) => {
                    count += 1;
                    unconfirmed += u64::from(!deleted.is_confirmed);
                }
            }
            if cli.output.is_none() {
                let line = json_line(line(&deleted), &deleted.value, cli.decode);
                return anyhow::Ok(writeln!(console.out, "{line}")?);
            }
            let key = go_quoted(&deleted.key);
            if deleted.is_missing {
                return console
                    .complain(&format_args!("left out {key}: its value is not in the WAL"));
            }
            if !deleted.is_confirmed {
                console.warn(&format_args!("the value of {key} is unconfirmed"))?;
            }
            if deleted.exists == Some(true) {
                console.warn(&format_args!(
                    "{key} was created again, and its manifest would overwrite that"
                ))?;
            }
            manifests.insert(deleted.key.to_vec(), deleted.value.to_vec());
            Ok(())
        },
    );
    let left_out = printed.map_err(|error| match error.downcast::<Error>() {
        Ok(error) => cli.replay_flags.explain(error),
        Err(error) => error,
    })?;
    console.note(&format_args!(
        "deleted keys found: {count}, of which unconfirmed: {unconfirmed}. A key that expired with its lease is not listed if \
         no input has its value. v2 keys are not included"
    ))?;
    let mut gaps: Vec<_> = filter.omission().into_iter().collect();
    if left_out > 0 {
        gaps.push(format!(
            "left out deletions of keys that an entry before --start-index had probably deleted already ({left_out}); \
             an earlier --start-index includes those keys"
        ));
    }
    let mut is_intact = listing.finish(console)?;
    let (outline, indexes) = (&listing.log.outline, &listing.indexes);
    let reached = outline.reach(indexes.start - 1);
    if cli.start_index.is_some()
        && is_intact
        && reached < outline.last_index().min(indexes.end.saturating_sub(1))
    {
        gaps.push(format!("the WAL lacks the selected entry {}", reached + 1));
    }
    for cause in gaps {
        if cli.output.is_none() {
            writeln!(console.out, "{}", json!({"kind": "gap", "cause": cause}))?;
        }
        console.complain(&format_args!("the result is incomplete: {cause}"))?;
        is_intact = false;
    }
    if let Some(format) = cli.output {
        is_intact &= format.print(manifests.into_iter().collect(), console)?;
    }
    if keys + ranges > 0 {
        console.complain(&format_args!(
            "the result is incomplete: {keys} deleted keys have no value, and {ranges} deleted ranges may have had other keys; \
             --base with a snapshot from shortly before the deletion can supply them"
        ))?;
    }
    Ok(is_intact && keys + ranges == 0)
}

fn line(deleted: &Deleted) -> Json {
    let mut line = if deleted.is_missing {
        json!({
            "kind": "missing",
            "key": bytes_value(&deleted.key),
            "range_end": (!deleted.range_end.is_empty()).then(|| bytes_value(&deleted.range_end)),
            "exists": deleted.exists,
            "delete_index": deleted.delete_index,
        })
    } else {
        json!({
            "kind": "deleted",
            "key": bytes_value(&deleted.key),
            "value": bytes_value(&deleted.value),
            "lease": (deleted.lease != 0).then(|| Id::from(deleted.lease)),
            "confirmed": deleted.is_confirmed,
            "exists": deleted.exists,
            "put_index": deleted.put_index,
            "delete_index": deleted.delete_index,
            "delete_revision": deleted.delete_revision,
        })
    };
    if let Some(last) = &deleted.last_value {
        line["last_value"] = bytes_value(last);
    }
    line
}
