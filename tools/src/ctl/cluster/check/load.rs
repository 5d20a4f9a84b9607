//! The load of both checks: puts of random keys below a prefix, and what is cleaned up behind them.
use bytes::Bytes;
use varve_client::proto::etcdserverpb::{CompactionRequest, DefragmentRequest, RangeRequest};
use varve_client::{Client, Error, delete_prefix, range_prefix};

use super::Common;
use crate::bench::{Load, Operation, Recorder};
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::say;

/// Puts, and how many connections share them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) clients: usize,
    pub(super) puts: u64,
    /// 0: as many as the server takes.
    pub(super) puts_per_second: u32,
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
}

struct Puts {
    client: Client,
    prefix: String,
    key_bytes: usize,
    value: Bytes,
}

impl Operation for Puts {
    async fn call(&mut self, _: u64) -> Result<(), Error> {
        let mut key = self.prefix.clone().into_bytes();
        key.extend(fastrand::u64(..).to_be_bytes());
        key.resize(self.prefix.len() + self.key_bytes, 0);
        self.client.put(key, self.value.clone()).await?;
        Ok(())
    }
}

/// Runs the load on a prefix that must be empty.
pub(super) async fn run(context: &Context, plan: Plan, prefix: &str) -> Result<Recorder, Failure> {
    let clients: Result<Vec<Client>, Failure> =
        (0..plan.clients).map(|_| context.client()).collect();
    let clients = clients?;
    let Some(first) = clients.first() else {
        return Err(Failure::arguments("the check requires at least one client"));
    };
    let any = RangeRequest {
        limit: 1,
        ..range_prefix(prefix.to_owned())
    };
    if !checked(first, first.range(any).await)?.kvs.is_empty() {
        let text = format!(
            "prefix {prefix:?} has keys. Delete with 'varvectl del --prefix {prefix}' first"
        );
        return Err(Failure::new(Exit::Input, text));
    }
    let clients = clients.into_iter().map(|client| Puts {
        client,
        prefix: prefix.to_owned(),
        key_bytes: plan.key_bytes,
        value: vec![0; plan.value_bytes].into(),
    });
    let failed = |error: anyhow::Error| Failure::new(Exit::Error, format_args!("{error:#}"));
    let load = Load::at_rate(plan.puts, plan.puts_per_second, None).map_err(failed)?;
    load.run(clients.collect()).await.map_err(failed)
}

/// Deletes what was written, and gives its space back if that is asked for.
pub(super) async fn clean_up(
    context: &Context,
    common: &Common,
    prefix: &str,
) -> Result<(), Failure> {
    let client = context.patient_client()?;
    let deletion = client.delete_range(delete_prefix(prefix.to_owned()));
    let deleted = context.while_reachable(&client, deletion).await?;
    if common.auto_compact {
        let revision = deleted.header.map_or(0, |header| header.revision);
        say(format_args!("Compacting with revision {revision}"))?;
        let request = CompactionRequest {
            revision,
            physical: true,
        };
        context
            .while_reachable(&client, client.compact(request))
            .await?;
        say(format_args!("Compacted with revision {revision}"))?;
    }
    if common.auto_defrag {
        for endpoint in &context.global.endpoints {
            say(format_args!("Defragmenting {endpoint:?}"))?;
            let member = context.at_endpoint(&client, endpoint)?;
            let request = member.defragment(DefragmentRequest {});
            context.while_reachable(&member, request).await?;
            say(format_args!("Defragmented {endpoint:?}"))?;
        }
    }
    Ok(())
}

/// Prints the errors of a run; returns whether there were none.
pub(super) fn had_no_errors(recorder: &Recorder) -> Result<bool, Failure> {
    if recorder.failed() == 0 {
        return Ok(true);
    }
    say("FAIL: too many errors")?;
    for (text, count) in recorder.errors() {
        say(format_args!("FAIL: ERROR({text}) -> {count}"))?;
    }
    Ok(false)
}
