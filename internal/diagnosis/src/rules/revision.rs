//! Revisions that some clients cannot represent.
use super::{Examined, Finding};

/// The first revision of 15 digits. Lua's JSON encoder keeps 14, so clients such as APISIX would round it.
pub const REVISION_LIMIT: i64 = 100_000_000_000_000;

pub const LONG_REVISION_EFFECT: &str = "Lua clients such as APISIX round it, so their watches miss changes and their \
    guarded writes fail. Kubernetes and gRPC clients are not affected.";
pub const LONG_REVISION_REMEDY: &str = "If you have such clients, stop all clients, and copy the keys to a new, empty cluster \
    with `varvectl export` and `varvectl import`. Create its users and roles again, and then start the clients.";

/// Only a note, because most clients are not affected, and the remedy needs an outage.
pub(super) fn diagnose(members: &[Examined<'_>]) -> Option<Finding> {
    let headers = members.iter().filter_map(|it| it.status.ok()?.header);
    let revision = headers.map(|header| header.revision).max()?;
    (revision >= REVISION_LIMIT).then(|| {
        Finding::note(
            format!("Revision {revision} has over 14 digits, as after a recovery by Varve 0.5"),
            LONG_REVISION_EFFECT,
        )
        .step(LONG_REVISION_REMEDY)
    })
}
