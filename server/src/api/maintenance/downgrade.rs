//! Downgrade: has the cluster go back by one release, so that its members can be restarted as that release.
//!
//! This only records what is asked for; the leader acts on it (`duties/versions.rs`).
//! Source: etcd `server/etcdserver/v3_server.go` (Downgrade) and `server/etcdserver/version/version.go`.
use varve_machine::apply::compat::{Minor, minor, one_below};
use varve_machine::auth::Identity;
use varve_proto::etcdserverpb::downgrade_request::DowngradeAction;
use varve_proto::etcdserverpb::{DowngradeRequest, DowngradeResponse};
use varve_proto::membershippb::DowngradeInfoSetRequest;
use varve_proto::rpc::{RpcError, Status};
use varve_rpc::EncodedMessage;

use crate::api::header;
use crate::member::core::Core;

/// Validates, begins or ends a downgrade.
pub(in crate::api) async fn downgrade(
    core: &Core,
    request: DowngradeRequest,
) -> Result<EncodedMessage, Status> {
    let is_36 = core.config().compat.has_36_fields();
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate) => {
            validate(core, &request.version).await?;
        }
        Ok(DowngradeAction::Enable) => {
            let target = validate(core, &request.version)
                .await
                .inspect_err(|error| tracing::warn!(%error, "reject downgrade request"))?;
            let (major, minor) = target;
            set(core, true, format!("{major}.{minor}.0")).await?;
        }
        Ok(DowngradeAction::Cancel) => match cancel(core).await {
            // etcd 3.6 keeps it to itself, whatever it is.
            Err(error) if is_36 => tracing::warn!(%error, "failed to cancel downgrade"),
            outcome => outcome?,
        },
        Err(_) => return Err(Status::unknown("etcdserver: unknown method")),
    }
    let agreed = core
        .cluster_version()
        .ok_or(RpcError::ClusterVersionUnavailable)?;
    let version = match minor(&agreed) {
        Some((major, minor)) if is_36 => format!("{major}.{minor}"),
        _ => agreed,
    };
    Ok(EncodedMessage::encode(&DowngradeResponse {
        header: Some(header::message(&core.header(), core.store().revision())),
        version,
    }))
}

/// The release to go to, if the cluster can.
async fn validate(core: &Core, version: &str) -> Result<Minor, Status> {
    let target = target(version).ok_or(RpcError::WrongDowngradeVersionFormat)?;
    core.linearizable_read().await?;
    let agreed = core
        .cluster_version()
        .ok_or(RpcError::ClusterVersionUnavailable)?;
    if minor(&agreed).and_then(one_below) != Some(target) {
        return Err(RpcError::InvalidDowngradeTargetVersion.into());
    }
    if core.downgrade().await?.target().is_some() {
        return Err(RpcError::DowngradeInProcess.into());
    }
    Ok(target)
}

async fn cancel(core: &Core) -> Result<(), Status> {
    core.linearizable_read().await?;
    if core.downgrade().await?.target().is_none() {
        return Err(RpcError::NoInflightDowngrade.into());
    }
    set(core, false, String::new()).await
}

async fn set(core: &Core, enabled: bool, ver: String) -> Result<(), Status> {
    let oldest = core.oldest_release_for_downgrade().await?;
    let request = DowngradeInfoSetRequest { enabled, ver };
    core.process_at(oldest, &Identity::default(), &request)
        .await
        .map(drop)
}

/// Major and minor of `X.Y` or `X.Y.Z`; what follows a dash or a plus in the latter counts for nothing.
fn target(version: &str) -> Option<Minor> {
    let mut parts = version.splitn(3, '.');
    let (major, minor) = (number(parts.next()?)?, number(parts.next()?)?);
    if let Some(patch) = parts.next() {
        number(patch.split(['-', '+']).next()?)?;
    }
    Some((major, minor))
}

fn number(digits: &str) -> Option<u32> {
    let all = digits.bytes().all(|b| b.is_ascii_digit());
    digits.parse().ok().filter(|_| all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_two_numbers_or_three() {
        for (text, expected) in [
            ("3.5", Some((3, 5))),
            ("3.5.0", Some((3, 5))),
            ("3.5.17", Some((3, 5))),
            ("3.5.0-rc.1+x", Some((3, 5))),
            ("", None),
            ("3", None),
            ("v3.5", None),
            ("3.5.", None),
            ("3.5-rc", None),
            ("3.5.1.2", None),
            ("3.+5", None),
            (" 3.5", None),
        ] {
            assert_eq!(target(text), expected, "{text:?}");
        }
    }
}
