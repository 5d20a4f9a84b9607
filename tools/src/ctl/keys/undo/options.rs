//! The flags that `undo` and `import` share, and the options that follow from them.
use clap::Args;
use varve_client::undo::Options;

#[derive(Debug, Args)]
pub(crate) struct WriteFlags {
    /// Replace the value of keys that have a newer write.
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Restore keys whose lease has expired or was revoked. They get no lease and never expire.
    #[arg(long)]
    pub(crate) detach_expired_leases: bool,
    /// Confirm that Kubernetes' controller managers and operators are stopped. Required if the
    /// objects cannot be put in a safe order.
    #[arg(long)]
    pub(crate) controllers_stopped: bool,
}

/// What the restored values are, which decides what happens to a Kubernetes object that was being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The state before a mistake, in which no namespace may be terminating.
    Revert,
    /// A backup, which may be copied as it is.
    Copy,
    /// The last values of deleted keys.
    Deletions,
}

impl WriteFlags {
    pub(crate) fn options(&self, purpose: Purpose, apply: bool) -> Options {
        let mut options = Options::default();
        options.apply = apply;
        options.overwrite = self.overwrite;
        options.detach_expired_leases = self.detach_expired_leases;
        options.order_kubernetes = true;
        options.controllers_stopped = self.controllers_stopped;
        options.skip_terminating = purpose == Purpose::Deletions;
        options.restore_terminating_namespaces =
            self.controllers_stopped && purpose == Purpose::Copy;
        options
    }
}
