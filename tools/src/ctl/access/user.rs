//! `user`: who there is.
use clap::{Args, Subcommand};
use varve_client::proto::authpb::UserAddOptions;
use varve_client::proto::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::output::{Answer, say};
use crate::ctl::password;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct User {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Add a user.
    Add {
        /// User name, optionally followed by a colon and the password.
        #[arg(value_name = "NAME[:PASSWORD]", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
        /// Prompt for the password (default). Use --interactive=false to read it from standard
        /// input.
        #[arg(long, default_value = "true")]
        interactive: bool,
        /// Password of the new user.
        #[arg(
            long,
            default_value = "",
            hide_default_value = true,
            value_name = "PASSWORD"
        )]
        new_user_password: varve_client::Secret<String>,
        /// Create a user without a password, for client certificate (CN) authentication.
        #[arg(long)]
        no_password: bool,
    },
    /// Delete a user.
    Delete {
        /// User name.
        #[arg(value_name = "NAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Show a user's roles.
    Get {
        /// User name.
        #[arg(value_name = "NAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
        /// Show the permissions of each role.
        #[arg(long)]
        detail: bool,
    },
    /// List all users.
    List {
        #[arg(hide = true)]
        args: Vec<String>,
    },
    /// Change a user's password.
    Passwd {
        /// User name.
        #[arg(value_name = "NAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
        /// Prompt for the password (default). Use --interactive=false to read it from standard
        /// input.
        #[arg(long, default_value = "true")]
        interactive: bool,
    },
    /// Grant a role to a user.
    GrantRole {
        /// User name and role name.
        #[arg(value_names = ["NAME", "ROLE"], required = true, num_args = 2, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Revoke a role from a user.
    RevokeRole {
        /// User name and role name.
        #[arg(value_names = ["NAME", "ROLE"], required = true, num_args = 2, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
}

impl User {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self.command {
            Command::Add {
                args,
                interactive,
                new_user_password,
                no_password,
            } => {
                let name = one(args, "user add command requires user name as its argument")?;
                let (name, password) = if no_password {
                    (name, String::new())
                } else {
                    new_user(name, (*new_user_password).clone(), interactive)?
                };
                add(context, name, password, no_password).await
            }
            Command::Delete { args } => {
                let name = one(
                    args,
                    "user delete command requires user name as its argument",
                )?;
                let client = context.client()?;
                let request = AuthUserDeleteRequest { name: name.clone() };
                let answer = client.user_delete(request).await;
                context.show(&client, answer, |answer| Answer::UserDelete(name, answer))
            }
            Command::Get { args, detail } => {
                let name = one(args, "user get command requires user name as its argument")?;
                get(context, name, detail).await
            }
            Command::List { args } => {
                if !args.is_empty() {
                    return Err(Failure::arguments(
                        "user list command requires no arguments",
                    ));
                }
                let client = context.client()?;
                let answer = client.user_list(AuthUserListRequest {}).await;
                context.show(&client, answer, Answer::UserList)
            }
            Command::Passwd { args, interactive } => {
                let name = one(
                    args,
                    "user passwd command requires user name as its argument",
                )?;
                let password = new_password(&name, interactive)?;
                let client = context.client()?;
                let request = AuthUserChangePasswordRequest {
                    name,
                    password,
                    ..AuthUserChangePasswordRequest::default()
                };
                let answer = client.user_change_password(request).await;
                context.show(&client, answer, Answer::UserPassword)
            }
            Command::GrantRole { args } => {
                let missing = "user grant command requires user name and role name as its argument";
                let (user, role) = two(args, missing)?;
                let client = context.client()?;
                let request = AuthUserGrantRoleRequest {
                    user: user.clone(),
                    role: role.clone(),
                };
                let answer = client.user_grant_role(request).await;
                context.show(&client, answer, |answer| {
                    Answer::UserGrantRole(user, role, answer)
                })
            }
            Command::RevokeRole { args } => {
                let missing = "user revoke-role requires user name and role name as its argument";
                let (user, role) = two(args, missing)?;
                let client = context.client()?;
                let request = AuthUserRevokeRoleRequest {
                    name: user.clone(),
                    role: role.clone(),
                };
                let answer = client.user_revoke_role(request).await;
                context.show(&client, answer, |answer| {
                    Answer::UserRevokeRole(user, role, answer)
                })
            }
        }
    }
}

/// The only argument.
pub(super) fn one(args: Vec<String>, missing: &'static str) -> Result<String, Failure> {
    <[String; 1]>::try_from(args)
        .map(|[only]| only)
        .map_err(|_| Failure::arguments(missing))
}

fn two(args: Vec<String>, missing: &'static str) -> Result<(String, String), Failure> {
    <[String; 2]>::try_from(args)
        .map(Into::into)
        .map_err(|_| Failure::arguments(missing))
}

/// Name and password of a new user, from `name[:password]`, a flag, or who types them.
fn new_user(
    text: String,
    password: String,
    interactive: bool,
) -> Result<(String, String), Failure> {
    if !password.is_empty() {
        return Ok((text, password));
    }
    match text.split_once(':') {
        Some(("", _)) => Err(Failure::arguments("empty user name is not allowed")),
        Some((name, password)) => Ok((name.to_owned(), password.to_owned())),
        None => {
            let password = new_password(&text, interactive)?;
            Ok((text, password))
        }
    }
}

/// A new password: typed twice at the terminal, or a line of standard input.
fn new_password(name: &str, interactive: bool) -> Result<String, Failure> {
    if !interactive {
        return Ok(password::read_word()?);
    }
    let ask = |prompt: String| {
        let typed = password::ask(&prompt);
        typed.map_err(|e| Failure::arguments(format_args!("failed to ask password: {e}")))
    };
    let first = ask(format!("Password of {name}: "))?;
    if first.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    let second = ask(format!("Type password of {name} again for confirmation: "))?;
    if first != second {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(first)
}

async fn add(
    context: &Context,
    name: String,
    password: String,
    no_password: bool,
) -> Result<(), Failure> {
    let client = context.client()?;
    let request = AuthUserAddRequest {
        name: name.clone(),
        password,
        options: Some(UserAddOptions { no_password }),
        ..AuthUserAddRequest::default()
    };
    let answer = client.user_add(request).await;
    context.show(&client, answer, |answer| Answer::UserAdd(name, answer))
}

async fn get(context: &Context, name: String, detail: bool) -> Result<(), Failure> {
    let client = context.client()?;
    let request = AuthUserGetRequest { name: name.clone() };
    let user = checked(&client, client.user_get(request).await)?;
    if !detail {
        return context.print(&Answer::UserGet(name, user));
    }
    say(format_args!("User: {name}"))?;
    for role in user.roles {
        say("")?;
        let request = AuthRoleGetRequest { role: role.clone() };
        let answer = client.role_get(request).await;
        context.show(&client, answer, |answer| Answer::RoleGet(role, answer))?;
    }
    Ok(())
}
