//! The second opinion itself: it knows what is permitted, and objects to what is not.

use varve_backend::MemoryEngine;
use varve_proto::authpb::Permission;
use varve_proto::authpb::permission::Type;
use varve_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, PutRequest, RequestHeader,
};

use super::*;

fn asked(user: &str, revision: u64) -> InternalRaftRequest {
    InternalRaftRequest {
        header: Some(RequestHeader {
            id: 1,
            username: user.to_owned().into(),
            auth_revision: revision,
        }),
        ..InternalRaftRequest::default()
    }
}

/// Users root and ann, who may read and write the key `k1`, at auth revision 8; authentication is on.
fn accounts() -> Accounts {
    let mut accounts = Accounts::default();
    let mut change = |request: InternalRaftRequest| accounts.change("", &request);
    for name in ["root", "ann"].map(str::to_owned) {
        change(InternalRaftRequest {
            auth_user_add: Some(AuthUserAddRequest {
                name: name.clone(),
                ..AuthUserAddRequest::default()
            }),
            ..asked("", 0)
        });
        change(InternalRaftRequest {
            auth_role_add: Some(AuthRoleAddRequest { name: name.clone() }),
            ..asked("", 0)
        });
        change(InternalRaftRequest {
            auth_user_grant_role: Some(AuthUserGrantRoleRequest {
                user: name.clone(),
                role: name,
            }),
            ..asked("", 0)
        });
    }
    change(InternalRaftRequest {
        auth_role_grant_permission: Some(AuthRoleGrantPermissionRequest {
            name: "ann".to_owned(),
            perm: Some(Permission {
                perm_type: Type::Readwrite.into(),
                key: "k1".into(),
                range_end: Bytes::new(),
            }),
        }),
        ..asked("", 0)
    });
    change(InternalRaftRequest {
        auth_enable: Some(AuthEnableRequest {}),
        ..asked("", 0)
    });
    accounts
}

/// What is said of a put at index 9 that `changed` the store or did not.
fn put(user: &str, revision: u64, key: &'static str, changed: bool) -> Checked {
    let mut permissions = Permissions::default();
    permissions.states.insert(8, accounts());
    let request = InternalRaftRequest {
        put: Some(PutRequest {
            key: key.into(),
            ..PutRequest::default()
        }),
        ..asked(user, revision)
    };
    let entry = Entry {
        index: 9,
        data: Some(request.encode_to_vec().into()),
        ..Entry::default()
    };
    let store = Store::open_engine(std::sync::Arc::new(MemoryEngine::new())).unwrap();
    permissions.extend(1, &entry, changed, &store)
}

#[test]
fn what_is_carried_out_must_be_permitted_and_the_other_way_round() {
    for (user, revision, key, permitted) in [
        ("ann", 8, "k1", true),
        ("ann", 8, "k2", false),
        ("ann", 7, "k1", false),
        ("eve", 8, "k1", false),
        ("", 0, "k1", false),
        ("root", 8, "k2", true),
    ] {
        for changed in [false, true] {
            let checked = put(user, revision, key, changed);
            assert_eq!(
                checked.is_ok(),
                changed == permitted,
                "{user} {key}: {checked:?}"
            );
        }
    }
}

#[test]
fn a_read_may_be_answered_by_any_rules_since_it_began() {
    let mut permissions = Permissions::default();
    permissions.states.insert(8, accounts());
    let range = |key: &'static str| (Bytes::from(key), Bytes::new());
    // Before index 8 everybody might do everything.
    assert!(permissions.was(true, "eve", &range("k1"), 7));
    assert!(!permissions.was(true, "eve", &range("k1"), 8));
    assert!(permissions.was(true, "ann", &range("k1"), 8));
    assert!(permissions.was(false, "ann", &range("k2"), 3));
    assert!(!permissions.was(false, "root", &range("k2"), 3));
}

#[test]
fn other_users_in_a_store_are_objected_to() {
    let store = Store::open_engine(std::sync::Arc::new(MemoryEngine::new())).unwrap();
    let mut permissions = Permissions::default();
    assert!(permissions.compare(1, 8, &store).is_ok());
    permissions.states.insert(8, accounts());
    assert!(permissions.compare(1, 7, &store).is_ok());
    assert!(permissions.compare(1, 8, &store).is_err());
}
