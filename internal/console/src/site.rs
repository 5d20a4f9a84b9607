//! What all visits share.
use std::sync::Arc;

use tokio::sync::watch;
use varve_client::Client;

use crate::cluster::recorder::Recorder;
use crate::cluster::source::Source;
use crate::web::frame::{Frame, Place};
use crate::web::seal::Sealer;
use crate::web::visit::Visit;

/// A console without the way to it.
pub(crate) struct Site {
    pub(crate) client: Client,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) sealer: Sealer,
    /// Whether there are forms that change something.
    pub(crate) may_write: bool,
    /// Names that this console answers to.
    pub(crate) hosts: Vec<String>,
    /// Becomes true when whatever has no end of its own has to end.
    pub(crate) stop: watch::Receiver<bool>,
}

impl Site {
    pub(crate) fn frame(&self, visit: &Visit, place: Place, title: impl Into<String>) -> Frame {
        visit.frame(&self.sealer, place, title)
    }
}
