//! Runs request shapes with etcd's Go client. `clients/shapes/main.go` describes the exchange.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Map, Value};

use crate::cluster::Cluster;
use crate::programs::{Piped, Program};
use crate::usage::{measure, memory_mib, peak_heap, thread_seconds, wait_until_idle};

/// A client of one cluster's leader. Its first shape must be `load`.
pub(crate) struct ShapeClient {
    client: Piped,
    pids: Vec<u32>,
    leader: u32,
    idle_limit: Duration,
}

impl ShapeClient {
    pub(crate) fn new(program: &Program, cluster: &Cluster, idle_limit: Duration) -> Result<Self> {
        let (pids, leader) = (cluster.pids(), cluster.leader()?);
        let address = cluster.apis()[leader].address();
        Ok(Self {
            client: program.with(format!("-endpoint={address}")).piped()?,
            leader: pids[leader],
            pids,
            idle_limit,
        })
    }

    /// Does a shape's unmeasured setup, and returns its description.
    pub(crate) fn prepare(&mut self, name: &str) -> Result<Value> {
        self.client.send(name)?;
        let shape = self.client.json()?;
        wait_until_idle(&self.pids, self.idle_limit);
        Ok(shape)
    }

    /// Runs and verifies the prepared shape, and adds the results to its description.
    pub(crate) fn run(&mut self, mut shape: Value) -> Result<Value> {
        let (pids, leader) = (self.pids.clone(), self.leader);
        let (heap, applying) = (
            memory_mib(leader, "RssAnon")?,
            thread_seconds(leader, "apply")?,
        );
        let work = || {
            self.advance(&mut shape)?;
            if shape["writes"] == true {
                wait_until_idle(&pids, self.idle_limit);
            }
            memory_mib(leader, "RssAnon")
        };
        let ((after, used), peak) = peak_heap(leader, || measure(&pids, work))?;
        shape["cpu"] = used.cpu.into();
        shape["heap"] = (peak.max(after) - heap).round().into();
        if let (Some(before), Some(after)) = (applying, thread_seconds(leader, "apply")?) {
            shape["apply_cpu"] = (after - before).into();
        }
        self.advance(&mut shape)?;
        Ok(shape)
    }

    fn advance(&mut self, shape: &mut Value) -> Result<()> {
        self.client.send("")?;
        for (name, value) in serde_json::from_str::<Map<_, _>>(&self.client.line()?)? {
            shape[name] = value;
        }
        Ok(())
    }
}
