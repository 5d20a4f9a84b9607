//! Makes maintenance calls, and checks that each has its effect: check 15.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;
use varve_testkit::try_wait_for;

use super::{DEADLINE, REQUEST, SHORT_DEADLINE, World, skip};
use crate::api::{items, number};
use crate::finding::Symptom;
use crate::plan::{Bug, Name};
use crate::record;

/// The time from a start to the first scrub, which ends with a comparison of the members.
const FIRST_SCRUB: Duration = Duration::from_secs(10);
/// Several times the live data of the longest plan, and half of the garbage that a scenario writes.
const DEFRAGMENTED_BYTES: u64 = 2 << 20;
pub(super) const NO_SPACE: &str = "database space exceeded";

impl World {
    pub(super) fn maintain(&mut self, name: Name, delay: Duration) -> Result<()> {
        let cluster = self.healthy_cluster(name)?;
        self.restart_with(name, Vec::new())?;
        let due = Instant::now() + FIRST_SCRUB + delay;
        self.write_garbage(name)?;
        self.wait(due.saturating_duration_since(Instant::now()));
        for member in cluster {
            self.reclaim_space(member)?;
        }
        self.cycle_alarm(name)
    }

    /// Compacts and defragments a healthy member. No client holds a read, so the server has no reason to refuse.
    pub(super) fn reclaim_space(&self, name: Name) -> Result<()> {
        self.compact(name, true).map_err(skip)?;
        if let Err(error) = self.defragment(name, true, DEADLINE) {
            self.report_maintenance(name, &format!("a defragmentation failed: {error:#}"));
        }
        Ok(())
    }

    /// Compacts all history. With `physical`, this member has deleted it when the call returns.
    pub(super) fn compact(&self, name: Name, physical: bool) -> Result<()> {
        let api = &self.endpoint(name)?.api;
        let revision = api.put(&record::aged_key(0), "", 0, REQUEST)?;
        let request = json!({"revision": revision, "physical": physical});
        api.call("kv/compaction", &request, SHORT_DEADLINE)?;
        if api.serves_revision(revision - 1, REQUEST) {
            self.report_maintenance(name, &format!("a compaction at revision {revision} succeeded, but an older one is still served"));
        }
        Ok(())
    }

    /// The resulting size is known only if the database `is_compacted`.
    pub(super) fn defragment(
        &self,
        name: Name,
        is_compacted: bool,
        timeout: Duration,
    ) -> Result<()> {
        let api = &self.endpoint(name)?.api;
        if self.settings.bug != Some(Bug::IgnoresDefragmentation) {
            api.call("maintenance/defragment", &json!({}), timeout)?;
        }
        let size = number(&api.call("maintenance/status", &json!({}), timeout)?["dbSize"]);
        self.log(format_args!("   defragmented {name} to {size} bytes"));
        if is_compacted && size > DEFRAGMENTED_BYTES {
            self.report_maintenance(
                name,
                &format!("a defragmentation succeeded, but the database still has {size} bytes"),
            );
        }
        Ok(())
    }

    /// Raises and disarms NOSPACE. Puts must be rejected only in between.
    fn cycle_alarm(&self, name: Name) -> Result<()> {
        let endpoint = self.endpoint(name)?;
        let (id, _) = self.list_members(&endpoint).map_err(skip)?;
        let alarm = |action| {
            let request = json!({"action": action, "memberID": id.to_string(), "alarm": "NOSPACE"});
            endpoint
                .api
                .call("maintenance/alarm", &request, SHORT_DEADLINE)
        };
        let put = || self.clients.write(&endpoint, REQUEST);
        let check = || {
            ensure!(
                alarm("ACTIVATE").is_err() || put().is_err(),
                "a put succeeded after NOSPACE was raised"
            );
            // An election can fail the request, and no later step works while the alarm is active.
            ensure!(
                try_wait_for(DEADLINE, || alarm("DEACTIVATE").ok()).is_some(),
                "NOSPACE cannot be disarmed"
            );
            let is_listed = alarm("GET").is_ok_and(|list| !items(&list["alarms"]).is_empty());
            let is_rejected = put().is_err_and(|error| error.to_string().contains(NO_SPACE));
            ensure!(
                !is_listed && !is_rejected,
                "NOSPACE is still active after it was disarmed"
            );
            Ok(())
        };
        if let Err(error) = check() {
            self.report_maintenance(name, &error.to_string());
        }
        Ok(())
    }

    pub(super) fn move_leader(&self, from: Name, to: Name) {
        let (Ok(endpoint), Some(before), Some(target)) =
            (self.endpoint(from), self.status(from), self.status(to))
        else {
            return;
        };
        let target = &target["header"]["member_id"];
        let request = json!({"targetID": target});
        // The target may have lost the leadership again, but not in the old term.
        let has_moved = || {
            self.status(from)
                .is_none_or(|now| now["leader"] == *target || now["raftTerm"] != before["raftTerm"])
                .then_some(())
        };
        if endpoint
            .api
            .call("maintenance/transfer-leadership", &request, REQUEST)
            .is_ok()
            && try_wait_for(SHORT_DEADLINE, has_moved).is_none()
        {
            self.report_maintenance(
                from,
                &format!("a leadership transfer to {to} succeeded, but there was no election"),
            );
        }
    }

    fn report_maintenance(&self, name: Name, problem: &str) {
        let history = self.members[&name].history();
        self.report(
            15,
            Symptom::MaintenanceFailed,
            history,
            format!("on {name}, {problem}"),
        );
    }
}
