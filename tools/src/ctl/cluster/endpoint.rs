//! `endpoint`: what each server says of itself.
use std::fmt::Write as _;
use std::time::Instant;

use clap::{Args, Subcommand};
use varve_client::proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, AlarmType, HashKvRequest, StatusRequest,
};
use varve_client::{Client, Code, Error};
use varve_syntax::format_duration;

use super::targets::Targets;
use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure, words};
use crate::ctl::output::{Answer, Health, tell};
use crate::flags::values;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Endpoint {
    /// Use all endpoints from the cluster member list.
    #[arg(long, global = true)]
    cluster: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Check the health of each endpoint.
    Health,
    /// Show the version, database size, Raft status and errors of each endpoint.
    Status,
    /// Print the key-value history hash of each endpoint.
    Hashkv {
        /// Maximum revision to hash (0 is the latest).
        #[arg(long, default_value = "0", value_parser = values::int)]
        rev: i64,
    },
}

impl Endpoint {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let targets = Targets::new(context, self.cluster).await?;
        match self.command {
            Command::Health => health(context, &targets).await,
            Command::Status => {
                let ask = async |client: Client| client.status(StatusRequest {}).await;
                let answers = targets.ask_all(ask).await?;
                let (answers, failed) = told(answers, "status")?;
                context.print(&Answer::Status(answers))?;
                failed.map_or(Ok(()), |_| Err(Failure::told(1)))
            }
            Command::Hashkv { rev } => {
                let request = HashKvRequest { revision: rev };
                let hash = async |client: Client| client.hash_kv(request).await;
                let ask = async |client: Client| context.scan(&client, hash).await;
                let answers = targets.ask_all(ask).await?;
                let (answers, failed) = told(answers, "hash")?;
                context.print(&Answer::HashKv(answers))?;
                failed.map_or(Ok(()), |error| Err(error.into()))
            }
        }
    }
}

/// What was answered, by endpoint, and the last error. Errors are told.
type Told<T> = (Vec<(String, T)>, Option<Error>);

fn told<T>(answers: Vec<(String, Result<T, Error>)>, what: &str) -> Result<Told<T>, Failure> {
    let (mut good, mut last) = (Vec::new(), None);
    for (endpoint, answer) in answers {
        match answer {
            Ok(answer) => good.push((endpoint, answer)),
            Err(error) => {
                let why = words(&error);
                tell(format_args!(
                    "Failed to get the {what} of endpoint {endpoint} ({why})"
                ))?;
                last = Some(error);
            }
        }
    }
    Ok((good, last))
}

async fn health(context: &Context, targets: &Targets<'_>) -> Result<(), Failure> {
    let ask = async |client: Client| {
        let started = Instant::now();
        let read = client.get("health").await;
        let took = format_duration(started.elapsed());
        // Who may not read has still been answered by a cluster that works.
        let error = match read {
            Err(error) if error.code() != Some(Code::PermissionDenied) => words(&error),
            _ => alarms(client.alarm(AlarmRequest::default()).await),
        };
        Ok((took, error))
    };
    let started = Instant::now();
    let answers = targets.ask_all(ask).await?;
    let waited = format_duration(started.elapsed());
    let answers = answers.into_iter().map(|(endpoint, answer)| {
        let (took, error) = answer.unwrap_or_else(|error| (waited.clone(), words(&error)));
        Health {
            endpoint,
            is_healthy: error.is_empty(),
            took,
            error,
        }
    });
    let answers: Vec<Health> = answers.collect();
    let all_healthy = answers.iter().all(|health| health.is_healthy);
    context.print(&Answer::Health(answers))?;
    if all_healthy {
        Ok(())
    } else {
        Err(Failure::new(Exit::Error, "unhealthy cluster"))
    }
}

/// What the alarms of a cluster say about its health; empty if there are none.
fn alarms(answer: Result<AlarmResponse, Error>) -> String {
    let Ok(answer) = answer else {
        return "Unable to fetch the alarm list".to_owned();
    };
    let mut text = String::new();
    for alarm in &answer.alarms {
        let name = match AlarmType::try_from(alarm.alarm) {
            Ok(known @ (AlarmType::Nospace | AlarmType::Corrupt)) => known.as_str_name(),
            _ => "UNKNOWN",
        };
        if text.is_empty() {
            text.push_str("Active Alarm(s): ");
        }
        write!(text, "{name} ").expect("a String takes everything");
    }
    text
}
