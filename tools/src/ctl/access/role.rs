//! `role`: what whoever has it may do.
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;

use clap::{Args, Subcommand};
use varve_client::prefix_end;
use varve_client::proto::authpb::{Permission, permission};
use varve_client::proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};

use super::user::one;
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::output::Answer;
use crate::flags::warn_of_surplus;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Role {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Add a role.
    Add {
        /// Role name.
        #[arg(value_name = "NAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Delete a role.
    Delete {
        /// Role name.
        #[arg(value_name = "NAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Show a role's permissions.
    Get {
        /// Role name.
        #[arg(value_name = "NAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// List all roles.
    List {
        #[arg(hide = true)]
        args: Vec<String>,
    },
    /// Grant a role permission on a key or range.
    GrantPermission {
        /// Role name, permission type (read, write or readwrite), key, and optional range end (exclusive).
        #[arg(value_names = ["NAME", "TYPE", "KEY", "END"], required = true, num_args = 3..=4, action = clap::ArgAction::Set)]
        args: Vec<OsString>,
        #[command(flatten)]
        range: Range,
    },
    /// Revoke a role's permission on a key or range.
    RevokePermission {
        /// Role name, key, and optional range end, exactly as granted.
        #[arg(value_names = ["NAME", "KEY", "END"], required = true, num_args = 2..=3, action = clap::ArgAction::Set)]
        args: Vec<OsString>,
        #[command(flatten)]
        range: Range,
    },
}

#[derive(Debug, Args)]
struct Range {
    /// Match all keys that have KEY as a prefix.
    #[arg(long)]
    prefix: bool,
    /// Match all keys greater than or equal to KEY in byte order.
    #[arg(long)]
    from_key: bool,
}

const BOTH: &str = "--from-key and --prefix flags are mutually exclusive";

impl Range {
    /// Key and end; the end is empty for a single key.
    fn of(&self, key: Vec<u8>, end: Option<Vec<u8>>) -> Result<[Vec<u8>; 2], Failure> {
        if self.prefix && self.from_key {
            return Err(Failure::arguments(BOTH));
        }
        if key.is_empty() {
            let is_open = self.prefix || self.from_key;
            return Ok([vec![0], if is_open { vec![0] } else { Vec::new() }]);
        }
        let end = match end {
            Some(_) if self.prefix || self.from_key => {
                let flag = if self.prefix { "prefix" } else { "from-key" };
                let text = format!("unexpected endkey argument with --{flag} flag");
                return Err(Failure::arguments(text));
            }
            Some(end) => end,
            None if self.prefix => prefix_end(&key).into(),
            None if self.from_key => vec![0],
            None => Vec::new(),
        };
        Ok([key, end])
    }
}

impl Role {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self.command {
            Command::Add { args } => {
                let name = one(args, "role add command requires role name as its argument")?;
                let client = context.client()?;
                let request = AuthRoleAddRequest { name: name.clone() };
                let answer = client.role_add(request).await;
                context.show(&client, answer, |answer| Answer::RoleAdd(name, answer))
            }
            Command::Delete { args } => {
                let role = one(
                    args,
                    "role delete command requires role name as its argument",
                )?;
                let client = context.client()?;
                let request = AuthRoleDeleteRequest { role: role.clone() };
                let answer = client.role_delete(request).await;
                context.show(&client, answer, |answer| Answer::RoleDelete(role, answer))
            }
            Command::Get { args } => {
                let role = one(args, "role get command requires role name as its argument")?;
                let client = context.client()?;
                let request = AuthRoleGetRequest { role: role.clone() };
                let answer = client.role_get(request).await;
                context.show(&client, answer, |answer| Answer::RoleGet(role, answer))
            }
            Command::List { args } => {
                if !args.is_empty() {
                    return Err(Failure::arguments(
                        "role list command requires no arguments",
                    ));
                }
                let client = context.client()?;
                let answer = client.role_list(AuthRoleListRequest {}).await;
                context.show(&client, answer, Answer::RoleList)
            }
            Command::GrantPermission { args, range } => grant(context, args, &range).await,
            Command::RevokePermission { args, range } => revoke(context, args, &range).await,
        }
    }
}

fn text(arg: OsString) -> Result<String, Failure> {
    arg.into_string()
        .map_err(|arg| Failure::arguments(format_args!("{} is not valid UTF-8", arg.display())))
}

async fn grant(context: &Context, args: Vec<OsString>, range: &Range) -> Result<(), Failure> {
    use permission::Type::{Read, Readwrite, Write};
    let mut args = args.into_iter();
    let (Some(name), Some(kind), Some(key)) = (args.next(), args.next(), args.next()) else {
        return Err(Failure::arguments(
            "role grant command requires role name, permission type, and key [endkey] as its argument",
        ));
    };
    let (name, kind) = (text(name)?, text(kind)?);
    let perm_type = match kind.to_lowercase().as_str() {
        "read" => Read,
        "write" => Write,
        "readwrite" => Readwrite,
        _ => {
            let text = format!("invalid permission type: {kind}");
            return Err(Failure::arguments(text));
        }
    };
    let [key, range_end] = range.of(key.into_vec(), args.next().map(OsString::into_vec))?;
    warn_of_surplus(args.map(OsString::into_vec));
    let request = AuthRoleGrantPermissionRequest {
        name: name.clone(),
        perm: Some(Permission {
            perm_type: perm_type.into(),
            key: key.into(),
            range_end: range_end.into(),
        }),
    };
    let client = context.client()?;
    let answer = client.role_grant_permission(request).await;
    context.show(&client, answer, |answer| Answer::RoleGrant(name, answer))
}

async fn revoke(context: &Context, args: Vec<OsString>, range: &Range) -> Result<(), Failure> {
    let mut args = args.into_iter();
    let (Some(role), Some(key)) = (args.next(), args.next()) else {
        return Err(Failure::arguments(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let (role, shown) = (text(role)?, key.clone().into_vec());
    let [key, end] = range.of(key.into_vec(), args.next().map(OsString::into_vec))?;
    warn_of_surplus(args.map(OsString::into_vec));
    let request = AuthRoleRevokePermissionRequest {
        role: role.clone(),
        key: key.into(),
        range_end: end.clone().into(),
    };
    let client = context.client()?;
    let answer = client.role_revoke_permission(request).await;
    context.show(&client, answer, |answer| {
        Answer::RoleRevoke(role, [shown, end], answer)
    })
}
