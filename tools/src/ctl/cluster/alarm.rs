//! `alarm`: what members have raised.
use std::ffi::OsString;

use clap::{Args, Subcommand};
use varve_client::proto::etcdserverpb::alarm_request::AlarmAction;
use varve_client::proto::etcdserverpb::{AlarmRequest, AlarmResponse};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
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
        #[arg(hide = true)]
        args: Vec<OsString>,
    },
}

impl Alarm {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (args, disarms, name) = match self.command {
            Command::List { args } => (args, false, "list"),
            Command::Disarm { args } => (args, true, "disarm"),
        };
        if !args.is_empty() {
            let text = format!("alarm {name} command accepts no arguments");
            return Err(Failure::arguments(text));
        }
        let client = context.client()?;
        let active = checked(&client, client.alarm(AlarmRequest::default()).await)?;
        if !disarms {
            return context.print(&Answer::Alarm(active));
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
        context.print(&Answer::Alarm(cleared))
    }
}
