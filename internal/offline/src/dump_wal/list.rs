//! The listing of etcd-dump-logs 3.6, line for line.
use anyhow::Result;

use varve_raftnode::membership::conf_state_json;
use varve_wal::outline::Outline;

use super::Place;
use super::args::Cli;
use super::decoder::StreamDecoder;
use super::listing::Listing;
use super::mask::mask;
use super::request::{Request, change_name, context};
use super::start::Start;
use super::text::compact;
use super::tree::{Tree, Value};
use crate::console::Console;
use crate::go_text::{excerpt, go_quoted, go_time, printable};
use crate::objects;

pub(super) fn run(cli: &Cli, place: &Place, console: &mut Console<'_>) -> Result<bool> {
    let mut listing = Listing::open(cli, place, console)?;
    let runs = listing.log.outline.runs(&listing.indexes);
    let entries: u64 = runs.iter().map(|run| run.end() - run.start() + 1).sum();
    print_head(&listing.start, &listing.log.outline, console)?;
    writeln!(console.out, "WAL entries: {entries}")?;
    if let Some(last) = runs.last() {
        writeln!(console.out, "lastIndex={}", last.end())?;
    }
    let mut decoder = cli
        .stream_decoder
        .as_deref()
        .map(StreamDecoder::start)
        .transpose()?;
    let columns = if decoder.is_some() {
        "\tdecoder_status\tdecoded_data"
    } else {
        ""
    };
    let outcome = if cli.outcomes { "\toutcome" } else { "" };
    let heading = format!(
        "{:>4}\t{:>10}\ttype\tdata{columns}{outcome}",
        "term", "index"
    );
    console.heading(&heading)?;
    let mut count = 0;
    listing.each(console, |console, logged, request, effect| {
        count += 1;
        let (entry, line) = (&logged.entry, describe(request, cli.members));
        write!(console.out, "{:4}\t{:10}\t{line}", entry.term, entry.index)?;
        if let Some(decoder) = &mut decoder {
            let answer = decoder.decode(&mask(entry))?;
            write!(console.out, "\t{}\t{}", answer.status, answer.text)?;
        }
        if let Some(effect) = effect {
            write!(console.out, "\t{}", effect.text())?;
        }
        writeln!(console.out)?;
        if cli.decode {
            print_objects(request, console)?;
        }
        Ok(())
    })?;
    if let Some(decoder) = decoder {
        decoder.finish()?;
    }
    writeln!(
        console.out,
        "\nEntry types ({}) count is : {count}",
        cli.entry_type
    )?;
    listing.finish(console)
}

fn print_objects(request: &Request<'_>, console: &mut Console<'_>) -> Result<()> {
    let objects = request.puts(|key, value| {
        objects::describe(value).map(|object| format!("key={}\n{object}", go_quoted(key)))
    });
    objects.iter().try_for_each(|object| console.object(object))
}

fn print_head(start: &Start, log: &Outline, console: &mut Console<'_>) -> Result<()> {
    match start {
        Start::Index(index) => {
            writeln!(console.out, "Start dumping log entries from index {index}.")?;
        }
        Start::Nothing => {
            writeln!(
                console.out,
                "Snapshot:\nempty\nStart dumping log entries from snapshot."
            )?;
        }
        Start::Snapshot {
            term,
            index,
            conf_state,
        } => {
            let nodes: Vec<_> = conf_state
                .voters
                .iter()
                .map(|id| format!("{id:x}"))
                .collect();
            writeln!(
                console.out,
                "Snapshot:\nterm={term} index={index} nodes=[{}] confstate={}\n\
                 Start dumping log entries from snapshot.",
                nodes.join(" "),
                conf_state_json(conf_state),
            )?;
        }
    }
    writeln!(
        console.out,
        "WAL metadata:\nnodeID={:x} clusterID={:x} term={} commitIndex={} vote={:x}",
        log.metadata.node_id,
        log.metadata.cluster_id,
        log.state.term,
        log.state.commit,
        log.state.vote,
    )?;
    Ok(())
}

/// The type column and everything right of it.
pub(super) fn describe(request: &Request<'_>, members: bool) -> String {
    match request {
        Request::Empty => "norm\t".to_owned(),
        Request::Internal(tree) => format!("norm\t{}", compact(&tree.without_secrets())),
        Request::V2(tree) => format!("norm\t{}", describe_v2(&tree.without_secrets())),
        Request::Unknown => "norm\t???".to_owned(),
        Request::ConfChange(change) => {
            let line = format!(
                "conf\tmethod={} id={:x}",
                change_name(change.r#type),
                change.node_id
            );
            match context(change) {
                Some(member) if members => format!("{line} member={member}"),
                _ => line,
            }
        }
        Request::ConfChangeV2(change) => {
            let changes = change.changes.iter();
            let changes: Vec<_> = changes
                .map(|c| format!("{} {:x}", change_name(c.r#type), c.node_id))
                .collect();
            format!("conf\tv2 changes=[{}]", changes.join(", "))
        }
    }
}

fn describe_v2(tree: &Tree<'_>) -> String {
    let (method, path) = (tree.bytes("Method"), tree.bytes("Path"));
    let method = printable(method).map_or_else(|| go_quoted(method), str::to_owned);
    match &*method {
        "" => "noop".to_owned(),
        "SYNC" => {
            let time = match tree.get("Time") {
                Some(Value::Signed(nanos)) => *nanos,
                _ => 0,
            };
            format!("method=SYNC time=\"{}\"", go_time(time))
        }
        "QGET" | "DELETE" => format!("method={method} path={}", excerpt(path, 64, 64)),
        _ => {
            let value = excerpt(tree.bytes("Val"), 128, 0);
            format!("method={method} path={} val={value}", excerpt(path, 64, 64))
        }
    }
}

#[cfg(test)]
mod tests;
