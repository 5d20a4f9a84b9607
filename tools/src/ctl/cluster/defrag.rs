//! `defrag`: gives unused space of databases back.
use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use varve_client::proto::etcdserverpb::DefragmentRequest;
use varve_client::{Client, Error};
use varve_syntax::format_duration;

use super::offline::Offline;
use super::targets::{Effect, Targets};
use crate::ctl::context::{Context, NO_ENDPOINT};
use crate::ctl::failure::{Failure, words};
use crate::ctl::line::global::Release;
use crate::ctl::output::{say, tell};
use crate::utl::args::Command;

#[derive(Debug, Args)]
pub(crate) struct Defrag {
    /// Use all endpoints from the cluster member list.
    #[arg(long)]
    cluster: bool,
    /// Defragment the data directory of a stopped member (deprecated: use `varveutl defrag`).
    #[arg(long, value_name = "DIR", conflicts_with = "cluster")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    offline: Offline,
}

impl Defrag {
    /// One member after another: an etcd serves nobody meanwhile.
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        if let Some(data_dir) = self.data_dir {
            return self.offline.run(context, Command::Defrag { data_dir });
        }
        let mut failed = false;
        let targets = Targets::new(context, self.cluster).await?;
        let defragment = async |member: Client| member.defragment(DefragmentRequest {}).await;
        let defragment = async |member: Client| context.scan(&member, defragment).await;
        for endpoint in &targets.urls {
            let started = Instant::now();
            let outcome = targets.ask(endpoint, Effect::Change, &defragment).await?;
            let took = match context.form.release {
                Release::V35 => String::new(),
                Release::V36 => format!(". took {}", format_duration(started.elapsed())),
            };
            match outcome.response {
                Ok(_) => say(format_args!(
                    "Finished defragmenting etcd member[{endpoint}]{took}"
                ))?,
                Err(error @ Error::Endpoint { .. }) if !self.cluster => return Err(error.into()),
                Err(error) => {
                    failed = true;
                    if let Some(reason) = outcome.unreachable {
                        tell(format_args!("{NO_ENDPOINT}: {reason}"))?;
                    }
                    let (what, why) = ("Failed to defragment etcd member", words(&error));
                    let dot = if took.is_empty() { "" } else { "." };
                    tell(format_args!("{what}[{endpoint}]{took}{dot} ({why})"))?;
                }
            }
        }
        if failed {
            Err(Failure::told(1))
        } else {
            Ok(())
        }
    }
}
