//! Writes over a faulty peer transport. Check 1 finds a write that is applied twice.

use std::time::Instant;

use anyhow::Result;

use super::observe::PROBE;
use super::{SHORT_DEADLINE, World, require};
use crate::plan::Name;

const WRITES: usize = 90;

impl World {
    pub(super) fn lose_responses(&mut self, name: Name) -> Result<()> {
        require(
            self.settings.has_plaintext_proxy(),
            "no proxy can read the peer traffic",
        )?;
        let serving = self.settle(&self.cluster_of(name)?)?;
        require(serving.len() > 1, "fewer than two members serve")?;
        let endpoints = serving
            .iter()
            .map(|name| self.endpoint(*name))
            .collect::<Result<Vec<_>>>()?;

        self.network.loss.start();
        let began = Instant::now();
        let acknowledged = endpoints
            .iter()
            .cycle()
            .take(WRITES)
            .take_while(|_| began.elapsed() < SHORT_DEADLINE)
            .filter(|endpoint| self.clients.write(endpoint, PROBE).is_ok())
            .count();
        let lost = self.network.loss.stop();
        self.log(format_args!(
            "   {acknowledged} writes succeeded, and {lost} responses were lost"
        ));
        Ok(())
    }
}
