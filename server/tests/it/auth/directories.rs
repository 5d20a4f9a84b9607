//! Directories that hold users: etcd's in Varve, and Varve's in etcd.

use std::collections::BTreeMap;

use varve_proto::authpb::permission::Type;
use varve_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest,
};

use super::users::{log_in, user};
use super::{Api, permission};
use crate::client::{block_on, get};
use crate::cluster::group::{etcd, etcd_36};
use crate::golden;
use crate::harness::{Member, Program, Server, is_varve, scratch};

/// Everything that the service tells of users and roles.
#[derive(Debug, PartialEq)]
struct Accounts {
    revision: u64,
    /// Users and their roles.
    users: BTreeMap<String, Vec<String>>,
    /// Roles and their permissions: for what, from which key on, up to which.
    roles: BTreeMap<String, Vec<(Type, String, String)>>,
}

impl Accounts {
    async fn of(server: &Server, root: &mut Api) -> Self {
        let auth = &mut root.auth;
        // A 3.4 cluster has no AuthStatus.
        let metrics = server.get("/metrics").unwrap();
        let revision = metrics
            .lines()
            .find_map(|line| line.strip_prefix("etcd_debugging_auth_revision "));
        let (mut users, mut roles) = (BTreeMap::new(), BTreeMap::new());
        let names = auth.user_list(AuthUserListRequest {}).await.unwrap();
        for name in names.into_inner().users {
            let get = AuthUserGetRequest { name: name.clone() };
            let user = auth.user_get(get).await.unwrap();
            users.insert(name, user.into_inner().roles);
        }
        let names = auth.role_list(AuthRoleListRequest {}).await.unwrap();
        for role in names.into_inner().roles {
            let get = AuthRoleGetRequest { role: role.clone() };
            let permissions = auth.role_get(get).await.unwrap().into_inner().perm;
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            let permissions = permissions
                .iter()
                .map(|p| (p.perm_type(), text(&p.key), text(&p.range_end)));
            // Root may do everything; not every release of etcd says so in its answer.
            let permissions = permissions.filter(|_| role != "root").collect();
            roles.insert(role, permissions);
        }
        Self {
            revision: revision.unwrap().parse().unwrap(),
            users,
            roles,
        }
    }

    /// What the golden directories hold, by their manifest.
    fn golden() -> Self {
        let user = |name: &str, roles: &[&str]| {
            let roles = roles.iter().map(|role| (*role).to_owned());
            (name.to_owned(), roles.collect())
        };
        let role = |name: &str, permissions: &[(Type, &str, &str)]| {
            let permissions = permissions.iter();
            let permissions = permissions.map(|(t, key, end)| (*t, (*key).into(), (*end).into()));
            (name.to_owned(), permissions.collect())
        };
        Self {
            revision: 22,
            users: [
                user("alice", &["reader"]),
                user("cnuser", &[]),
                user("root", &["root"]),
            ]
            .into(),
            roles: [
                role("r2", &[]),
                role(
                    "reader",
                    &[
                        (Type::Read, "fk", "\0"),
                        (Type::Read, "pub/", "pub0"),
                        (Type::Readwrite, "rwkey", ""),
                        (Type::Write, "w1", "w5"),
                    ],
                ),
                role("root", &[]),
            ]
            .into(),
        }
    }
}

/// Changes something of every kind.
async fn change(root: &mut Api) {
    let auth = &mut root.auth;
    let bob = || "bob".to_owned();
    let add = AuthUserAddRequest {
        name: bob(),
        password: "bobpw".to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(add).await.unwrap();
    let role = AuthRoleAddRequest { name: bob() };
    auth.role_add(role).await.unwrap();
    let grant = AuthRoleGrantPermissionRequest {
        name: bob(),
        perm: Some(permission(&(Type::Read, "priv/", "priv0"))),
    };
    auth.role_grant_permission(grant).await.unwrap();
    let grant = AuthUserGrantRoleRequest {
        user: bob(),
        role: bob(),
    };
    auth.user_grant_role(grant).await.unwrap();
    let revoke = AuthRoleRevokePermissionRequest {
        role: "reader".to_owned(),
        key: "pub/".into(),
        range_end: "pub0".into(),
    };
    auth.role_revoke_permission(revoke).await.unwrap();
    let password = AuthUserChangePasswordRequest {
        name: "alice".to_owned(),
        password: "alicepw3".to_owned(),
        ..AuthUserChangePasswordRequest::default()
    };
    auth.user_change_password(password).await.unwrap();
    let delete = AuthUserDeleteRequest {
        name: "cnuser".to_owned(),
    };
    auth.user_delete(delete).await.unwrap();
}

/// What is to be found after [`change`]. Returns all of it.
async fn check_changed(server: &Server) -> Accounts {
    let mut bob = user(server, "bob", "bobpw").await;
    assert!(bob.kv.range(get("priv/a")).await.is_ok());
    assert!(bob.kv.range(get("pub/a")).await.is_err());
    let mut alice = user(server, "alice", "alicepw3").await;
    // She may read whatever comes behind `fk`.
    assert!(alice.kv.range(get("pub/a")).await.is_ok());
    assert!(alice.kv.range(get("fa")).await.is_err());
    assert!(log_in(server, "alice", "alicepw2").await.is_err());
    let mut root = user(server, "root", "rootpw").await;
    Accounts::of(server, &mut root).await
}

/// Opens a golden directory in Varve, changes its users, and has a real etcd open the result.
fn there_and_back(archive: &str, etcd: Program) -> Result<(), String> {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.data_dir = golden::unpack(archive, dir.path())?;
    member.flags.push("--bcrypt-cost=4".to_owned());
    // Without a word about releases it stands in for the one that wrote the directory.
    let mut varve = member.program.clone();
    varve.flags.clear();
    member.program = varve.clone();
    let server = member.start();
    let written = block_on(async {
        let mut root = user(&server, "root", "rootpw").await;
        assert_eq!(
            Accounts::of(&server, &mut root).await,
            Accounts::golden(),
            "{archive}"
        );
        let mut alice = user(&server, "alice", "alicepw2").await;
        let found = alice.kv.range(get("pub/a")).await.unwrap().into_inner();
        assert_eq!(found.kvs[0].value, "1");
        assert!(alice.kv.range(get("fa")).await.is_err());
        for (name, wrong) in [("alice", "rootpw"), ("cnuser", "")] {
            assert!(log_in(&server, name, wrong).await.is_err(), "{name}");
        }
        change(&mut root).await;
        check_changed(&server).await
    });
    server.stop();
    for program in [etcd, varve] {
        member.program = program;
        let server = member.start();
        assert_eq!(block_on(check_changed(&server)), written, "{archive}");
        server.stop();
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36), etcd fixtures (VARVE_GOLDEN)"]
fn directories_with_users_open_in_both_directions() {
    for (archive, etcd) in [
        ("auth-3.4.23", etcd()),
        ("auth-3.5.1", etcd()),
        ("auth-3.6.14", etcd_36()),
    ] {
        if !is_varve() && archive != "auth-3.5.1" {
            continue;
        }
        etcd.and_then(|etcd| there_and_back(archive, etcd)).unwrap();
    }
}
