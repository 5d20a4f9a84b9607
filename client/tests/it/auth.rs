//! Users, and tokens that servers forget.
use std::path::Path;
use std::time::Duration;

use varve_client::proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
};
use varve_client::{Client, Code, watch_prefix};

use crate::cluster::{Cluster, test_each_server, with_processes};

fn a_token_that_the_server_forgot_is_renewed(server: &Path) {
    with_processes(server, 1, &[], async |mut cluster: Cluster| {
        let nobody = cluster.client();
        let (name, password) = ("root".to_owned(), "secret".to_owned());
        let mut config = cluster.config();
        config.user = Some((name.clone(), password.clone()));
        let client = Client::new(&config)
            .unwrap()
            .with_timeout(Duration::from_secs(20));
        // The cluster does not ask yet.
        client.put("a", "1").await.unwrap();
        let user = AuthUserAddRequest {
            name: name.clone(),
            password,
            ..Default::default()
        };
        nobody.user_add(user).await.unwrap();
        nobody
            .role_add(AuthRoleAddRequest { name: name.clone() })
            .await
            .unwrap();
        let grant = AuthUserGrantRoleRequest {
            user: name.clone(),
            role: name,
        };
        nobody.user_grant_role(grant).await.unwrap();
        nobody.auth_enable(AuthEnableRequest {}).await.unwrap();
        let refused = nobody.get("a").await.unwrap_err();
        assert_eq!(refused.code(), Some(Code::InvalidArgument), "{refused}");
        nobody.watch(watch_prefix("a")).await.unwrap_err();
        assert_eq!(client.get("a").await.unwrap().kvs[0].value, "1");
        let mut watcher = client.watch(watch_prefix("a")).await.unwrap();
        // Tokens of the simple kind live in the server's memory.
        cluster.restart(0);
        // Nobody can tell whether a put that met the restart has taken effect: that is for the caller to say.
        while let Err(error) = client.put("a", "2").await {
            assert_eq!(error.code(), Some(Code::Unavailable), "{error}");
        }
        let seen = tokio::time::timeout(Duration::from_secs(30), watcher.next()).await;
        let seen = seen.unwrap().unwrap().unwrap();
        assert_eq!(seen.events[0].kv.as_ref().unwrap().value, "2");
    });
}
test_each_server!(a_token_that_the_server_forgot_is_renewed);
