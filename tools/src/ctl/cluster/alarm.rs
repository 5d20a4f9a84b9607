//! `alarm`: what members have raised.
use std::ffi::OsString;

use clap::{Args, Subcommand};
use varve_client::proto::etcdserverpb::alarm_request::AlarmAction;
use varve_client::proto::etcdserverpb::{AlarmRequest, AlarmResponse, AlarmType};

use super::reclaim::{ensure_full, reclaim};
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::Answer;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Alarm {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List all alarms.
    List {
        #[arg(hide = true)]
        args: Vec<OsString>,
    },
    /// Disarm all alarms.
    Disarm {
        /// Recover from a full database: compact all history, which cannot be undone, defragment every
        /// member, and disarm only NOSPACE. Fails without compacting unless that alarm is active or a
        /// member is above 80% of its quota.
        #[arg(long)]
        compact: bool,
        #[arg(hide = true)]
        args: Vec<OsString>,
    },
}

impl Alarm {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (args, disarms, compacts, name) = match self.command {
            Command::List { args } => (args, false, false, "list"),
            Command::Disarm { args, compact } => (args, true, compact, "disarm"),
        };
        if !args.is_empty() {
            let text = format!("alarm {name} command accepts no arguments");
            return Err(Failure::arguments(text));
        }
        let client = context.client()?;
        let mut active = checked(&client, client.alarm(AlarmRequest::default()).await)?;
        if !disarms {
            return context.print(&Answer::Alarm(active));
        }
        let mut failed = Vec::new();
        if compacts {
            let is_corrupt = active
                .alarms
                .iter()
                .any(|it| it.alarm() == AlarmType::Corrupt);
            (active.alarms).retain(|it| it.alarm() == AlarmType::Nospace);
            if active.alarms.is_empty() {
                ensure_full(context, &client).await?;
            }
            if is_corrupt {
                let text = "failed to compact: the CORRUPT alarm is active; resolve that first. See 'Data inconsistency' in the guide";
                return Err(Failure::new(Exit::Error, text));
            }
            failed = reclaim(context, &client).await?;
            active.alarms.retain(|it| !failed.contains(&it.member_id));
        }
        let mut cleared = AlarmResponse::default();
        for alarm in active.alarms {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            };
            let answer = checked(&client, client.alarm(request).await)?;
            cleared.alarms.extend(answer.alarms);
        }
        context.print(&Answer::Alarm(cleared))?;
        if failed.is_empty() {
            return Ok(());
        }
        let text = "failed to free space on some members, so they may still reject writes, and keep any alarm";
        Err(Failure::new(Exit::Error, text))
    }
}
