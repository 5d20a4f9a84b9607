//! Members that have stopped serving because a quorum has other data.
use varve_proto::rpc::OUTVOTED;

use super::{Examined, Finding};

pub(super) fn diagnose(member: &Examined<'_>) -> Option<Finding> {
    member
        .status
        .ok()?
        .errors
        .iter()
        .find(|it| *it == OUTVOTED)?;
    let finding = Finding::bad(
        format!(
            "The data of member {} differs from a quorum's",
            member.name()
        ),
        "It keeps its files and its vote, but serves no clients and no snapshots.",
    );
    Some(finding
        .step("Compare its data directory with another member's, using etcd-dump-db diff.")
        .step("If the quorum's data is right, replace this member. Otherwise, remove the members that outvote it."))
}
