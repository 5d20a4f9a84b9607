//! Checks that a voter with a forged value is repaired or stops serving: part of check 1.

use std::time::Instant;

use anyhow::Result;

use super::observe::PROBE;
use super::recover::POLL;
use super::{DEADLINE, REQUEST, World};
use crate::api::Api;
use crate::finding::Symptom;
use crate::model::HistoryId;
use crate::plan::Name;

fn is_outvoted(api: &Api) -> bool {
    let gauge = api.gauge("varve_server_outvoted", PROBE);
    gauge.is_ok_and(|value| value == 1)
}

/// Something that the member does although it is outvoted.
fn service(api: &Api) -> Option<&'static str> {
    let services = [
        (api.responds_locally(PROBE), "serves a read"),
        (api.snapshot(REQUEST).is_ok(), "serves a snapshot"),
        (api.is_ready(PROBE), "is ready"),
    ];
    services.iter().find(|it| it.0).map(|it| it.1)
}

impl World {
    pub(super) fn check_outvoted(&mut self, id: HistoryId) -> Result<()> {
        let Some((name, peers)) = self.forged_minority(id) else {
            return Ok(());
        };
        let (forgeries, deadline) = (
            self.history(id).forgeries.clone(),
            Instant::now() + DEADLINE,
        );
        while !self.has_failed() && self.settle(&peers)?.len() == peers.len() {
            let Ok(endpoint) = self.endpoint(name) else {
                break;
            };
            let problem = if is_outvoted(&endpoint.api) {
                self.log(format_args!("   {name} is outvoted"));
                let service = service(&endpoint.api);
                // A repair ends the verdict just before the gauge shows it.
                self.wait(POLL);
                let service = service.filter(|_| is_outvoted(&endpoint.api));
                service.map(|service| format!("{name} is outvoted, but {service}"))
            } else {
                let pairs = endpoint.api.read_all(REQUEST).unwrap_or_default();
                let is_forged = |value| forgeries.iter().any(|(_, forged)| forged == value);
                let serves_forgery = pairs.iter().any(|pair| is_forged(&pair.value));
                if serves_forgery && Instant::now() < deadline {
                    self.wait(POLL);
                    continue;
                }
                serves_forgery.then(|| format!("{name} keeps serving a value that its peers lack"))
            };
            if let Some(text) = problem {
                self.report(1, Symptom::OutvotedServes, id, text);
            }
            break;
        }
        Ok(())
    }

    /// The voter with a forged value and the other voters, if nothing else keeps those from outvoting it.
    fn forged_minority(&self, id: HistoryId) -> Option<(Name, Vec<Name>)> {
        let history = self.history(id).clone();
        let voters = self.voters_of(id);
        let (forged, peers): (Vec<Name>, Vec<Name>) = voters
            .iter()
            .partition(|name| self.members[*name].contents.harm.forged);
        let &[name] = &forged[..] else {
            return None;
        };
        // An unconfirmed copy of another database has no vote in a comparison.
        let may_have_copies = history.may_send_snapshots || self.settings.may_send_snapshots();
        let is_decidable = peers.len() >= 2
            && voters.len() == history.voters().count()
            && voters.iter().all(|voter| self.is_under_test(*voter))
            && history.harmed.iter().eq([&name])
            && !(history.diverged || history.membership_unknown || may_have_copies)
            && !self.settings.flags.values.contains_key("scrub-rate");
        is_decidable.then_some((name, peers))
    }
}
