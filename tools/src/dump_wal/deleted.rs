//! `--deleted`: the last values of deleted keys, as the JSON lines that `varvectl undelete` reads.
use anyhow::{Context as _, Result};
use serde_json::{Value as Json, json};
use varve_state::directory::replay::{Deleted, Error, deleted_keys};

use super::args::Cli;
use super::json::bytes_value;
use super::listing::Listing;
use super::place::Place;
use crate::console::Console;
use crate::id::Id;

pub(super) fn run(cli: &Cli, place: &Place, console: &mut Console<'_>) -> Result<bool> {
    let mut listing = Listing::open(cli, place, console)?;
    let analysis = listing
        .analysis
        .as_mut()
        .context("failed to replay the WAL")?;
    let (mut count, mut unconfirmed) = (0_u64, 0_u64);
    let selection = (cli.prefix(), listing.indexes.clone());
    let printed = deleted_keys(
        &listing.log,
        &listing.scratch,
        analysis,
        selection,
        |deleted| {
            count += 1;
            unconfirmed += u64::from(!deleted.is_confirmed);
            anyhow::Ok(writeln!(console.out, "{}", line(&deleted))?)
        },
    );
    let left_out = printed.map_err(|error| match error.downcast::<Error>() {
        Ok(error) => cli.replay_flags.explain(error),
        Err(error) => error,
    })?;
    console.note(&format_args!(
        "deleted keys found: {count}, of which unconfirmed: {unconfirmed}. A key is missing if its last put is older \
         than the WAL and no replay covers its deletion. v2 keys are not included"
    ))?;
    if left_out > 0 {
        console.note(&format_args!(
            "left out deletions of keys that an entry before --start-index had probably deleted already ({left_out}); \
             an earlier --start-index includes those keys"
        ))?;
    }
    listing.finish(console)
}

fn line(deleted: &Deleted) -> Json {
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
}
