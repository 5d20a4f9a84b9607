//! `auth`: whether the cluster asks who its clients are.
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use varve_client::proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserAddRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
};
use varve_client::{Client, Error};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::line::global::connect;
use crate::ctl::login::{Login, try_login};
use crate::ctl::output::{Answer, say};

/// User and role of whoever may do everything.
const ROOT: &str = "root";
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";
const USER_EXISTS: &str = "etcdserver: user name already exists";
const ROLE_EXISTS: &str = "etcdserver: role name already exists";

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Auth {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Enable authentication. The root user must exist, unless --root-password-file is set.
    Enable {
        /// First create or replace the root user, with the password in this file. If authentication is already
        /// enabled, only check the password.
        #[arg(long, value_name = "FILE")]
        root_password_file: Option<PathBuf>,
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
            Command::Enable { args, .. } => ("enable", args),
            Command::Disable { args } => ("disable", args),
            Command::Status { args } => ("status", args),
        };
        if !args.is_empty() {
            let text = format!("auth {name} command does not accept any arguments");
            return Err(Failure::arguments(text));
        }
        let client = context.client()?;
        match self.command {
            Command::Enable {
                root_password_file, ..
            } => {
                match root_password_file {
                    Some(path) => enable_with_password(context, &path).await?,
                    None => checked(&client, enable(&client).await)?,
                }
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

/// Idempotent, so that a deployment tool can repeat it after an interruption at any step.
async fn enable_with_password(context: &Context, path: &Path) -> Result<(), Failure> {
    let file = path.display();
    let text = std::fs::read_to_string(path)
        .map_err(|error| Failure::arguments(format_args!("failed to read {file}: {error}")))?;
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(Failure::arguments(format_args!(
            "the password in {file} is empty"
        )));
    }
    let mut config = context.global.config()?;
    config.user = Some((ROOT.to_owned(), password.to_owned()));
    let client = &connect(&config)?.with_timeout(context.global.command_timeout);
    match checked(client, try_login(client, ROOT, password).await)? {
        Login::AuthDisabled => {
            checked(client, replace_root(client, password).await)?;
            checked(client, enable(client).await)
        }
        Login::Rejected => Err(Failure::new(
            Exit::Error,
            format_args!(
                "authentication is already enabled with another root password; update {file} or run `user passwd root`"
            ),
        )),
        Login::Accepted => Ok(()),
    }
}

async fn replace_root(client: &Client, password: &str) -> Result<(), Error> {
    let root = || ROOT.to_owned();
    let user = AuthUserAddRequest {
        name: root(),
        password: password.to_owned(),
        ..AuthUserAddRequest::default()
    };
    // A member that waits for authentication replaces the user itself, and admits no deletion.
    match client.user_add(user.clone()).await {
        // A password change would have no effect on a user that was created with --no-password.
        Err(Error::Status(status)) if status.message == USER_EXISTS => {
            let delete = AuthUserDeleteRequest { name: root() };
            client.user_delete(delete).await?;
            client.user_add(user).await?
        }
        other => other?,
    };
    ignore(
        ROLE_EXISTS,
        client.role_add(AuthRoleAddRequest { name: root() }).await,
    )?;
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    client.user_grant_role(grant).await.map(drop)
}

fn ignore<T>(message: &str, result: Result<T, Error>) -> Result<(), Error> {
    match result {
        Err(Error::Status(status)) if status.message == message => Ok(()),
        other => other.map(drop),
    }
}
