//! `watch -i`: watches that are asked for line by line.
use std::ffi::OsString;
use std::io::BufRead as _;
use std::os::unix::ffi::OsStringExt as _;

use clap::Parser;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use varve_client::Client;

use super::arguments::{NO_COMMAND, Range};
use super::{Watch, follow};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::keys::words::words;
use crate::ctl::line::parse::message;
use crate::ctl::output::{Form, tell};
use crate::flags::{self, Syntax};

/// Arguments of an interactive `watch` request.
#[derive(Debug, Parser)]
#[command(name = "watch")]
struct Line {
    #[command(flatten)]
    watch: Watch,
}

/// Lines of standard input. A thread reads them: it may wait for long.
fn lines() -> mpsc::Receiver<Vec<u8>> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().split(b'\n').map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    lines
}

pub(super) async fn run(client: &Client, form: Form, preset: Option<Range>) -> Result<(), Failure> {
    let mut lines = lines();
    let mut watches = FuturesUnordered::new();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line,
            Some(ended) = watches.next() => {
                let ended: Result<(), Failure> = ended;
                ended?;
                continue;
            }
        };
        let Some(line) = line else {
            let text = "error reading watch request line: EOF";
            return Err(Failure::new(Exit::Input, text));
        };
        let words = words(&line)?;
        let line = String::from_utf8_lossy(&line);
        match words.split_first() {
            None => tell(format_args!(
                "Invalid command: {line} (watch and progress supported)"
            ))?,
            Some((first, args)) if first == b"watch" => {
                if args.is_empty() && preset.is_none() {
                    let text = "(command type or key is not provided)";
                    tell(format_args!("Invalid command {line} {text}"))?;
                    continue;
                }
                let (request, handler) = parse(args)?.request(preset.as_ref())?;
                watches.push(async move { follow(client, form, request, &handler).await });
            }
            Some((first, _)) if first == b"progress" => client.request_progress(),
            Some(_) => tell(format_args!("Invalid command {line} (only support watch)"))?,
        }
    }
}

fn parse(args: &[Vec<u8>]) -> Result<Watch, Failure> {
    if args.last().is_some_and(|last| last == b"--") {
        return Err(Failure::arguments(NO_COMMAND));
    }
    let args = args.iter().cloned().map(OsString::from_vec);
    flags::parse_args::<Line>(Syntax::Etcdctl, args.collect())
        .map(|line| line.watch)
        .map_err(|error| Failure::arguments(message(&error)))
}
