//! Where a user may read: the way in for somebody who may not read everything.
use varve_client::proto::authpb::{Permission, permission};
use varve_client::proto::etcdserverpb::{AuthRoleGetRequest, AuthUserGetRequest};
use varve_client::{Client, Error};

/// The ranges that a user's roles let him read, in order.
pub(crate) async fn readable(client: &Client, user: &str) -> Result<Vec<Permission>, Error> {
    let request = AuthUserGetRequest {
        name: user.to_owned(),
    };
    let mut found = Vec::new();
    for role in client.user_get(request).await?.roles {
        let role = client.role_get(AuthRoleGetRequest { role }).await?;
        let reads = |one: &Permission| one.perm_type() != permission::Type::Write;
        found.extend(role.perm.into_iter().filter(reads));
    }
    found.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
    found.dedup_by(|a, b| (&a.key, &a.range_end) == (&b.key, &b.range_end));
    Ok(found)
}
