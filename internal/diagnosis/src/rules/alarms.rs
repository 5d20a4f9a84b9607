//! Alarms, which stand until somebody clears them.
use varve_proto::etcdserverpb::{AlarmMember, AlarmType};

use super::{Cluster, Examined, Finding};
use crate::remedy::Remedy;

pub(super) fn diagnose(
    members: &[Examined<'_>],
    alarms: &[AlarmMember],
    cluster: &Cluster,
) -> Vec<Finding> {
    if alarms.is_empty() {
        return vec![Finding::good("No active alarms")];
    }
    // A corrupt cluster rejects the compaction that NOSPACE needs.
    let mut alarms = alarms.to_vec();
    alarms.sort_by_key(|alarm| alarm.alarm() != AlarmType::Corrupt);
    let raised = alarms.iter().map(|alarm| Finding {
        // Disarming an alarm needs quorum.
        alarm: cluster.has_quorum.then_some(*alarm),
        ..raised(*alarm, members, cluster)
    });
    raised.collect()
}

fn raised(alarm: AlarmMember, members: &[Examined<'_>], cluster: &Cluster) -> Finding {
    let member = members.iter().find(|it| it.member.id == alarm.member_id);
    let name = member.map_or_else(|| format!("{:x}", alarm.member_id), Examined::name);
    match alarm.alarm() {
        AlarmType::Nospace => {
            let finding = Finding::bad(
                format!("Member {name} exceeded its storage quota (NOSPACE)"),
                format!(
                    "The cluster rejects writes until the alarm is disarmed.{}",
                    cluster.growth
                ),
            );
            let steps = [
                "Delete unneeded keys or increase --quota-backend-bytes. Then discard the history, which undo reads, and resume writes:",
                &Remedy::FreeSpace.for_cluster(),
            ];
            cluster.advise(finding, &steps)
        }
        AlarmType::Corrupt => {
            let finding = Finding::bad(
                format!("Member {name} has inconsistent data (CORRUPT)"),
                "Stop sending client requests to this member.",
            );
            cluster.advise(
                finding,
                &[
                    &Remedy::CompareHashes.for_cluster(),
                    "Replace the member whose hash differs. See 'Data inconsistency' in the guide.",
                ],
            )
        }
        AlarmType::None => {
            let finding = Finding::bad(
                format!("Member {name} has an unknown alarm"),
                "The alarm type was introduced in a newer release.",
            );
            cluster.advise(finding, &[&Remedy::ListAlarms.for_cluster()])
        }
    }
}
