//! The calls that `--join` makes to client URLs, where the cluster checks its authority as it does an operator's.
use std::path::Path;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use varve_client::Client;
use varve_proto::rpc::{Method, RpcError};
use varve_tls::TlsFiles;
use varve_tls::directory::Credentials;

use crate::config::{Config, JoinConfig, Url};

const ROOT: &str = "root";
const DENIALS: [RpcError; 4] = [
    RpcError::AuthFailed,
    RpcError::PermissionDenied,
    RpcError::UserEmpty,
    RpcError::UserNotFound,
];

#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The credentials are unusable or were rejected. The call had no effect.
    #[error("{0}")]
    Denied(String),
    /// The call may have had an effect, and a later one may succeed.
    #[error("{0}")]
    Failed(String),
}

impl CallError {
    pub(crate) fn from_message(message: String) -> Self {
        if DENIALS.iter().any(|denial| denial.text() == message) {
            Self::Denied(message)
        } else {
            Self::Failed(message)
        }
    }
}

/// Carries unary calls to client URLs: over gRPC, or through the simulator.
pub(crate) trait ClusterApi {
    fn unary<'a>(
        &'a self,
        url: &'a str,
        method: Method,
        request: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, CallError>>;
}

/// Uses the credentials in a member's flags.
pub(crate) struct Grpc<'c>(pub(crate) &'c Config);

impl Grpc<'_> {
    fn client(&self, url: &str, password: Option<String>) -> Result<Client, String> {
        let (config, join) = (self.0, self.0.join.clone().unwrap_or_default());
        let settings = varve_client::Config {
            tls: is_secure(url).then(|| tls(config, join)).transpose()?,
            user: password.map(|password| (ROOT.to_owned(), password)),
            ..varve_client::Config::new([url])
        };
        Client::new(&settings).map_err(|error| error.to_string())
    }

    /// The member's own root password, unless it would travel in plaintext although the operator has chosen TLS.
    fn root_password(&self, join: &JoinConfig, url: &str) -> Result<Option<String>, CallError> {
        // Preflight generates no certificate for auto TLS.
        let has_tls =
            self.0.client_tls.is_some() || self.0.auto_tls || join.urls.iter().any(Url::is_secure);
        let required = join.required_auth.as_ref();
        let Some(required) = required.filter(|_| is_secure(url) || !has_tls) else {
            return Ok(None);
        };
        let password = required.root_password().map_err(|error| {
            CallError::Denied(format!("failed to read {}: {error}", required.setting()))
        })?;
        Ok(password.map(|it| it.as_str().to_owned()))
    }

    async fn call(
        &self,
        url: &str,
        method: Method,
        request: &[u8],
        password: Option<String>,
    ) -> Result<Bytes, CallError> {
        let client = self.client(url, password).map_err(CallError::Denied)?;
        let call = async {
            // Unlike a call, this does not retry while the member is down.
            client.connect().await?;
            let method = varve_client::Method::once(method.path());
            client.call(method, request).await
        };
        let response = tokio::time::timeout(self.0.request_timeout(), call).await;
        let response = response.map_err(|_| CallError::Failed("timed out".to_owned()))?;
        response.map_err(|error| match error.status() {
            Some(status) => CallError::from_message(status.message.to_string()),
            None => CallError::Failed(error.to_string()),
        })
    }
}

fn is_secure(url: &str) -> bool {
    url.starts_with("https:") || url.starts_with("unixs:")
}

fn password(path: &Path) -> Result<String, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("failed to read {}: {error}", path.display()))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn tls(config: &Config, join: JoinConfig) -> Result<TlsFiles, String> {
    let root = match &join.certs_dir {
        Some(dir) if join.certificate.is_none() && join.password_file.is_none() => {
            Credentials::named(dir, ROOT).map_err(|error| error.to_string())?
        }
        _ => None,
    };
    // A certificate that was copied without its key is of no use.
    let root = root.filter(|root| root.key.exists());
    let own = config.client_tls.as_ref().filter(|_| !config.auto_tls);
    let own = own.map(|own| {
        let served = || (own.cert.clone(), own.key.clone());
        own.client.clone().unwrap_or_else(served)
    });
    Ok(TlsFiles {
        client: (join.certificate)
            .or(root.map(|root| (root.cert, root.key)))
            .or(own),
        skip_server_verification: config.auto_tls && join.trusted_ca.is_none(),
        trusted_ca: join.trusted_ca,
        ..config.tls_limits.clone()
    })
}

impl ClusterApi for Grpc<'_> {
    fn unary<'a>(
        &'a self,
        url: &'a str,
        method: Method,
        request: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let join = self.0.join.clone().unwrap_or_default();
            if let Some(path) = &join.password_file {
                let password = password(path).map_err(CallError::Denied)?;
                return self.call(url, method, &request, Some(password)).await;
            }
            // A certificate goes first, because root's password may have changed since it was set.
            let response = self.call(url, method, &request, None).await;
            if matches!(response, Err(CallError::Denied(_)))
                && let Some(password) = self.root_password(&join, url)?
            {
                return self.call(url, method, &request, Some(password)).await;
            }
            response
        })
    }
}
