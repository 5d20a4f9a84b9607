//! `del`: deletes keys.
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use clap::Args;
use varve_client::proto::etcdserverpb::DeleteRangeRequest;

use super::get;
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::line::global::Release;
use crate::ctl::output::{Answer, tell};
use crate::go_text::go_quoted;

/// Time to think about the deletion of a range.
const SECOND_THOUGHTS: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(crate) struct Del {
    /// Key, and an optional range end (exclusive).
    #[arg(value_names = ["KEY", "RANGE_END"], required = true, num_args = 1..=2, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
    /// Match all keys that have KEY as a prefix.
    #[arg(long)]
    prefix: bool,
    /// Print the deleted key-value pairs.
    #[arg(long)]
    prev_kv: bool,
    /// Match all keys greater than or equal to KEY in byte order.
    #[arg(long)]
    from_key: bool,
    /// Delete a range without the 2-second warning delay.
    #[arg(long)]
    range: bool,
}

impl Del {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        if let [key, end] = &*self.args
            && !(self.range || self.prefix || self.from_key)
            && context.form.release >= Release::V36
        {
            let [key, end] = [key, end].map(|text| go_quoted(text.as_bytes()));
            tell(format_args!(
                "Warning: Keys between {key} and {end} will be deleted. Please interrupt the command within next 2 \
                 seconds to cancel. You can provide `--range` flag to avoid the delay."
            ))?;
            tokio::time::sleep(SECOND_THOUGHTS).await;
        }
        let client = context.client()?;
        let answer = client.delete_range(self.request()?).await;
        context.show(&client, answer, Answer::Del)
    }

    pub(super) fn request(self) -> Result<DeleteRangeRequest, Failure> {
        let missing = "del command needs one argument as key and an optional argument as range_end";
        if self.args.len() > 2 {
            return Err(Failure::arguments(missing));
        }
        let [key, range_end] = get::range(self.args, self.prefix, self.from_key, missing)?;
        Ok(DeleteRangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            prev_kv: self.prev_kv,
        })
    }
}
