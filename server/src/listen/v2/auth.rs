//! `/v2/auth`: users and roles of the v2 API, and whether they count.
//!
//! They are apart from the users of the v3 API, and stand in the v2 store below `/2`. Source: etcd 3.4
//! `etcdserver/api/v2http/client_auth.go`.
mod access;
mod error;
mod merge;
mod records;
mod users;
mod verified;

use http::{Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::answer::Answer;
use super::{Asked, CLUSTER_ID, V2Api, body};
use error::AuthError;
use records::{Role, User};
pub(super) use users::Users;

/// A user, with all that is known of the roles.
#[derive(Serialize)]
struct UserWithRoles {
    user: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<Role>,
}

#[derive(Serialize)]
struct UserList {
    /// Go writes `null` for none.
    users: Option<Vec<UserWithRoles>>,
}

#[derive(Serialize)]
struct RoleList {
    roles: Vec<Role>,
}

#[derive(Serialize)]
struct Enabled {
    enabled: bool,
}

/// `rest` is the decoded path below `/v2/auth/`.
pub(super) async fn answer(api: &V2Api, asked: &Asked, rest: &str) -> Result<Answer, Answer> {
    let (kind, name) = rest.split_once('/').unwrap_or((rest, ""));
    let name = name.trim_end_matches('/');
    let is_switch = rest == "enable";
    if !is_switch && !["users", "roles"].contains(&kind) {
        return Err(Answer::text(StatusCode::NOT_FOUND, "404 page not found\n"));
    }
    if name.contains('/') || matches!(name, "." | "..") {
        return Err(bad("Invalid path"));
    }
    let changes: &[&str] = &["GET", "PUT", "DELETE"];
    let is_list = !is_switch && name.is_empty();
    asked.allow(if is_list { &["GET"] } else { changes })?;
    let caller = if is_switch && asked.method() == Method::GET {
        String::new()
    } else {
        api.users.check_admin(asked).await?
    };
    let users = api.users.for_caller(api.client(asked, &caller));
    let answer = match (kind, name) {
        ("enable", _) => enable(&users, asked.method()).await,
        ("users", "") => list_users(&users),
        ("roles", "") => list_roles(&users),
        ("users", name) => user(&users, asked, name).await,
        (_, name) => role(&users, asked, name).await,
    };
    let answer = answer.unwrap_or_else(|refusal| refusal);
    Ok(answer.with(CLUSTER_ID, api.cluster_id()))
}

async fn enable(users: &Users, method: &Method) -> Result<Answer, Answer> {
    if method == Method::GET {
        let enabled = users.are_enabled();
        return Ok(Answer::json(StatusCode::OK, &Enabled { enabled }));
    }
    if method == Method::PUT {
        users.enable().await?;
    } else {
        users.disable().await?;
    }
    Ok(Answer::raw_json(StatusCode::OK, ""))
}

fn list_users(users: &Users) -> Result<Answer, Answer> {
    let mut shown = Vec::new();
    for name in users.names("users") {
        let User { user, roles, .. } = users.user(&name)?;
        let roles = roles.into_iter().flatten();
        // A role that is gone is not shown.
        let roles = roles.filter_map(|role| users.role(&role).ok());
        shown.push(UserWithRoles {
            user,
            roles: roles.collect(),
        });
    }
    let users = Some(shown).filter(|shown| !shown.is_empty());
    Ok(Answer::json(StatusCode::OK, &UserList { users }))
}

fn list_roles(users: &Users) -> Result<Answer, Answer> {
    let mut names = users.names("roles");
    names.push(records::ROOT.to_owned());
    names.sort();
    let roles = names.iter().map(|name| users.role(name));
    let roles = roles.collect::<Result<_, AuthError>>()?;
    Ok(Answer::json(StatusCode::OK, &RoleList { roles }))
}

async fn user(users: &Users, asked: &Asked, name: &str) -> Result<Answer, Answer> {
    match *asked.method() {
        Method::GET => {
            let User { user, roles, .. } = users.user(name)?;
            let roles = roles.into_iter().flatten();
            let roles = roles.map(|role| users.role(&role));
            let roles = roles.collect::<Result<_, AuthError>>()?;
            Ok(Answer::json(StatusCode::OK, &UserWithRoles { user, roles }))
        }
        Method::PUT => {
            let user: User = parse(&asked.body)?;
            if user.user != name {
                return Err(bad("User JSON name does not match the name in the URL"));
            }
            let (mut user, status) = put_user(users, user).await?;
            user.password = String::new();
            Ok(Answer::json(status, &user))
        }
        _ => {
            users.delete_user(name).await?;
            Ok(Answer::raw_json(StatusCode::OK, ""))
        }
    }
}

/// Creates a user or changes one, as the request's fields tell.
async fn put_user(users: &Users, user: User) -> Result<(User, StatusCode), Answer> {
    let (has_roles, changes_roles) = (!user.has_no_roles(), user.changes_roles());
    if has_roles && changes_roles {
        return Err(bad("User JSON contains both roles and grant/revoke"));
    }
    if changes_roles {
        return Ok((users.update_user(user).await?, StatusCode::OK));
    }
    if has_roles {
        return Ok((users.create_user(user).await?, StatusCode::OK));
    }
    // A password alone is for a new user as well as for an old one.
    if users.user_now(&user.user).await.is_ok() {
        return Ok((users.update_user(user).await?, StatusCode::OK));
    }
    Ok((users.create_user(user).await?, StatusCode::CREATED))
}

async fn role(users: &Users, asked: &Asked, name: &str) -> Result<Answer, Answer> {
    match *asked.method() {
        Method::GET => Ok(Answer::json(StatusCode::OK, &users.role(name)?)),
        Method::PUT => {
            let role: Role = parse(&asked.body)?;
            if role.role != name {
                return Err(bad("Role JSON name does not match the name in the URL"));
            }
            if !role.changes_permissions() {
                let created = users.create_role(role).await?;
                return Ok(Answer::json(StatusCode::CREATED, &created));
            }
            if !role.permissions.is_empty() {
                return Err(bad("Role JSON contains both permissions and grant/revoke"));
            }
            let updated = users.update_role(role).await?;
            Ok(Answer::json(StatusCode::OK, &updated))
        }
        _ => {
            users.delete_role(name).await?;
            Ok(Answer::raw_json(StatusCode::OK, ""))
        }
    }
}

/// Decodes the first JSON value. etcd ignores the rest of the body.
fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, Answer> {
    let first = serde_json::Deserializer::from_slice(json)
        .into_iter()
        .next();
    first
        .and_then(|value| value.and_then(body::decode).ok())
        .ok_or_else(|| bad("Invalid JSON in request body."))
}

fn bad(message: &str) -> Answer {
    Answer::message(StatusCode::BAD_REQUEST, message)
}
