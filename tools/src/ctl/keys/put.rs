//! `put`: stores a value.
use std::ffi::OsString;
use std::io::Read as _;
use std::os::unix::ffi::OsStringExt as _;

use clap::Args;
use varve_client::proto::etcdserverpb::PutRequest;

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::output::Answer;
use crate::flags::{values, warn_of_surplus};

#[derive(Debug, Args)]
pub(crate) struct Put {
    /// Key and value. If VALUE is omitted, it is read from standard input. Put `--` before a value
    /// that starts with `-`.
    #[arg(value_names = ["KEY", "VALUE"], required = true, num_args = 1..=2, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
    /// Lease ID to attach to the key, in hexadecimal (0 is no lease).
    #[arg(long, default_value = "0", value_name = "ID")]
    lease: String,
    /// Print the previous key-value pair.
    #[arg(long)]
    prev_kv: bool,
    /// Keep the key's current value.
    #[arg(long)]
    ignore_value: bool,
    /// Keep the key's current lease.
    #[arg(long)]
    ignore_lease: bool,
}

const MISSING: &str = "put command needs 1 argument and input from stdin or 2 arguments";

impl Put {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let request = self.request(|| {
            let mut value = Vec::new();
            std::io::stdin().read_to_end(&mut value)?;
            Ok(value)
        })?;
        let client = context.client()?;
        let answer = client.put_with(request).await;
        context.show(&client, answer, Answer::Put)
    }

    /// `read` gives a value that the command line does not have.
    pub(super) fn request(
        self,
        read: impl FnOnce() -> std::io::Result<Vec<u8>>,
    ) -> Result<PutRequest, Failure> {
        let mut args = self.args.into_iter().map(OsString::into_vec);
        let key = args.next().ok_or_else(|| Failure::arguments(MISSING))?;
        let value = match args.next() {
            Some(_) if self.ignore_value => {
                let text = "put command needs only 1 argument when 'ignore-value' is set";
                return Err(Failure::arguments(text));
            }
            Some(value) => value,
            None if self.ignore_value => Vec::new(),
            None => read()
                .ok()
                .filter(|value| !value.is_empty())
                .ok_or_else(|| {
                    // Nothing on standard input is rather a mistake than an empty value.
                    Failure::arguments(MISSING)
                })?,
        };
        warn_of_surplus(args);
        let lease = values::lease_id(&self.lease).map_err(|error| {
            Failure::arguments(format_args!("bad lease ID ({error}), expecting ID in Hex"))
        })?;
        Ok(PutRequest {
            key: key.into(),
            value: value.into(),
            lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }
}
