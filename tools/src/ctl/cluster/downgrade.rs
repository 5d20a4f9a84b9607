//! `downgrade`: the way back to the release before.
use clap::{Args, Subcommand};
use varve_client::proto::etcdserverpb::DowngradeRequest;
use varve_client::proto::etcdserverpb::downgrade_request::DowngradeAction;

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::output::Answer;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Downgrade {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Check whether the cluster can be downgraded to a version.
    Validate {
        /// Target version, such as 3.6.
        #[arg(value_name = "MAJOR.MINOR", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Start a downgrade to a version.
    Enable {
        /// Target version, such as 3.6.
        #[arg(value_name = "MAJOR.MINOR", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Cancel the downgrade in progress.
    Cancel,
}

impl Downgrade {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (name, action, version) = match self.command {
            Command::Validate { args } => ("validate", DowngradeAction::Validate, target(args)?),
            Command::Enable { args } => ("enable", DowngradeAction::Enable, target(args)?),
            Command::Cancel => ("cancel", DowngradeAction::Cancel, String::new()),
        };
        let client = context.client()?;
        let request = DowngradeRequest {
            action: action.into(),
            version,
        };
        let answer = client.downgrade(request).await;
        context.show(&client, answer, |answer| Answer::Downgrade(name, answer))
    }
}

fn target(mut args: Vec<String>) -> Result<String, Failure> {
    match (args.pop(), args.is_empty()) {
        (None, _) => Err(Failure::arguments("TARGET_VERSION not provided")),
        (Some(_), false) => Err(Failure::arguments("too many arguments")),
        (Some(version), _) if version.is_empty() => {
            Err(Failure::arguments("target version not provided"))
        }
        (Some(version), _) => Ok(version),
    }
}
