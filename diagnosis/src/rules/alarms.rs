//! Alarms, which stand until somebody clears them.
use varve_proto::etcdserverpb::{AlarmMember, AlarmType};

use super::{Examined, Finding};

pub(super) fn diagnose(members: &[Examined<'_>], alarms: &[AlarmMember]) -> Vec<Finding> {
    if alarms.is_empty() {
        return vec![Finding::good("No active alarms")];
    }
    let raised = alarms.iter().map(|alarm| Finding {
        alarm: Some(*alarm),
        ..raised(*alarm, members)
    });
    raised.collect()
}

fn raised(alarm: AlarmMember, members: &[Examined<'_>]) -> Finding {
    let member = members.iter().find(|it| it.member.id == alarm.member_id);
    let name = member.map_or_else(|| format!("{:x}", alarm.member_id), Examined::name);
    match alarm.alarm() {
        AlarmType::Nospace => {
            let status = member.and_then(|member| member.status.ok());
            let revision = match status.and_then(|status| status.header.as_ref()) {
                Some(header) => header.revision.to_string(),
                None => "REVISION".to_owned(),
            };
            Finding::bad(
                format!("Member {name} exceeded its storage quota (NOSPACE)"),
                "The cluster rejects writes until the alarm is disarmed.",
            )
            .step("Delete unneeded keys or increase --quota-backend-bytes. The console's Space page and `varvectl doctor` show usage by prefix.")
            .step(format!("varvectl compaction {revision}"))
            .step("varvectl defrag --cluster")
            .step("varvectl alarm disarm")
        }
        AlarmType::Corrupt => Finding::bad(
            format!("Member {name} has inconsistent data (CORRUPT)"),
            "Stop sending client requests to this member.",
        )
        .step("varvectl endpoint hashkv --cluster")
        .step("Remove the member whose hash differs, delete its data directory, and add it again."),
        AlarmType::None => Finding::bad(
            format!("Member {name} has an unknown alarm"),
            "The alarm type was introduced in a newer release.",
        )
        .step("varvectl alarm list"),
    }
}
