//! The command that runs for each change.
use std::ffi::OsString;

use varve_client::proto::mvccpb::Event;

use crate::ctl::child;
use crate::ctl::failure::Failure;
use crate::ctl::output::tell;
use crate::go_text::go_quoted;

/// A command and its arguments; empty for none.
#[derive(Debug)]
pub(super) struct Handler(Vec<OsString>);

impl Handler {
    pub(super) fn new(command: Vec<OsString>) -> Self {
        Self(command)
    }

    /// Runs the command and waits for its end, so that commands see changes in order.
    pub(super) async fn run(&self, revision: i64, event: &Event) -> Result<(), Failure> {
        let [program, args @ ..] = &*self.0 else {
            return Ok(());
        };
        let pair = event.kv.clone().unwrap_or_default();
        let kind = event.r#type().as_str_name();
        let status = child::command(program, args)
            .env("ETCD_WATCH_REVISION", revision.to_string())
            .env("ETCD_WATCH_EVENT_TYPE", go_quoted(kind.as_bytes()))
            .env("ETCD_WATCH_KEY", go_quoted(&pair.key))
            .env("ETCD_WATCH_VALUE", go_quoted(&pair.value))
            .status()
            .await;
        let error = match status {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => child::describe(status),
            Err(error) => error.to_string(),
        };
        let words = self.0.iter().map(|word| go_quoted(word.as_encoded_bytes()));
        let words = words.collect::<Vec<_>>().join(" ");
        tell(format_args!("command [{words}] error ({error})"))?;
        Err(Failure::told(1))
    }
}
