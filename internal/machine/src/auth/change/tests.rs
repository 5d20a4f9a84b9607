use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use varve_backend::{MemoryEngine, View};
use varve_mvcc::store::Store;
use varve_proto::authpb::UserAddOptions;
use varve_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGrantRoleRequest,
    AuthUserListRequest, AuthUserRevokeRoleRequest,
};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;

use super::*;
use crate::auth::{Access, AuthStore};

/// A store, and the auth state over it, changed as the apply thread changes it.
struct World {
    store: Store,
    auth: AuthStore,
    index: u64,
}

fn load(view: &View) -> AuthStore {
    AuthStore::load(view, Duration::from_mins(5), 4).unwrap()
}

impl World {
    fn new() -> Self {
        let store = Store::open_engine(Arc::new(MemoryEngine::default())).unwrap();
        let auth = load(&store.backend().view());
        Self {
            store,
            auth,
            index: 0,
        }
    }

    fn run(&mut self, who: &str, request: InternalRaftRequest) -> Outcome {
        let who = Identity {
            user: who.to_owned().into(),
            revision: self.auth.rules().revision(),
        };
        self.index += 1;
        let mut txn = self.store.write();
        let entry = Entry {
            index: self.index,
            data: Some(request.encode_to_vec().into()),
            ..Entry::default()
        };
        let outcome = self.auth.apply(&mut txn, &who, &request, &entry, None);
        txn.end();
        outcome.expect("an auth request")
    }

    /// Root, a role that reads "a" to "c", a user who has it, and authentication on.
    fn enabled() -> Self {
        let mut world = Self::new();
        for request in [
            user("root"),
            user("alice"),
            role("reader"),
            grant("reader", "a", "c"),
            give("alice", "reader"),
            give("root", "root"),
            enable(),
        ] {
            assert_eq!(world.run("", request), Ok(AuthOutcome::Done));
        }
        world
    }

    fn reads(&self, user: &str, key: &str) -> Result<(), RpcError> {
        let rules = self.auth.rules();
        let who = Identity {
            user: user.to_owned().into(),
            revision: rules.revision(),
        };
        rules.check(&who, key.as_bytes(), b"", Access::Read)
    }
}

fn request(fill: impl FnOnce(&mut InternalRaftRequest)) -> InternalRaftRequest {
    let mut request = InternalRaftRequest::default();
    fill(&mut request);
    request
}

fn enable() -> InternalRaftRequest {
    request(|r| r.auth_enable = Some(AuthEnableRequest {}))
}

fn user(name: &str) -> InternalRaftRequest {
    let add = AuthUserAddRequest {
        name: name.to_owned(),
        hashed_password: STANDARD.encode("$2a$04$x"),
        ..AuthUserAddRequest::default()
    };
    request(|r| r.auth_user_add = Some(add))
}

fn role(name: &str) -> InternalRaftRequest {
    let name = name.to_owned();
    request(|r| r.auth_role_add = Some(AuthRoleAddRequest { name }))
}

fn give(user: &str, role: &str) -> InternalRaftRequest {
    let (user, role) = (user.to_owned(), role.to_owned());
    request(|r| r.auth_user_grant_role = Some(AuthUserGrantRoleRequest { user, role }))
}

fn grant(role: &str, key: &'static str, range_end: &'static str) -> InternalRaftRequest {
    let grant = AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(Permission {
            perm_type: permission::Type::Read.into(),
            key: Bytes::from_static(key.as_bytes()),
            range_end: Bytes::from_static(range_end.as_bytes()),
        }),
    };
    request(|r| r.auth_role_grant_permission = Some(grant))
}

#[test]
fn authentication_is_enabled_only_with_a_root_that_has_its_role() {
    let mut world = World::new();
    assert_eq!(world.run("", enable()), Err(RpcError::RootUserNotExist));
    world.run("", user("root")).unwrap();
    assert_eq!(world.run("", enable()), Err(RpcError::RootRoleNotExist));
    world.run("", give("root", "root")).unwrap();
    let revision = world.auth.rules().revision();
    world.run("", enable()).unwrap();
    assert!(world.auth.is_enabled());
    assert_eq!(
        world.auth.rules().revision(),
        revision,
        "enabling does not raise it"
    );
}

#[test]
fn only_root_administers_once_authentication_is_on() {
    let mut world = World::enabled();
    assert_eq!(world.run("", role("x")), Err(RpcError::UserEmpty));
    assert_eq!(
        world.run("alice", role("x")),
        Err(RpcError::PermissionDenied)
    );
    assert_eq!(world.run("root", role("x")), Ok(AuthOutcome::Done));
    assert_eq!(
        world.run("root", role("x")),
        Err(RpcError::RoleAlreadyExist)
    );
}

#[test]
fn users_and_holders_of_a_role_see_their_own() {
    let mut world = World::enabled();
    let get = |name: &str| {
        let name = name.to_owned();
        request(|r| r.auth_user_get = Some(AuthUserGetRequest { name }))
    };
    let role = |role: &str| {
        let role = role.to_owned();
        request(|r| r.auth_role_get = Some(AuthRoleGetRequest { role }))
    };
    let roles = Ok(AuthOutcome::Names(vec!["reader".to_owned()]));
    assert_eq!(world.run("alice", get("alice")), roles);
    assert_eq!(
        world.run("alice", get("root")),
        Err(RpcError::PermissionDenied)
    );
    assert_eq!(
        world.run("root", get("nobody")),
        Err(RpcError::UserNotFound)
    );
    assert!(
        matches!(world.run("alice", role("reader")), Ok(AuthOutcome::Permissions(p)) if p.len() == 1)
    );
    assert_eq!(
        world.run("alice", role("root")),
        Err(RpcError::PermissionDenied)
    );
    let list = request(|r| r.auth_user_list = Some(AuthUserListRequest {}));
    let names = vec!["alice".to_owned(), "root".to_owned()];
    assert_eq!(world.run("root", list), Ok(AuthOutcome::Names(names)));
}

