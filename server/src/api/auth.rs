//! Auth: users, roles, permissions, and logging in.
//!
//! Every call goes through the log, also those that only read, as in etcd. Passwords are hashed before, so
//! that the log holds no plaintext unless etcd 3.4 may have to apply it.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use varve_machine::apply::Applied;
use varve_machine::auth::{AuthOutcome, password};
use varve_machine::propose::Proposable;
use varve_proto::etcdserverpb::{
    AuthEnableResponse, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGetResponse, AuthUserListResponse,
    AuthenticateResponse,
};
use varve_proto::rpc::{Method, Status};
use varve_rpc::{EncodedMessage, RequestCtx};

use super::header;
use super::kv::unexpected;
use crate::config::CompatVersion;
use crate::member::core::Core;

/// Carries out one call of the service.
pub(super) async fn call(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: &dyn Proposable,
) -> Result<EncodedMessage, Status> {
    let mut who = core.identify(ctx).await?;
    if ctx.method == Method::AuthStatus && core.config().compat >= CompatVersion::V37 {
        // Since etcd 3.7 everybody may ask, so that a client learns that it has to log in.
        who = core.itself();
    }
    let oldest = core.oldest_release().await?;
    let (revision, outcome) = match core.process_at(oldest, &who, request).await? {
        Applied::Auth { revision, outcome } => (revision, outcome),
        other => return Err(unexpected(&other)),
    };
    let header = Some(header::message(&core.header(), revision));
    Ok(match outcome {
        // All answers without content are alike.
        AuthOutcome::Done | AuthOutcome::Authenticated { .. } => {
            EncodedMessage::encode(&AuthEnableResponse { header })
        }
        AuthOutcome::Status { enabled, revision } => EncodedMessage::encode(&AuthStatusResponse {
            header,
            enabled,
            auth_revision: revision,
        }),
        AuthOutcome::Permissions(perm) => {
            EncodedMessage::encode(&AuthRoleGetResponse { header, perm })
        }
        AuthOutcome::Names(names) => match ctx.method {
            Method::UserGet => EncodedMessage::encode(&AuthUserGetResponse {
                header,
                roles: names,
            }),
            Method::UserList => EncodedMessage::encode(&AuthUserListResponse {
                header,
                users: names,
            }),
            _ => EncodedMessage::encode(&AuthRoleListResponse {
                header,
                roles: names,
            }),
        },
    })
}

/// `AuthenticateRequest`. Before 3.7, etcd accepts passwords that are not UTF-8, and their users must still log in.
#[derive(prost::Message)]
pub(super) struct Login {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    password: bytes::Bytes,
}

pub(super) async fn authenticate(
    core: &Arc<Core>,
    request: Login,
) -> Result<EncodedMessage, Status> {
    let token = core.log_in(request.name, request.password).await?;
    Ok(EncodedMessage::encode(&AuthenticateResponse {
        header: Some(header::message(&core.header(), core.store().revision())),
        token,
    }))
}

pub(super) async fn user_add(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    mut request: AuthUserAddRequest,
) -> Result<EncodedMessage, Status> {
    let plaintext = std::mem::take(&mut request.password);
    request.hashed_password.clear();
    if !request.options.is_some_and(|o| o.no_password) {
        (request.password, request.hashed_password) = logged_password(core, plaintext).await?;
    }
    call(core, ctx, &request).await
}

pub(super) async fn user_change_password(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    mut request: AuthUserChangePasswordRequest,
) -> Result<EncodedMessage, Status> {
    if !request.password.is_empty() {
        (request.password, request.hashed_password) =
            logged_password(core, request.password).await?;
    } else if let Some(hash) = password::decode_hash(&request.hashed_password) {
        // Varve 0.2 applies only canonical base64.
        request.hashed_password = STANDARD.encode(hash);
    }
    call(core, ctx, &request).await
}

/// The plaintext and the hash for an entry. etcd 3.4 reads only the former, and later releases prefer the latter.
async fn logged_password(core: &Core, typed: String) -> Result<(String, String), Status> {
    let plaintext = match core.oldest_release().await? {
        CompatVersion::V34 => typed.clone(),
        _ => String::new(),
    };
    let cost = core.config().auth.bcrypt_cost;
    let hash = core.hash(move || password::hash(&typed, cost)).await?;
    let hash = hash.map_err(|e| Status::unknown(e.to_string()))?;
    Ok((plaintext, STANDARD.encode(hash)))
}
