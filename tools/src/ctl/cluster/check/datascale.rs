//! `check datascale`: the memory that a server takes for many keys.
use varve_diagnosis::Metrics;

use super::load::{self, Plan};
use super::{Common, Size};
use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::output::say;

/// Bytes of a pair: half in the key, half in the value.
const PAIR_BYTES: usize = 1024;

fn plan(size: Size) -> Plan {
    let (puts, clients) = match size {
        Size::Small => (10_000, 50),
        Size::Medium => (100_000, 200),
        Size::Large => (1_000_000, 500),
        Size::ExtraLarge => (3_000_000, 1_000),
    };
    Plan {
        clients,
        puts,
        puts_per_second: 0,
        key_bytes: PAIR_BYTES / 2,
        value_bytes: PAIR_BYTES / 2,
    }
}

pub(super) async fn run(context: &Context, common: &Common, prefix: &str) -> Result<(), Failure> {
    let plan = plan(common.size()?);
    let http = Http::new(&context.global)?;
    let before = resident_bytes(context, &http, "before").await?;
    let (puts, clients) = (plan.puts, plan.clients);
    say(format_args!(
        "Start data scale check for work load [{puts} key-value pairs, {PAIR_BYTES} bytes per key-value, {clients} \
         concurrent clients]."
    ))?;
    let recorder = load::run(context, plan, prefix).await?;
    let after = resident_bytes(context, &http, "after").await;
    load::clean_up(context, common, prefix).await?;
    let used = (after? - before) / f64::from(1 << 20);
    if !load::had_no_errors(&recorder)? {
        return Err(Failure::told(1));
    }
    say(format_args!(
        "PASS: Approximate system memory used : {used:.2} MB."
    ))
}

async fn resident_bytes(context: &Context, http: &Http, when: &str) -> Result<f64, Failure> {
    const NAME: &str = "process_resident_memory_bytes";
    let endpoint = context.global.endpoints.first();
    let reply = http
        .get(endpoint.map_or("", String::as_str), "/metrics")
        .await;
    let found = reply.map_err(|why| why.text).and_then(|reply| {
        let found = Metrics::parse(&reply.body).sum(NAME);
        found.ok_or_else(|| "metric not found".to_owned())
    });
    found.map_err(|why| {
        let text = format!("FAIL: Could not read {NAME} {when} the put operations: {why}");
        Failure::new(Exit::Error, text)
    })
}
