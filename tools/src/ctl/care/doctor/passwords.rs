//! Whether a member accepts an empty password. Each member is checked, because their auth stores can differ.
use futures_util::future::join_all;
use varve_client::Client;
use varve_client::proto::etcdserverpb::AuthUserListRequest;
use varve_diagnosis::Finding;
use varve_diagnosis::failure::{Cause, plain};
use varve_diagnosis::remedy::{Remedy, Subject};
use varve_survey::{Route, Seen};

use crate::ctl::failure::words;
use crate::ctl::login::{Login, try_login};

const ROOT: &str = "root";

/// Tries to log in as up to `limit` users, starting with root. The attempts use `anonymous`, because `client` would
/// first log in with a password that an affected member rejects.
pub(super) async fn check(
    client: &Client,
    anonymous: &Client,
    seen: &[Seen],
    limit: usize,
) -> Vec<Finding> {
    if limit == 0
        || matches!(
            try_login(anonymous, ROOT, "").await,
            Ok(Login::AuthDisabled)
        )
    {
        return Vec::new();
    }
    let (mut users, mut findings) = (vec![ROOT.to_owned()], Vec::new());
    match client.user_list(AuthUserListRequest {}).await {
        Ok(list) => users.extend(list.users.into_iter().filter(|user| user != ROOT)),
        Err(error) => findings.push(
            incomplete(format!("Failed to list users: {}.", words(&error)))
                .step("Use --user root."),
        ),
    }
    if users.len() > limit {
        let command = Remedy::CheckUsers.command(&Subject {
            users: users.len(),
            ..Subject::default()
        });
        findings.push(incomplete(format!("The limit is {limit} users.")).step(command));
        users.truncate(limit);
    }
    // A member may have rejected the caller because its copy of the password is empty.
    let checks = seen.iter().filter(|it| {
        it.cause().is_none_or(|cause| {
            cause.is_down() || matches!(cause, Cause::LoginRejected | Cause::Unknown)
        })
    });
    let checks = checks.map(|seen| check_seen(anonymous, seen, &users));
    findings.extend(join_all(checks).await.into_iter().flatten());
    findings
}

/// Checks root on the endpoints, for when the members and users cannot be listed.
pub(super) async fn check_endpoints(anonymous: &Client, endpoints: &[Route]) -> Vec<Finding> {
    let users = [ROOT.to_owned()];
    let checks = endpoints
        .iter()
        .map(|route| check_member(anonymous, route.url().to_owned(), route, &users));
    join_all(checks).await.into_iter().flatten().collect()
}

async fn check_seen(anonymous: &Client, seen: &Seen, users: &[String]) -> Vec<Finding> {
    let Some(route) = &seen.route else {
        let why = seen
            .status
            .as_ref()
            .err()
            .map_or_default(|it| plain(&it.text));
        return vec![incomplete(format!("Member {}: {why}.", seen.name()))];
    };
    check_member(anonymous, seen.name(), route, users).await
}

async fn check_member(
    anonymous: &Client,
    member: String,
    route: &Route,
    users: &[String],
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let client = route.client(anonymous);
    for user in users {
        let login = match &client {
            Ok(client) => try_login(client, user, "")
                .await
                .map_err(|error| words(&error)),
            Err(error) => Err(words(error)),
        };
        match login {
            Ok(Login::Accepted) => findings.push(
                Finding::bad(
                    format!("Member {member} accepts an empty password for user {user:?}"),
                    "Anyone can log in as this user. A password that was set through Varve 0.2 or earlier is empty on \
                     the members that ran etcd 3.4 at the time.",
                )
                .step("Set the password again with `varvectl user passwd`."),
            ),
            Ok(Login::Rejected | Login::AuthDisabled) => {}
            Err(why) => {
                findings.push(incomplete(format!("Member {member}: {why}.")));
                break;
            }
        }
    }
    findings
}

fn incomplete(why: String) -> Finding {
    Finding::note("The check for empty passwords is incomplete", why)
}
