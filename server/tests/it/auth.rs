//! Authentication: who may call what, held against a genuine etcd; logging in; directories with users.

mod admission;
mod advisories;
mod audit;
mod directories;
mod locks;
mod matrix;
mod member_list;
mod users;

use std::path::Path;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use varve_proto::authpb::Permission;
use varve_proto::authpb::permission::Type;
use varve_proto::etcdserverpb::auth_client::AuthClient;
use varve_proto::etcdserverpb::cluster_client::ClusterClient;
use varve_proto::etcdserverpb::kv_client::KvClient;
use varve_proto::etcdserverpb::lease_client::LeaseClient;
use varve_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use varve_proto::etcdserverpb::watch_client::WatchClient;
use varve_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest,
};

use crate::harness::Server;

/// What tokens are signed with on both sides.
const SECRET: &str = "the secret of the tests";

/// Adds a token to every request.
#[derive(Clone, Debug)]
struct Token(Option<MetadataValue<Ascii>>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

type Service = InterceptedService<Channel, Token>;

/// A connection on which every request shows the token.
async fn service(server: &Server, token: Option<&str>) -> Service {
    let endpoint = Endpoint::from_shared(server.url()).unwrap();
    let channel = endpoint.connect().await.unwrap();
    let token = Token(token.map(|token| token.parse().unwrap()));
    InterceptedService::new(channel, token)
}

/// Clients of all services that show one token.
#[derive(Clone, Debug)]
struct Api {
    kv: KvClient<Service>,
    watch: WatchClient<Service>,
    lease: LeaseClient<Service>,
    cluster: ClusterClient<Service>,
    maintenance: MaintenanceClient<Service>,
    auth: AuthClient<Service>,
}

impl Api {
    async fn connect(server: &Server, token: Option<&str>) -> Self {
        let service = service(server, token).await;
        Self {
            kv: KvClient::new(service.clone()),
            watch: WatchClient::new(service.clone()),
            lease: LeaseClient::new(service.clone()),
            cluster: ClusterClient::new(service.clone()),
            maintenance: MaintenanceClient::new(service.clone()),
            auth: AuthClient::new(service),
        }
    }
}

/// The flag that has a server sign and check tokens with [`SECRET`], kept in a file under `dir`.
fn jwt_flag(dir: &Path) -> String {
    let path = dir.join("secret");
    std::fs::write(&path, SECRET).unwrap();
    format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={}",
        path.display()
    )
}

/// A token as a member would make it, for any user, revision and end.
fn jwt(user: &str, revision: u64, exp: u64) -> String {
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256","typ":"JWT"}"#);
    let claims = format!(r#"{{"exp":{exp},"revision":{revision},"username":"{user}"}}"#);
    let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    let signature = hmac::sign(&key, signed.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.as_ref()))
}

/// What a role may do with keys: how, from which key on, and up to which.
type Grant<'a> = (Type, &'a str, &'a str);

fn permission((kind, key, end): &Grant<'_>) -> Permission {
    Permission {
        perm_type: (*kind).into(),
        key: key.as_bytes().to_vec().into(),
        range_end: end.as_bytes().to_vec().into(),
    }
}

/// Makes users with the password "pw", roles with permissions, and turns authentication on. Role and user
/// have the same name; root has the role root.
async fn populate(api: &mut Api, users: &[(&str, &[Grant<'_>])]) {
    let auth = &mut api.auth;
    for (name, permissions) in users.iter().copied().chain([("root", [].as_slice())]) {
        let user = AuthUserAddRequest {
            name: name.to_owned(),
            password: "pw".to_owned(),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(user).await.unwrap();
        let role = AuthRoleAddRequest {
            name: name.to_owned(),
        };
        auth.role_add(role).await.unwrap();
        for granted in permissions {
            let grant = AuthRoleGrantPermissionRequest {
                name: name.to_owned(),
                perm: Some(permission(granted)),
            };
            auth.role_grant_permission(grant).await.unwrap();
        }
        let grant = AuthUserGrantRoleRequest {
            user: name.to_owned(),
            role: name.to_owned(),
        };
        auth.user_grant_role(grant).await.unwrap();
    }
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
}
