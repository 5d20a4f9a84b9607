//! Offline commands of etcdctl 3.5 that later releases moved to etcdutl.
use std::time::Duration;

use clap::Args;

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::flags::values;
use crate::utl::args::{Cli, Command};
use crate::utl::execute;

#[derive(Debug, Args)]
pub(super) struct Offline {
    /// Time to wait for a local database file that is in use (0 waits indefinitely).
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration)]
    timeout: Duration,
}

impl Offline {
    /// Runs a varveutl command in this process.
    pub(super) fn run(self, context: &Context, command: Command) -> Result<(), Failure> {
        let cli = Cli {
            write_out: context.global.write_out.clone(),
            timeout: self.timeout,
            command,
        };
        match execute(&cli) {
            0 => Ok(()),
            code => Err(Failure::told(code)),
        }
    }
}