#[test]
fn a_deleted_role_is_taken_from_its_users() {
    let mut world = World::enabled();
    assert_eq!(world.reads("alice", "b"), Ok(()));
    let role = "reader".to_owned();
    let delete = request(|r| r.auth_role_delete = Some(AuthRoleDeleteRequest { role }));
    world.run("root", delete).unwrap();
    assert_eq!(world.reads("alice", "b"), Err(RpcError::PermissionDenied));
    // A role of the same name does not bring the permission back.
    world.run("root", self::role("reader")).unwrap();
    world.run("root", grant("reader", "a", "c")).unwrap();
    assert_eq!(world.reads("alice", "b"), Err(RpcError::PermissionDenied));
}

#[test]
fn root_cannot_lose_what_makes_it_root() {
    let mut world = World::enabled();
    let name = "root".to_owned();
    let delete = request(|r| r.auth_user_delete = Some(AuthUserDeleteRequest { name }));
    assert_eq!(
        world.run("root", delete.clone()),
        Err(RpcError::InvalidAuthMgmt)
    );
    let revoke = AuthUserRevokeRoleRequest {
        name: "root".to_owned(),
        role: "root".to_owned(),
    };
    let revoke = request(|r| r.auth_user_revoke_role = Some(revoke));
    assert_eq!(world.run("root", revoke), Err(RpcError::InvalidAuthMgmt));
    world
        .run(
            "root",
            request(|r| r.auth_disable = Some(AuthDisableRequest {})),
        )
        .unwrap();
    assert_eq!(world.run("", delete), Ok(AuthOutcome::Done));
}

#[test]
fn permissions_are_checked_for_sense() {
    let mut world = World::enabled();
    for (key, end) in [("", ""), ("b", "a"), ("b", "b")] {
        assert_eq!(
            world.run("root", grant("reader", key, end)),
            Err(RpcError::InvalidAuthMgmt)
        );
    }
    assert_eq!(
        world.run("root", grant("nothing", "a", "")),
        Err(RpcError::RoleNotFound)
    );
    world.run("root", grant("reader", "x", "\0")).unwrap();
    assert_eq!(world.reads("alice", "zz"), Ok(()));
    let revoke = AuthRoleRevokePermissionRequest {
        role: "reader".to_owned(),
        key: Bytes::from_static(b"x"),
        range_end: Bytes::from_static(&[0]),
    };
    let revoke = request(|r| r.auth_role_revoke_permission = Some(revoke));
    world.run("root", revoke.clone()).unwrap();
    assert_eq!(world.reads("alice", "zz"), Err(RpcError::PermissionDenied));
    assert_eq!(
        world.run("root", revoke),
        Err(RpcError::PermissionNotGranted)
    );
}

#[test]
fn a_user_without_password_cannot_log_in_with_one() {
    let mut world = World::enabled();
    let add = AuthUserAddRequest {
        name: "cert".to_owned(),
        options: Some(UserAddOptions { no_password: true }),
        ..AuthUserAddRequest::default()
    };
    world
        .run("root", request(|r| r.auth_user_add = Some(add)))
        .unwrap();
    assert_eq!(
        world.auth.rules().password_hash("cert"),
        Err(RpcError::NoPasswordUser)
    );
    let login = |name: &str| {
        let login = InternalAuthenticateRequest {
            name: name.to_owned(),
            simple_token: "letters".to_owned(),
            ..InternalAuthenticateRequest::default()
        };
        request(|r| r.authenticate = Some(login))
    };
    assert_eq!(world.run("", login("cert")), Err(RpcError::AuthFailed));
    assert!(matches!(
        world.run("", login("alice")),
        Ok(AuthOutcome::Authenticated { .. })
    ));
    assert_eq!(
        world
            .auth
            .tokens()
            .holder("letters")
            .unwrap()
            .user(Instant::now()),
        Some(&"alice".into())
    );
}

#[test]
fn what_was_stored_is_what_is_loaded() {
    let world = World::enabled();
    let again = load(&world.store.backend().view());
    assert_eq!(
        format!("{:?}", again.rules()),
        format!("{:?}", world.auth.rules())
    );
    assert!(again.is_enabled());
}

#[test]
fn a_snapshot_revokes_the_tokens_of_changed_and_deleted_users() {
    let mut leader = World::enabled();
    leader.run("root", user("bob")).unwrap();
    let follower = load(&leader.store.backend().view());
    let names = ["root", "alice", "bob"];
    for name in names {
        follower.tokens().assign(name, name);
    }
    let change = AuthUserChangePasswordRequest {
        name: "alice".to_owned(),
        hashed_password: STANDARD.encode("another hash"),
        ..AuthUserChangePasswordRequest::default()
    };
    let delete = AuthUserDeleteRequest {
        name: "bob".to_owned(),
    };
    for request in [
        request(|r| r.auth_user_change_password = Some(change)),
        request(|r| r.auth_user_delete = Some(delete)),
    ] {
        leader.run("root", request).unwrap();
    }
    follower.reload(&leader.store.backend().view()).unwrap();
    let is_valid = names.map(|name| follower.tokens().holder(name).is_some());
    assert_eq!(is_valid, [true, false, false]);
}
