use super::*;

fn role(name: &'static str, permissions: &[(PermissionType, &'static str, &'static str)]) -> Role {
    let key_permission = permissions
        .iter()
        .map(|(kind, key, end)| varve_proto::authpb::Permission {
            perm_type: (*kind).into(),
            key: Bytes::from_static(key.as_bytes()),
            range_end: Bytes::from_static(end.as_bytes()),
        })
        .collect();
    Role {
        name: Bytes::from_static(name.as_bytes()),
        key_permission,
    }
}

fn user(name: &'static str, roles: &[&str]) -> User {
    User {
        name: Bytes::from_static(name.as_bytes()),
        roles: roles.iter().map(|role| (*role).to_owned().into()).collect(),
        ..User::default()
    }
}

fn who(name: &str, revision: u64) -> Identity {
    Identity {
        user: name.to_owned().into(),
        revision,
    }
}

fn rules() -> Rules {
    let mut rules = Rules {
        enabled: true,
        revision: 7,
        ..Rules::default()
    };
    let reader = role("reader", &[(PermissionType::Read, "a", "m")]);
    let writer = role(
        "writer",
        &[
            (PermissionType::Write, "a", ""),
            (PermissionType::Readwrite, "m", "n"),
        ],
    );
    rules.set_role(b"reader", Some(reader));
    rules.set_role(b"writer", Some(writer));
    rules.insert_user(user("alice", &["reader", "writer"]));
    rules.insert_user(user("root", &["root"]));
    rules
}

#[test]
fn permissions_of_all_roles_add_up() {
    let rules = rules();
    let alice = who("alice", 7);
    assert_eq!(rules.check(&alice, b"a", b"n", Access::Read), Ok(()));
    assert_eq!(rules.check(&alice, b"a", b"", Access::Write), Ok(()));
    let denied = Err(RpcError::PermissionDenied);
    assert_eq!(rules.check(&alice, b"b", b"", Access::Write), denied);
    assert_eq!(rules.check(&alice, b"a", b"o", Access::Read), denied);
    assert_eq!(rules.check(&who("bob", 7), b"a", b"", Access::Read), denied);
    assert_eq!(
        rules.check(&who("root", 7), b"\0", b"\0", Access::Write),
        Ok(())
    );
}

#[test]
fn a_permission_taken_away_ends_with_its_revision() {
    let mut rules = rules();
    let alice = who("alice", 7);
    rules.set_role(b"reader", Some(role("reader", &[])));
    assert_eq!(
        rules.check(&alice, b"b", b"", Access::Read),
        Err(RpcError::PermissionDenied)
    );
    rules.revision = 8;
    assert_eq!(
        rules.check(&alice, b"m", b"", Access::Read),
        Err(RpcError::AuthOldRevision)
    );
    assert_eq!(
        rules.check(&who("alice", 8), b"m", b"", Access::Read),
        Ok(())
    );
}

#[test]
fn nobody_is_refused_in_etcds_words() {
    let rules = rules();
    let nobody = Identity::default();
    assert_eq!(
        rules.check(&nobody, b"a", b"", Access::Read),
        Err(RpcError::UserEmpty)
    );
    assert_eq!(rules.check_admin(&nobody), Err(RpcError::UserEmpty));
    assert_eq!(rules.check_known(&nobody), Err(RpcError::UserEmpty));
    assert_eq!(
        rules.check_admin(&who("bob", 7)),
        Err(RpcError::UserNotFound)
    );
    assert_eq!(
        rules.check_admin(&who("alice", 7)),
        Err(RpcError::PermissionDenied)
    );
    assert_eq!(rules.check_admin(&who("root", 7)), Ok(()));
    assert_eq!(
        Rules::default().check(&nobody, b"a", b"", Access::Write),
        Ok(())
    );
}

#[test]
fn a_permission_with_an_empty_key_grants_nothing() {
    for end in ["", "\0", "z"] {
        let mut rules = rules();
        rules.set_role(
            b"old",
            Some(role("old", &[(PermissionType::Readwrite, "", end)])),
        );
        rules.insert_user(user("bob", &["old"]));
        assert_eq!(
            rules.check(&who("bob", 7), b"a", b"", Access::Read),
            Err(RpcError::PermissionDenied)
        );
    }
}
