//! The server's HTTP client and TLS for the crate `object_store`.
use std::io;
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use object_store::client::{
    ClientConfigKey, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
    HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientOptions, Error, Result};
use varve_tls::TlsFiles;

use crate::config::parse_duration;
use crate::fetch::{Dialing, Fetcher};

/// Makes clients as the environment wants them.
#[derive(Debug)]
pub(super) struct OwnClient;

impl HttpConnector for OwnClient {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let unusable = |source: Box<dyn std::error::Error + Send + Sync>| Error::Generic {
            store: "HTTP client",
            source,
        };
        let option = |key| options.get_config_value(&key);
        let is_set = |key| option(key).as_deref() == Some("true");
        // Like "1m 30s".
        let time = |key| -> Result<Option<Duration>> {
            let Some(text) = option(key) else {
                return Ok(None);
            };
            let time = parse_duration(&text.replace(' ', ""));
            time.map(Some).map_err(|e| unusable(e.into()))
        };
        let patience = match time(ClientConfigKey::ReadTimeout)? {
            None => time(ClientConfigKey::Timeout)?,
            given => given,
        };
        let tls = TlsFiles {
            skip_server_verification: is_set(ClientConfigKey::AllowInvalidCertificates),
            ..TlsFiles::default()
        };
        let proxy = option(ClientConfigKey::ProxyUrl);
        let proxy = proxy.map(|url| url.trim_start_matches("http://").trim_matches('/').into());
        let mut dialing = Dialing {
            tls: Some(tls),
            via: proxy,
            dial_timeout: time(ClientConfigKey::ConnectTimeout)?,
            read_timeout: patience,
            write_timeout: patience,
        };
        let allows_http = is_set(ClientConfigKey::AllowHttp);
        let mut fetcher = Fetcher::new(&dialing);
        if fetcher.is_err() && allows_http {
            // A machine without authorities can go without TLS.
            dialing.tls = None;
            fetcher = Fetcher::new(&dialing);
        }
        Ok(HttpClient::new(Requests {
            fetcher: fetcher.map_err(|e| unusable(e.into()))?,
            allows_http,
        }))
    }
}

#[derive(Debug)]
struct Requests {
    fetcher: Fetcher<HttpRequestBody>,
    allows_http: bool,
}

#[async_trait]
impl HttpService for Requests {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.allows_http && request.uri().scheme_str() != Some("https") {
            let what = "the endpoint does not use TLS, and allow_http is not set";
            return Err(HttpError::new(
                HttpErrorKind::Unknown,
                io::Error::other(what),
            ));
        }
        // What was cut off is tried again where that does no harm.
        let failed = |error| HttpError::new(HttpErrorKind::Interrupted, io::Error::other(error));
        let answer = self.fetcher.send(request).await.map_err(failed)?;
        let cut_off = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(answer.map(|body| HttpResponseBody::new(body.map_err(cut_off))))
    }
}
