//! `auth`: whether the cluster asks who its clients are.
use std::ffi::OsString;

use clap::{Args, Subcommand};
use varve_client::proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};
use varve_client::{Client, Error};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::output::{Answer, say};

/// User and role of whoever may do everything.
const ROOT: &str = "root";
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Auth {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Enable authentication. The root user must exist.
    Enable {
        #[arg(hide = true)]
        args: Vec<OsString>,
    },
    /// Disable authentication.
    Disable {
        #[arg(hide = true)]
        args: Vec<OsString>,
    },
    /// Show whether authentication is enabled.
    Status {
        #[arg(hide = true)]
        args: Vec<OsString>,
    },
}

impl Auth {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (name, args) = match &self.command {
            Command::Enable { args } => ("enable", args),
            Command::Disable { args } => ("disable", args),
            Command::Status { args } => ("status", args),
        };
        if !args.is_empty() {
            let text = format!("auth {name} command does not accept any arguments");
            return Err(Failure::arguments(text));
        }
        let client = context.client()?;
        match self.command {
            Command::Enable { .. } => {
                checked(&client, enable(&client).await)?;
                say("Authentication Enabled")
            }
            Command::Disable { .. } => {
                checked(&client, client.auth_disable(AuthDisableRequest {}).await)?;
                say("Authentication Disabled")
            }
            Command::Status { .. } => {
                let answer = client.auth_status(AuthStatusRequest {}).await;
                context.show(&client, answer, Answer::AuthStatus)
            }
        }
    }
}

/// Gives the user root the role root, if that is all that is missing.
async fn enable(client: &Client) -> Result<(), Error> {
    match client.auth_enable(AuthEnableRequest {}).await {
        Err(Error::Status(status)) if status.message == NO_ROOT_ROLE => {}
        other => return other.map(drop),
    }
    let name = ROOT.to_owned();
    client.role_add(AuthRoleAddRequest { name }).await?;
    let grant = AuthUserGrantRoleRequest {
        user: ROOT.to_owned(),
        role: ROOT.to_owned(),
    };
    client.user_grant_role(grant).await?;
    client.auth_enable(AuthEnableRequest {}).await.map(drop)
}
