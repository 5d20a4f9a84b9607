//! `member`: who belongs to the cluster.
use clap::{Args, Subcommand};
use varve_client::Client;
use varve_client::proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest,
};

use super::member_arg::resolve;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::keys::get::is_serializable;
use crate::ctl::output::{Answer, Format, say};
use crate::go_text::go_quoted;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Member {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Add a member to the cluster. Run this before starting the member.
    Add {
        /// Name of the new member.
        #[arg(value_name = "NAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
        /// Comma-separated peer URLs of the member (required).
        #[arg(
            long,
            value_name = "URLS",
            default_value = "",
            hide_default_value = true
        )]
        peer_urls: String,
        /// Add the member as a non-voting learner.
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member.
    Remove {
        /// Member name, or ID in hexadecimal, as shown by `member list`.
        #[arg(value_name = "MEMBER", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Change a member's peer URLs.
    Update {
        /// Member name, or ID in hexadecimal, as shown by `member list`.
        #[arg(value_name = "MEMBER", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
        /// Comma-separated peer URLs of the member (required).
        #[arg(
            long,
            value_name = "URLS",
            default_value = "",
            hide_default_value = true
        )]
        peer_urls: String,
    },
    /// List the members.
    List {
        /// Read consistency: linearizable (l) or serializable (s).
        #[arg(long, default_value = "l", value_name = "l|s")]
        consistency: String,
    },
    /// Promote a learner to a voting member.
    Promote {
        /// Member name, or ID in hexadecimal, as shown by `member list`.
        #[arg(value_name = "MEMBER", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
}

impl Member {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self.command {
            Command::Add {
                args,
                peer_urls,
                learner,
            } => add(context, &args, &peer_urls, learner).await,
            Command::Remove { args } => {
                let client = context.client()?;
                let id = member_id(context, &client, &args).await?;
                let answer = client.member_remove(MemberRemoveRequest { id }).await;
                context.show(&client, answer, |answer| Answer::MemberRemove(id, answer))
            }
            Command::Update { args, peer_urls } => {
                let client = context.client()?;
                let id = member_id(context, &client, &args).await?;
                let request = MemberUpdateRequest {
                    id,
                    peer_urls: urls(&peer_urls)?,
                };
                let answer = client.member_update(request).await;
                context.show(&client, answer, |answer| Answer::MemberUpdate(id, answer))
            }
            Command::List { consistency } => {
                let linearizable = !is_serializable(&consistency)?;
                let client = context.client()?;
                let answer = client.member_list(MemberListRequest { linearizable }).await;
                context.show(&client, answer, Answer::MemberList)
            }
            Command::Promote { args } => {
                let client = context.client()?;
                let id = member_id(context, &client, &args).await?;
                let answer = client.member_promote(MemberPromoteRequest { id }).await;
                context.show(&client, answer, |answer| Answer::MemberPromote(id, answer))
            }
        }
    }
}

async fn member_id(context: &Context, client: &Client, args: &[String]) -> Result<u64, Failure> {
    let [member] = args else {
        return Err(Failure::arguments("member ID is not provided"));
    };
    let invalid = |error| {
        Failure::arguments(format_args!(
            "bad member ID arg ({error}), expecting ID in Hex"
        ))
    };
    resolve(context, client, member, invalid).await
}

fn urls(list: &str) -> Result<Vec<String>, Failure> {
    if list.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    Ok(list.split(',').map(str::to_owned).collect())
}

async fn add(
    context: &Context,
    args: &[String],
    peer_urls: &str,
    is_learner: bool,
) -> Result<(), Failure> {
    let name = match args {
        [] => return Err(Failure::arguments("member name not provided")),
        [name] => name,
        _ => {
            let mut text = "too many arguments".to_owned();
            let urls = args.iter();
            for url in urls.filter(|arg| arg.to_lowercase().starts_with("http")) {
                text.push_str(", did you mean --peer-urls=");
                text.push_str(url);
            }
            return Err(Failure::arguments(text));
        }
    };
    let request = MemberAddRequest {
        peer_urls: urls(peer_urls)?,
        is_learner,
    };
    let client = context.client()?;
    let answer = checked(&client, client.member_add(request).await)?;
    let settings = settings(name, peer_urls, &answer);
    context.print(&Answer::MemberAdd(answer))?;
    if context.form.format == Format::Simple {
        say(settings)?;
    }
    Ok(())
}

/// The environment with which the new member is to be started.
fn settings(name: &str, peer_urls: &str, answer: &MemberAddResponse) -> String {
    let new = answer.member.as_ref().map(|member| member.id);
    let members = answer.members.iter().flat_map(|member| {
        let is_new = Some(member.id) == new;
        let name = if is_new { name } else { &member.name };
        member
            .peer_urls
            .iter()
            .map(move |url| format!("{name}={url}"))
    });
    let cluster = members.collect::<Vec<_>>().join(",");
    let [name, cluster, peer_urls] =
        [name, &cluster, peer_urls].map(|text| go_quoted(text.as_bytes()));
    format!(
        "\nETCD_NAME={name}\nETCD_INITIAL_CLUSTER={cluster}\nETCD_INITIAL_ADVERTISE_PEER_URLS={peer_urls}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\""
    )
}
