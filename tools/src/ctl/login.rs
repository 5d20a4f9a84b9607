//! Tests a password. Unlike `AuthStatus`, this also shows on etcd 3.4 whether authentication is enabled.
use varve_client::proto::etcdserverpb::AuthenticateRequest;
use varve_client::proto::prost::Message as _;
use varve_client::proto::rpc::{self, RpcError};
use varve_client::{Client, Error, Method};

#[derive(Debug)]
pub(crate) enum Login {
    Accepted,
    Rejected,
    AuthDisabled,
}

pub(crate) async fn try_login(client: &Client, name: &str, password: &str) -> Result<Login, Error> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: password.to_owned(),
    };
    let method = Method::repeatable(rpc::Method::Authenticate.path());
    match client.call(method, &request.encode_to_vec()).await {
        Ok(_) => Ok(Login::Accepted),
        // The message differs for a user without a password.
        Err(Error::Status(status)) if status.message.contains("authentication failed") => {
            Ok(Login::Rejected)
        }
        Err(Error::Status(status)) if status.message == RpcError::AuthNotEnabled.text() => {
            Ok(Login::AuthDisabled)
        }
        Err(error) => Err(error),
    }
}
