//! `compaction`: removes history.
use clap::Args;
use varve_client::proto::etcdserverpb::{CompactionRequest, StatusRequest};
use varve_client::{Client, Error};
use varve_proto::rpc::RpcError;

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::say;
use crate::flags::values;

#[derive(Debug, Args)]
pub(crate) struct Compaction {
    /// Oldest revision to keep, or `current`.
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
        let given = (revision != "current")
            .then(|| values::int(revision))
            .transpose();
        let given = given.map_err(|e| Failure::new(Exit::Error, e))?;
        let client = context.client()?;
        let revision = match given {
            Some(revision) => revision,
            None => {
                checked(&client, client.status(StatusRequest {}).await)?
                    .header
                    .unwrap_or_default()
                    .revision
            }
        };
        let request = CompactionRequest {
            revision,
            physical: self.physical,
        };
        let outcome = if self.physical {
            let compact = async |client: Client| client.compact(request).await;
            context.scan(&client, compact).await
        } else {
            client.compact(request).await
        };
        match outcome {
            Err(Error::Status(status))
                if given.is_none() && status.message == RpcError::Compacted.text() => {}
            outcome => _ = checked(&client, outcome)?,
        }
        say(format_args!("compacted revision {revision}"))
    }
}
