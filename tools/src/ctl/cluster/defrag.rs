//! `defrag`: gives unused space of databases back.
use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use varve_client::Client;
use varve_client::proto::etcdserverpb::DefragmentRequest;
use varve_syntax::format_duration;

use super::offline::Offline;
use crate::ctl::context::{Context, report_unreachable};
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
        let client = context.client()?;
        let mut failed = false;
        for endpoint in context.endpoints(self.cluster).await? {
            let started = Instant::now();
            let member = match client.at(&endpoint) {
                Ok(member) => member,
                Err(error) if self.cluster => {
                    failed = true;
                    tell(format_args!(
                        "Failed to defragment etcd member[{endpoint}] ({error})"
                    ))?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let defragment = async |member: Client| member.defragment(DefragmentRequest {}).await;
            let answer = context.scan(&member, defragment).await;
            let took = match context.form.release {
                Release::V35 => String::new(),
                Release::V36 => format!(". took {}", format_duration(started.elapsed())),
            };
            match answer {
                Ok(_) => say(format_args!(
                    "Finished defragmenting etcd member[{endpoint}]{took}"
                ))?,
                Err(error) => {
                    failed = true;
                    report_unreachable(&member)?;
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
