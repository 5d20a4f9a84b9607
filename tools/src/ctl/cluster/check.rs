//! `check`: puts a known load on the cluster and judges how it does.
mod datascale;
mod load;
mod perf;

use clap::{Args, Subcommand};

use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Check {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Check throughput and latency with 60 seconds of writes at a fixed rate.
    Perf {
        #[command(flatten)]
        common: Common,
        /// Prefix for the test keys. All keys under it are deleted afterwards.
        #[arg(long, default_value = "/etcdctl-check-perf/")]
        prefix: String,
    },
    /// Measure the memory that the first endpoint uses to store a workload.
    Datascale {
        #[command(flatten)]
        common: Common,
        /// Prefix for the test keys. All keys under it are deleted afterwards.
        #[arg(long, default_value = "/etcdctl-check-datascale/")]
        prefix: String,
    },
}

#[derive(Debug, Args)]
struct Common {
    /// Workload size: s (small), m (medium), l (large) or xl (xLarge).
    #[arg(long, default_value = "s")]
    load: String,
    /// Compact the key history after the test.
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the endpoints after the test.
    #[arg(long)]
    auto_defrag: bool,
}

/// Workloads, the smallest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Size {
    Small,
    Medium,
    Large,
    ExtraLarge,
}

impl Common {
    fn size(&self) -> Result<Size, Failure> {
        match self.load.as_str() {
            "s" | "small" => Ok(Size::Small),
            "m" | "medium" => Ok(Size::Medium),
            "l" | "large" => Ok(Size::Large),
            "xl" | "xLarge" => Ok(Size::ExtraLarge),
            other => {
                let text = format!("unknown load option {other}");
                Err(Failure::new(Exit::Feature, text))
            }
        }
    }
}

impl Check {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self.command {
            Command::Perf { common, prefix } => perf::run(context, &common, &prefix).await,
            Command::Datascale { common, prefix } => {
                datascale::run(context, &common, &prefix).await
            }
        }
    }
}
