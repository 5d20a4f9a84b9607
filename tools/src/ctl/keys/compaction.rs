//! `compaction`: removes history.
use clap::Args;
use varve_client::proto::etcdserverpb::CompactionRequest;

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::say;
use crate::flags::values;

#[derive(Debug, Args)]
pub(crate) struct Compaction {
    /// Oldest revision to keep.
    #[arg(value_name = "REVISION", required = true, num_args = 1, action = clap::ArgAction::Set)]
    args: Vec<String>,
    /// Wait until the old revisions are physically removed from the database.
    #[arg(long)]
    physical: bool,
}

impl Compaction {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [revision] = &*self.args else {
            return Err(Failure::arguments("compaction command needs 1 argument"));
        };
        let revision = values::int(revision).map_err(|e| Failure::new(Exit::Error, e))?;
        let client = context.client()?;
        let request = CompactionRequest {
            revision,
            physical: self.physical,
        };
        checked(&client, client.compact(request).await)?;
        say(format_args!("compacted revision {revision}"))
    }
}
