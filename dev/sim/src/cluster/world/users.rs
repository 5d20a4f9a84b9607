//! Who asks, and what may be done by whom.

use bytes::Bytes;
use varve_proto::authpb::{Permission, UserAddOptions};
use varve_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserDeleteRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
};
use varve_proto::rpc::RpcError;
use varve_server::stepped::{AuthRequest, ROOT, Reply, Request};

use super::World;
use crate::check::{Checked, Property, Violation};
use crate::cluster::clients::{Asked, Pending, range_of};
use crate::cluster::plan::{Change, Keys, PASSWORDS};
use crate::history::{Call, Span, Write};
use crate::rng::draw;

/// Users, and roles, by their numbers.
const NAMES: [&str; 4] = [ROOT, "ann", "ben", "eve"];

/// What draws are for.
const USERS: u64 = 4 << 32;

/// Requests without permission are refused with one of these.
const REFUSALS: [RpcError; 3] = [
    RpcError::PermissionDenied,
    RpcError::AuthOldRevision,
    RpcError::UserEmpty,
];

impl World<'_> {
    /// Whose request this is. Most are root's, and all that others depend on.
    pub(super) fn user_of(&self, asked: &Asked, number: u64) -> &'static str {
        let is_free = match asked {
            Asked::Account(by) => return name(*by),
            Asked::Operation(Call::Write(Write::Put { lease, .. })) => *lease == 0,
            Asked::Operation(_) => true,
            _ => false,
        };
        let roll = draw(self.plan.seed, USERS, number);
        if is_free && self.healing.is_none() && roll % 10 < 4 {
            name(1 + (roll >> 32) % 3)
        } else {
            ROOT
        }
    }

    /// An entry that an answer has to know of: all that was applied anywhere, or at this member if its own state
    /// will do.
    pub(super) fn known_to(&self, id: u64, asked: &Asked) -> u64 {
        let serializable = matches!(
            asked,
            Asked::Operation(Call::Range {
                serializable: true,
                ..
            })
        );
        match self.member(id).filter(|_| serializable) {
            Some(member) => member.node().status().applied,
            None => self.ledger(id).last(),
        }
    }

    /// A read is answered if its user may read, and refused if he may not: as of some moment since it began. What
    /// goes through the log is judged at its index.
    pub(super) fn check_permission(&mut self, pending: &Pending, reply: &Reply) -> Checked {
        let refused = reply.as_ref().is_err_and(|status| {
            let mut refusals = REFUSALS.iter();
            refusals.any(|refusal| refusal.text() == status.message())
        });
        self.stats.refused += u64::from(refused);
        let Asked::Operation(Call::Range { span, .. }) = &pending.asked else {
            return Ok(());
        };
        if reply.is_err() && !refused {
            return Ok(());
        }
        let (user, range) = (pending.user, range_of(span));
        let ledger = self.ledger(pending.slot);
        if ledger
            .permissions
            .was(!refused, user, &range, pending.since)
        {
            return Ok(());
        }
        let what = format!(
            "{user} reads {span} at {} since index {}: {reply:?}",
            pending.slot, pending.since
        );
        Err(Violation::new(Property::Permissions, what))
    }

    /// A user asks for a change of users, roles or permissions.
    pub(super) fn change_accounts(&mut self, id: u64, by: u64, change: Change) -> Checked {
        self.call(id, Asked::Account(by), Request::Auth(request(change)))
    }
}

fn name(number: u64) -> &'static str {
    let number = usize::try_from(number).unwrap_or(0);
    NAMES[number % NAMES.len()]
}

fn request(change: Change) -> AuthRequest {
    let name = |number| name(number).to_owned();
    match change {
        Change::Enable => AuthRequest::Enable,
        Change::Disable => AuthRequest::Disable,
        Change::AddUser { user } => AuthRequest::UserAdd(AuthUserAddRequest {
            name: name(user),
            options: Some(UserAddOptions { no_password: false }),
            hashed_password: password(user),
            ..AuthUserAddRequest::default()
        }),
        Change::DeleteUser { user } => {
            AuthRequest::UserDelete(AuthUserDeleteRequest { name: name(user) })
        }
        Change::ChangePassword { user, to } => {
            AuthRequest::UserChangePassword(AuthUserChangePasswordRequest {
                name: name(user),
                hashed_password: password(to),
                ..AuthUserChangePasswordRequest::default()
            })
        }
        Change::AddRole { role } => AuthRequest::RoleAdd(AuthRoleAddRequest { name: name(role) }),
        Change::DeleteRole { role } => {
            AuthRequest::RoleDelete(AuthRoleDeleteRequest { role: name(role) })
        }
        Change::GrantRole { user, role } => AuthRequest::UserGrantRole(AuthUserGrantRoleRequest {
            user: name(user),
            role: name(role),
        }),
        Change::RevokeRole { user, role } => {
            AuthRequest::UserRevokeRole(AuthUserRevokeRoleRequest {
                name: name(user),
                role: name(role),
            })
        }
        Change::Grant { role, keys, kind } => {
            let (key, range_end) = range(keys);
            AuthRequest::RoleGrantPermission(AuthRoleGrantPermissionRequest {
                name: name(role),
                perm: Some(Permission {
                    perm_type: kind,
                    key,
                    range_end,
                }),
            })
        }
        Change::Revoke { role, keys } => {
            let (key, range_end) = range(keys);
            AuthRequest::RoleRevokePermission(AuthRoleRevokePermissionRequest {
                role: name(role),
                key,
                range_end,
            })
        }
    }
}

fn password(number: u64) -> String {
    let number = usize::try_from(number).unwrap_or(0);
    PASSWORDS[number % PASSWORDS.len()].0.to_owned()
}

fn range(keys: Keys) -> (Bytes, Bytes) {
    range_of(&match keys {
        Keys::One(key) => Span::Key(crate::cluster::clients::name(key)),
        Keys::Clients => Span::Prefix(Bytes::from_static(b"k")),
        Keys::All => Span::Prefix(Bytes::new()),
    })
}
