//! Adjustments to the HTTP client of `object_store`, which handles proxies and `SSL_CERT_FILE` itself.
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use http::{StatusCode, header};
use object_store::client::{
    DnsFuture, DnsResolver, HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse,
    HttpService, ReqwestConnector,
};
use object_store::{Certificate, ClientConfigKey, ClientOptions, Error, Result};

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let shuffles = options.get_config_value(&ClientConfigKey::RandomizeAddresses);
        let shuffles = shuffles.unwrap_or_default().to_ascii_lowercase();
        let resolver = SharedResolver {
            shuffles: !matches!(&*shuffles, "0" | "false" | "off" | "no" | "n"),
        };
        let mut options = options.clone().with_dns_resolver(Arc::new(resolver));
        // Parallel downloads share the link, so the timeout limits stalls instead of whole transfers.
        if options
            .get_config_value(&ClientConfigKey::ReadTimeout)
            .is_none()
            && let Some(timeout) = options.get_config_value(&ClientConfigKey::Timeout)
        {
            options = options
                .with_config(ClientConfigKey::ReadTimeout, timeout)
                .with_timeout_disabled();
        }
        if let Some(path) = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) {
            let pem = std::fs::read(&path).map_err(|error| Error::Generic {
                store: "AWS_CA_BUNDLE",
                source: format!("failed to read {}: {error}", path.display()).into(),
            })?;
            for certificate in Certificate::from_pem_bundle(&pem)? {
                options = options.with_root_certificate(certificate);
            }
        }
        let connector = ReqwestConnector::default();
        // A host without system CAs can still use plain HTTP.
        let client = connector.connect(&options).or_else(|_| {
            connector.connect(&options.with_config(ClientConfigKey::NoSystemCertificates, "true"))
        })?;
        Ok(HttpClient::new(LenientRanges(client)))
    }
}

/// Lets a lookup outlive the connect timeout, which is no longer than the wait for a name server that is down.
#[derive(Debug)]
struct SharedResolver {
    /// Spreads connections over a store's addresses, as the default resolver does.
    shuffles: bool,
}

impl DnsResolver for SharedResolver {
    fn resolve(&self, host: &str) -> DnsFuture {
        let (host, shuffles) = (host.to_owned(), self.shuffles);
        Box::pin(async move {
            let mut addresses = varve_rpc::resolve(&host, 0).await?;
            if shuffles {
                fastrand::shuffle(&mut addresses);
            }
            Ok(addresses.iter().map(SocketAddr::ip).collect())
        })
    }
}

/// Accepts a partial response with status 200 instead of 206, as `rclone serve s3` sends it.
#[derive(Debug)]
struct LenientRanges(HttpClient);

#[async_trait]
impl HttpService for LenientRanges {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut response = self.0.execute(request).await?;
        if response.status() == StatusCode::OK
            && response.headers().contains_key(header::CONTENT_RANGE)
        {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        Ok(response)
    }
}
