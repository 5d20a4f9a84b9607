//! How members of a new cluster find each other, where `--initial-cluster` does not say it.
//!
//! Source of the checks and texts: `Validate` in etcd's `server/embed/config.go`.
use std::fmt;
use std::path::PathBuf;

use varve_client::{Config as ClientConfig, Secret, mask_credentials};
use varve_settings::flags::Flags;
use varve_settings::{ConfigError, Warning};
use varve_tls::TlsFiles;

/// Drops v2 discovery variables and keys that conflict with another bootstrap method. etcd 3.7 ignores them.
pub(super) fn drop_stale_v2(flags: &mut Flags, static_cluster: bool, warnings: &mut Vec<Warning>) {
    let mut others = flags.discovery_srv.iter().chain(&flags.discovery_endpoints);
    if !static_cluster && others.all(String::is_empty) {
        return;
    }
    for (name, value) in [
        ("discovery", flags.discovery.clone()),
        ("discovery-proxy", flags.discovery_proxy.clone()),
    ] {
        if flags.inherited.contains(name) && given(value).is_some() {
            warnings.push(flags.ignore(name, "another bootstrap method is configured"));
        }
    }
}

/// A method of discovering the initial cluster members.
#[derive(Clone)]
#[non_exhaustive]
pub enum Discovery {
    /// Uses a v2 discovery service.
    Url {
        /// The discovery URL, which is also the cluster token.
        url: String,
        /// HTTP proxy for discovery requests.
        proxy: Option<String>,
        /// Whether to run as a v2 proxy if the cluster is full.
        falls_back_to_proxy: bool,
    },
    /// Uses another cluster as a v3 discovery service.
    Endpoints {
        /// Client settings for the discovery service.
        client: Box<ClientConfig>,
        /// Token that identifies the new cluster.
        token: String,
    },
    /// Uses DNS SRV records.
    Srv {
        /// The domain to query.
        domain: String,
        /// Service name suffix; may be empty.
        service: String,
    },
}

impl fmt::Debug for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url {
                url,
                proxy,
                falls_back_to_proxy,
            } => f
                .debug_struct("Url")
                .field("url", &mask_credentials(url))
                .field("proxy", &proxy.as_deref().map(mask_credentials))
                .field("falls_back_to_proxy", falls_back_to_proxy)
                .finish(),
            Self::Endpoints { client, token } => f
                .debug_struct("Endpoints")
                .field("client", client)
                .field("token", token)
                .finish(),
            Self::Srv { domain, service } => f
                .debug_struct("Srv")
                .field("domain", domain)
                .field("service", service)
                .finish(),
        }
    }
}

fn given(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

fn exposed(secret: Option<&Secret<String>>) -> Option<String> {
    given(secret.map(|secret| String::clone(secret)))
}

/// Reads the flags. `static_cluster`: `--initial-cluster` is given.
pub(super) fn read(flags: &Flags, static_cluster: bool) -> Result<Option<Discovery>, ConfigError> {
    let invalid = |text: &str| Err(ConfigError::Invalid(text.to_owned()));
    let (url, domain) = (
        given(flags.discovery.clone()),
        given(flags.discovery_srv.clone()),
    );
    let endpoints = given(flags.discovery_endpoints.clone());
    let proxy = given(flags.discovery_proxy.clone());
    let ways = [
        url.is_some(),
        static_cluster,
        domain.is_some(),
        endpoints.is_some(),
    ];
    if ways.into_iter().filter(|given| *given).count() > 1 {
        return invalid(
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\", \
             \"discovery-endpoints\" or \"discovery-srv\"",
        );
    }
    let of_v3 = [
        &flags.discovery_endpoints,
        &flags.discovery_token,
        &flags.discovery_cert,
        &flags.discovery_key,
        &flags.discovery_cacert,
        &exposed(flags.discovery_user.as_ref()),
        &exposed(flags.discovery_password.as_ref()),
    ];
    if proxy.is_some() && of_v3.into_iter().any(|flag| given(flag.clone()).is_some()) {
        return invalid(
            "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery settings (discovery-token, \
             discovery-endpoints, discovery-cert, discovery-key, discovery-cacert, discovery-user, \
             discovery-password) are set",
        );
    }
    let token = given(flags.discovery_token.clone());
    if token.is_some() != endpoints.is_some() {
        return invalid("both --discovery-token and --discovery-endpoints must be set");
    }
    if let (Some(endpoints), Some(token)) = (endpoints, token) {
        let client = Box::new(client(&endpoints, flags));
        return Ok(Some(Discovery::Endpoints { client, token }));
    }
    if let Some(url) = url {
        return Ok(Some(Discovery::Url {
            url,
            proxy,
            falls_back_to_proxy: flags.discovery_fallback(),
        }));
    }
    Ok(domain.map(|domain| Discovery::Srv {
        domain,
        service: flags.discovery_srv_name.clone().unwrap_or_default(),
    }))
}

fn client(endpoints: &str, flags: &Flags) -> ClientConfig {
    let path = |file: Option<String>| given(file).map(PathBuf::from);
    let files = [
        &flags.discovery_cert,
        &flags.discovery_key,
        &flags.discovery_cacert,
    ];
    let certified = files.into_iter().flatten().any(|file| !file.is_empty());
    let tls = (certified
        || !flags.discovery_insecure_transport()
        || flags.discovery_insecure_skip_tls_verify())
    .then(|| TlsFiles {
        cert: path(flags.discovery_cert.clone()).unwrap_or_default(),
        key: path(flags.discovery_key.clone()).unwrap_or_default(),
        trusted_ca: path(flags.discovery_cacert.clone()),
        skip_server_verification: flags.discovery_insecure_skip_tls_verify(),
        ..TlsFiles::default()
    });
    let password = exposed(flags.discovery_password.as_ref());
    let user =
        exposed(flags.discovery_user.as_ref()).map(|user| match (password, user.split_once(':')) {
            (Some(password), _) => (user, password),
            (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
            (None, None) => (user, String::new()),
        });
    ClientConfig {
        tls,
        user,
        dial_timeout: flags.discovery_dial_timeout(),
        request_timeout: Some(flags.discovery_request_timeout()),
        keepalive_time: Some(flags.discovery_keepalive_time()).filter(|time| !time.is_zero()),
        keepalive_timeout: flags.discovery_keepalive_timeout(),
        ..ClientConfig::new(endpoints.split(',').filter(|endpoint| !endpoint.is_empty()))
    }
}

#[cfg(test)]
mod tests;
