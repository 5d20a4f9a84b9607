//! Whether the members' clocks agree with this machine's.
use std::time::Duration;

use varve_diagnosis::Finding;
use varve_survey::Seen;

use super::report::Report;

/// The tolerance. An HTTP date has whole seconds, and a server may cache it.
const CLOCK_SECONDS: u64 = 2;

pub(super) fn judge(seen: &[Seen], report: &mut Report) {
    let mut clocks = 0;
    let mut are_right = true;
    for member in seen {
        let reply = match &member.reply {
            Ok(reply) => reply,
            Err(why) => {
                if member.status.is_ok() {
                    let what = format!("Member {}: failed to read metrics", member.name());
                    let why = format!("Disk and clock checks were skipped: {why}.");
                    report.add(Finding::note(what, why));
                }
                continue;
            }
        };
        let date = reply.date.as_ref();
        let Some(date) = date.and_then(|date| httpdate::parse_http_date(date).ok()) else {
            continue;
        };
        clocks += 1;
        // The member read its clock at some point between the request and the response.
        let behind = reply.sent.duration_since(date).unwrap_or_default();
        let ahead = date.duration_since(reply.received).unwrap_or_default();
        let off = behind.max(ahead);
        if off > Duration::from_secs(CLOCK_SECONDS) {
            are_right = false;
            let (name, off) = (member.name(), off.as_secs());
            let found = Finding::bad(
                format!("Member {name}: clock differs from the local clock by {off} s"),
                "Clock skew affects certificate validation, token expiry and log timestamps.",
            );
            report.add(found.step("Synchronize clocks with NTP."));
        }
    }
    if clocks > 0 && are_right {
        report.good(format!("No clock skew detected ({clocks} checked)"));
    }
}

#[cfg(test)]
mod tests;
