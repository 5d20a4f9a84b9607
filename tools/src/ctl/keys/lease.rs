//! `lease`: grants, shows, keeps and revokes leases.
use clap::{Args, Subcommand};
use varve_client::proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use varve_client::proto::prost::Message as _;
use varve_client::{Client, Code, Error, Method};

use crate::ctl::context::{Context, checked, report_unreachable};
use crate::ctl::failure::{Exit, Failure, words};
use crate::ctl::output::{Answer, Format, say};
use crate::flags::values;
use crate::go_text::Signed;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Lease {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a lease.
    Grant {
        /// Time to live, in seconds.
        #[arg(value_name = "TTL", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Revoke a lease and delete its attached keys.
    Revoke {
        /// Lease ID in hexadecimal.
        #[arg(value_name = "ID", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
    },
    /// Show a lease's remaining time to live.
    Timetolive {
        /// Lease ID in hexadecimal.
        #[arg(value_name = "ID", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
        /// List the keys attached to the lease.
        #[arg(long)]
        keys: bool,
    },
    /// List all leases.
    List,
    /// Renew a lease until interrupted.
    KeepAlive {
        /// Lease ID in hexadecimal.
        #[arg(value_name = "ID", required = true, num_args = 1, action = clap::ArgAction::Set)]
        args: Vec<String>,
        /// Renew the lease once and exit.
        #[arg(long)]
        once: bool,
    },
}

const NOT_FOUND: &str = "etcdserver: requested lease not found";

impl Lease {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self.command {
            Command::Grant { args } => grant(context, &args).await,
            Command::Revoke { args } => revoke(context, &args).await,
            Command::Timetolive { args, keys } => time_to_live(context, &args, keys).await,
            Command::List => {
                let client = context.client()?;
                let answer = client.lease_leases(LeaseLeasesRequest {}).await;
                context.show(&client, answer, Answer::Leases)
            }
            Command::KeepAlive { args, once } => keep_alive(context, &args, once).await,
        }
    }
}

fn lease_id(args: &[String], missing: &str) -> Result<i64, Failure> {
    let [id] = args else {
        return Err(Failure::arguments(missing));
    };
    values::lease_id(id).map_err(|error| {
        Failure::arguments(format_args!(
            "bad lease ID arg ({error}), expecting ID in Hex"
        ))
    })
}

/// A failed call, with what it was for.
fn failed(what: &str) -> impl Fn(Error) -> Failure {
    move |error| {
        let text = format!("failed to {what} lease ({})", words(&error));
        Failure::of_request(&error, text)
    }
}

async fn grant(context: &Context, args: &[String]) -> Result<(), Failure> {
    let [ttl] = args else {
        return Err(Failure::arguments("lease grant command needs TTL argument"));
    };
    let ttl = values::int(ttl).map_err(|e| Failure::arguments(format_args!("bad TTL ({e})")))?;
    let client = context.client()?;
    let answer = client.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await;
    report_unreachable(&client)?;
    context.print(&Answer::LeaseGrant(answer.map_err(failed("grant"))?))
}

async fn revoke(context: &Context, args: &[String]) -> Result<(), Failure> {
    let id = lease_id(args, "lease revoke command needs 1 argument")?;
    let client = context.client()?;
    let answer = client.lease_revoke(LeaseRevokeRequest { id }).await;
    report_unreachable(&client)?;
    context.print(&Answer::LeaseRevoke(id, answer.map_err(failed("revoke"))?))
}

async fn time_to_live(context: &Context, args: &[String], keys: bool) -> Result<(), Failure> {
    let id = lease_id(args, "lease timetolive command needs lease ID as argument")?;
    let client = context.client()?;
    let request = LeaseTimeToLiveRequest { id, keys };
    let answer = client.lease_time_to_live(request).await;
    context.show(&client, answer, |answer| {
        Answer::LeaseTimeToLive(answer, keys)
    })
}

async fn keep_alive(context: &Context, args: &[String], once: bool) -> Result<(), Failure> {
    let id = lease_id(args, "lease keep-alive command needs lease ID as argument")?;
    let client = context.client()?;
    let connection_failure = |failure| Failure {
        code: Exit::Connection as u8,
        ..failure
    };
    if once {
        let answer = context.while_reachable(&client, renew(&client, id)).await;
        let answer = answer.map_err(connection_failure)?;
        if answer.ttl <= 0 {
            return Err(Failure::new(Exit::Connection, NOT_FOUND));
        }
        return context.print(&Answer::LeaseKeepAlive(answer));
    }
    // Otherwise an unreachable cluster would be reported as an expiry.
    context.connect(&client).await?;
    let renew_once = async {
        let answer = renew(&client, id).await;
        let code = answer.as_ref().err().and_then(Error::code);
        let is_denied = matches!(
            code,
            Some(Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument)
        );
        (
            checked(&client, answer).map_err(connection_failure),
            is_denied,
        )
    };
    let renew_until_gone = async {
        let mut kept = client.keep_alive(id);
        while let Ok(answer) = kept.next().await {
            context.print(&Answer::LeaseKeepAlive(answer))?;
        }
        Ok::<(), Failure>(())
    };
    tokio::select! {
        outcome = renew_until_gone => outcome?,
        // The stream retries every error, and would report a denied renewal as an expiry.
        (Err(failure), true) = renew_once => return Err(failure),
    }
    if context.form.format == Format::Simple {
        say(format_args!(
            "lease {:016x} expired or revoked.",
            Signed(id)
        ))?;
    }
    Ok(())
}

/// Renews a lease. A time to live of 0 in the answer: there is no such lease.
async fn renew(client: &Client, id: i64) -> Result<LeaseKeepAliveResponse, Error> {
    let method = Method::repeatable("/etcdserverpb.Lease/LeaseKeepAlive");
    let request = LeaseKeepAliveRequest { id }.encode_to_vec();
    let mut answers = client.call_for_many(method, &request).await?;
    Ok(answers.next().await?.unwrap_or_default())
}
