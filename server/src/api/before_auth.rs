//! What a member admits while it [waits for authentication](Core::awaits_auth) to be enabled.
//!
//! A caller without root's certificate can check the member, and enable authentication with the root password in the
//! member's settings. It can read no data and change nothing else.
use std::sync::Arc;

use bytes::Bytes;
use varve_machine::auth::password;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{
    AlarmRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserDeleteRequest,
    AuthUserGrantRoleRequest,
};
use varve_proto::rpc::{Code, Method, RpcError, Status};
use varve_rpc::{GATEWAY, RequestCtx, decode};
use varve_settings::protections::RequiredAuth;

use super::auth;
use crate::member::core::Core;

const ROOT: &str = "root";

/// Checks the method of every call.
pub(super) fn check(core: &Core, ctx: &RequestCtx) -> Result<(), Status> {
    let Some(required) = core.awaits_auth() else {
        return Ok(());
    };
    let sets_up = [Method::AuthEnable, Method::MemberAdd].map(Method::service);
    match ctx.method {
        Method::Authenticate
        | Method::AuthStatus
        | Method::HealthCheck
        | Method::HealthList
        | Method::HealthWatch
        | Method::MemberList
        | Method::Status
        // `prepare` checks the requests of these.
        | Method::Alarm
        | Method::AuthEnable
        | Method::RoleAdd
        | Method::UserAdd
        | Method::UserGrantRole => Ok(()),
        // Setup scripts wait for `etcdctl endpoint health`, which takes exactly this error for a healthy member.
        Method::Range => Err(RpcError::PermissionDenied.into()),
        method if has_root_certificate(ctx) && sets_up.contains(&method.service()) => Ok(()),
        _ => Err(refusal(required)),
    }
}

/// Checks the request of an administrative call. Before one that adds root with the right password, deletes an older root.
pub(super) async fn prepare(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    message: &Bytes,
) -> Result<(), Status> {
    // The member would stop serving, and anonymous requests that are already proposed would be applied.
    if ctx.method == Method::AuthDisable
        && let Some(required) = &core.config().required_auth
    {
        let text = format!(
            "this member requires authentication because of {}: to disable it, first restart the members without that setting",
            required.setting()
        );
        return Err(Status::new(Code::FailedPrecondition, text));
    }
    let Some(required) = core.awaits_auth().filter(|_| !has_root_certificate(ctx)) else {
        return Ok(());
    };
    let is_admitted = match ctx.method {
        Method::Alarm => decode::<AlarmRequest>(message.clone())?.action() == AlarmAction::Get,
        Method::RoleAdd => decode::<AuthRoleAddRequest>(message.clone())?.name == ROOT,
        Method::UserGrantRole => {
            let grant: AuthUserGrantRoleRequest = decode(message.clone())?;
            grant.user == ROOT && grant.role == ROOT
        }
        Method::UserAdd => {
            let user: AuthUserAddRequest = decode(message.clone())?;
            let is_root =
                user.name == ROOT && !user.options.is_some_and(|options| options.no_password);
            if is_root {
                if !is_root_password(core, required, user.password).await? {
                    return Err(wrong_password(required, "wrong password for root"));
                }
                delete_root(core, ctx).await?;
            }
            is_root
        }
        // An existing root user with another password could belong to an untrusted client.
        Method::AuthEnable if has_root_user(core, required).await? => true,
        Method::AuthEnable => {
            let problem = "the root user is missing or has another password";
            return Err(wrong_password(required, problem));
        }
        _ => return check(core, ctx),
    };
    if is_admitted {
        Ok(())
    } else {
        Err(refusal(required))
    }
}

fn refusal(required: &RequiredAuth) -> Status {
    Status::new(Code::PermissionDenied, required.to_string())
}

fn wrong_password(required: &RequiredAuth, problem: &str) -> Status {
    if !required.has_password() {
        return refusal(required);
    }
    let text = format!(
        "{problem}: add root with the password in this member's {}",
        required.setting()
    );
    Status::new(Code::PermissionDenied, text)
}

/// With the gateway's metadata, the certificate is the gateway's.
fn has_root_certificate(ctx: &RequestCtx) -> bool {
    ctx.peer.common_name.as_deref() == Some(ROOT) && !ctx.headers.contains_key(GATEWAY)
}

/// Compares through bcrypt, so that a guess costs as much as a login, and its duration reveals nothing.
async fn is_root_password(
    core: &Core,
    required: &RequiredAuth,
    typed: String,
) -> Result<bool, Status> {
    let cost = core.config().auth.bcrypt_cost;
    let hash = core.hash(move || password::hash(&typed, cost)).await?;
    let hash = hash.map_err(|error| Status::unknown(error.to_string()))?;
    let is_right = is_hash_of_root_password(core, required, hash.into()).await?;
    if !is_right {
        tracing::warn!(
            "refused to add the root user with a password that the settings do not have"
        );
    }
    Ok(is_right)
}

/// Whether the root user exists, and has the password in the settings.
async fn has_root_user(core: &Core, required: &RequiredAuth) -> Result<bool, Status> {
    // It may have been added through another member.
    core.linearizable_read().await?;
    let hash = core.auth().rules().stored_hash(ROOT).unwrap_or_default();
    is_hash_of_root_password(core, required, hash).await
}

async fn is_hash_of_root_password(
    core: &Core,
    required: &RequiredAuth,
    hash: Bytes,
) -> Result<bool, Status> {
    let owned = required.clone();
    let compare = move || {
        let expected = owned.root_password();
        expected.map(|it| it.is_some_and(|it| password::matches(it.as_str(), &hash)))
    };
    core.hash(compare).await?.map_err(|error| {
        let text = format!("the member failed to read {}: {error}", required.setting());
        Status::new(Code::FailedPrecondition, text)
    })
}

async fn delete_root(core: &Arc<Core>, ctx: &RequestCtx) -> Result<(), Status> {
    let name = ROOT.to_owned();
    match auth::call(core, ctx, &AuthUserDeleteRequest { name }).await {
        Err(status) if status.message() != RpcError::UserNotFound.text() => Err(status),
        _ => Ok(()),
    }
}
