//! `watch`: prints changes as they come, and runs a command for each.
mod arguments;
mod handler;
mod interactive;

use std::ffi::OsString;

use clap::Args;
use varve_client::proto::etcdserverpb::{MemberListRequest, WatchCreateRequest, WatchResponse};
use varve_client::{Client, Error, prefix_end};

use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure, words};
use crate::ctl::output::{Answer, Form, say, tell};
use crate::flags::{values, warn_of_surplus};
use arguments::Range;
use handler::Handler;

/// Prints watch events and optionally runs a command for each.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// Key, and an optional range end (exclusive).
    #[arg(value_names = ["KEY", "RANGE_END"], required = true, num_args = 1..=2, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
    /// Command to run for each event.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    /// Read `watch [options] KEY [RANGE_END] [-- COMMAND]` and `progress` from standard input.
    #[arg(short, long)]
    interactive: bool,
    /// Match all keys that have KEY as a prefix.
    #[arg(long)]
    prefix: bool,
    /// Revision to start watching from (0 shows only new events).
    #[arg(long, default_value = "0", value_parser = values::int)]
    rev: i64,
    /// Print the previous key-value pair with each event.
    #[arg(long)]
    prev_kv: bool,
    /// Request periodic progress notifications from the server.
    #[arg(long)]
    progress_notify: bool,
}

impl Watch {
    pub(crate) async fn run(
        self,
        context: &Context,
        ends_with_dashes: bool,
    ) -> Result<(), Failure> {
        let from_environment = Range::from_environment()?;
        let client = context.patient_client()?;
        let connected = context.connect_or_wait(&client, &context.global.user);
        let client = client.clone().requiring_leader();
        if self.interactive {
            warn_of_surplus(
                self.args
                    .iter()
                    .chain(&self.command)
                    .map(|arg| arg.as_encoded_bytes()),
            );
            connected.await?;
            return interactive::run(&client, context.form, from_environment).await;
        }
        if ends_with_dashes {
            return Err(Failure::arguments(arguments::NO_COMMAND));
        }
        let (request, handler) = self.request(from_environment.as_ref())?;
        connected.await?;
        follow(&client, context.form, request, &handler).await?;
        let text = "watch is canceled by the server";
        Err(Failure::new(Exit::Interrupted, text))
    }

    fn request(self, preset: Option<&Range>) -> Result<(WatchCreateRequest, Handler), Failure> {
        let Range { key, end } = Range::choose(self.args, preset)?;
        let range_end = match end {
            Some(_) if self.prefix => {
                let text = "`range_end` and `--prefix` are mutually exclusive";
                return Err(Failure::arguments(text));
            }
            Some(end) => end.into(),
            None if self.prefix => prefix_end(&key),
            None => Vec::new().into(),
        };
        let key = if key.is_empty() && !range_end.is_empty() {
            vec![0]
        } else {
            key
        };
        let request = WatchCreateRequest {
            key: key.into(),
            range_end,
            start_revision: self.rev,
            progress_notify: self.progress_notify,
            prev_kv: self.prev_kv,
            ..WatchCreateRequest::default()
        };
        Ok((request, Handler::new(self.command)))
    }
}

/// Prints changes until the server ends the watch.
async fn follow(
    client: &Client,
    form: Form,
    request: WatchCreateRequest,
    handler: &Handler,
) -> Result<(), Failure> {
    let mut watcher = match client.watch(request).await {
        Ok(watcher) => watcher,
        Err(error) => return canceled(client, form, &error).await,
    };
    while let Some(answer) = watcher.next().await {
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => return canceled(client, form, &error).await,
        };
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        let events = answer.events.clone();
        if events.is_empty() {
            say(format_args!("progress notify: {revision}"))?;
        }
        form.print(&Answer::Watch(answer))?;
        for event in events {
            handler.run(revision, &event).await?;
        }
    }
    Ok(())
}

/// Says why the server ended a watch. The cancellation is an answer, too; its header is made again from one that has the
/// same fields.
async fn canceled(client: &Client, form: Form, error: &Error) -> Result<(), Failure> {
    tell(format_args!("watch was canceled ({})", words(error)))?;
    let members = client.member_list(MemberListRequest::default()).await;
    let compact_revision = match error {
        Error::Compacted { revision } => *revision,
        _ => 0,
    };
    form.print(&Answer::Watch(WatchResponse {
        header: members.ok().and_then(|answer| answer.header),
        canceled: true,
        compact_revision,
        ..WatchResponse::default()
    }))
}
