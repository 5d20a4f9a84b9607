//! `doctor`: what is wrong with a cluster, and what to do about it.
mod certificates;
mod clocks;
mod integrity;
mod report;
mod space;

use clap::Args;
use varve_client::proto::etcdserverpb::AlarmRequest;
use varve_diagnosis::{Examined, Finding, diagnose};

use super::survey;
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::http::Http;
use report::Report;

/// Checks cluster health and suggests fixes.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// Maximum number of keys to scan for space usage (0 skips the scan).
    #[arg(long, default_value_t = 1_000_000)]
    keys: usize,
}

impl Doctor {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.client()?;
        let http = Http::new(&context.global)?;
        let members = survey::members(&client).await?;
        let seen = survey::look(context, &client, &http, &members).await;
        let mut report = Report::default();
        let alarms = client.alarm(AlarmRequest::default()).await;
        if alarms.is_err() {
            let found = Finding::bad(
                "Failed to list alarms",
                "The cluster may have lost quorum, or this user may lack permission.",
            );
            report.add(found.step("If authentication is enabled, use --user root."));
        }
        let alarms = alarms.ok().map(|answer| answer.alarms);
        let examined = seen.iter().map(|seen| Examined {
            member: &seen.member,
            status: seen.status.as_ref().map_err(String::as_str),
            metrics: seen.reply.is_ok().then_some(&seen.metrics),
        });
        let found = diagnose(&examined.collect::<Vec<_>>(), alarms.as_deref());
        report.findings.extend(found);
        clocks::judge(&seen, &mut report);
        certificates::judge(&seen, &mut report);
        integrity::judge(&client, &seen, &mut report).await;
        if self.keys > 0 {
            space::judge(&client, self.keys, &mut report).await;
        }
        report.print()
    }
}
