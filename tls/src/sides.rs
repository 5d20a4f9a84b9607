//! Both ends of a connection that becomes secure.
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::server::{NoServerSessionStorage, StoresServerSessions};
use rustls::{ClientConfig, ConfigBuilder, ServerConfig, WantsVerifier};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client, server};

use super::check::{Allowed, Checks};
use super::error::TlsError;
use super::files::CertifiedFiles;
use super::hello;
use super::sessions::Sessions;
use super::trust::TrustStore;
use super::verifier::{ClientVerifier, RejectionSlot, ServerVerifier, SignerSlot};
use super::x509::certificate::Certificate;

/// TLS for connections that this member makes.
#[derive(Clone)]
pub struct ClientTls {
    pub(super) config: Arc<ClientConfig>,
    /// `None` skips server verification.
    pub(super) trust: Option<Arc<TrustStore>>,
    pub(super) allowed: Arc<Allowed>,
    pub(super) server_name: Option<String>,
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

impl ClientTls {
    /// Offers these protocols to the server (ALPN), in this order. Without this call none is offered, as between
    /// members; gRPC needs `h2`.
    #[must_use]
    pub fn with_protocols(mut self, protocols: &[&str]) -> Self {
        let config = Arc::make_mut(&mut self.config);
        config.alpn_protocols = protocols
            .iter()
            .map(|name| name.as_bytes().to_vec())
            .collect();
        self
    }

    /// Makes a connection to `host` (a name or an address) secure.
    pub async fn connect<S>(&self, host: &str, stream: S) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake(host, stream, SignerSlot::default()).await
    }

    /// Checks that the server holds a trusted certificate for `host`, even if it then rejects this client.
    ///
    /// With TLS 1.2, [`connect`](Self::connect) fails if the server requires a client certificate and gets none.
    pub async fn verify_server<S>(&self, host: &str, stream: S) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let signer = SignerSlot::default();
        let Err(error) = self.handshake(host, stream, Arc::clone(&signer)).await else {
            return Ok(());
        };
        let chain = std::slice::from_ref(signer.get().ok_or(error)?);
        self.allowed.check(chain).map_err(io::Error::other)
    }

    async fn handshake<S>(
        &self,
        host: &str,
        stream: S,
        signer: SignerSlot,
    ) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let host = self.server_name.as_deref().unwrap_or(host);
        // Go also accepts names that are invalid in SNI. An IP address makes rustls omit SNI.
        let sni = ServerName::try_from(host.to_owned()).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let rejection = RejectionSlot::default();
        let verifier = ServerVerifier {
            roots: self.trust.as_deref().map(TrustStore::current),
            host: host.to_owned(),
            rejection: rejection.clone(),
            signer,
        };
        let mut config = ClientConfig::clone(&self.config);
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
        let connected = TlsConnector::from(Arc::new(config))
            .connect(sni, stream)
            .await;
        let stream = connected.map_err(|error| rejection.explain(error))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        self.allowed.check(chain).map_err(io::Error::other)?;
        Ok(stream)
    }
}

/// The state that a listener's handshakes share.
pub(super) struct Listener {
    pub(super) builder: ConfigBuilder<ServerConfig, WantsVerifier>,
    /// For clients whose server name is hidden from rustls.
    pub(super) restoring_builder: ConfigBuilder<ServerConfig, WantsVerifier>,
    pub(super) certificate: Arc<CertifiedFiles>,
    pub(super) protocols: Vec<Vec<u8>>,
    /// `None` if clients need no certificate.
    pub(super) trust: Option<TrustStore>,
    pub(super) sessions: Arc<dyn StoresServerSessions>,
}

impl Listener {
    /// Configures one handshake with the current CA bundle.
    fn config(
        &self,
        checks: &Arc<Checks>,
        rejection: RejectionSlot,
        is_name_hidden: bool,
    ) -> Arc<ServerConfig> {
        let (builder, mut storage): (_, Arc<dyn StoresServerSessions>) = if is_name_hidden {
            // Resumption hashes a truncated ClientHello, which cannot be restored.
            (
                self.restoring_builder.clone(),
                Arc::new(NoServerSessionStorage {}),
            )
        } else {
            (self.builder.clone(), Arc::clone(&self.sessions))
        };
        let builder = match self.trust.as_ref().map(TrustStore::current) {
            Some(roots) => {
                let sessions = Arc::new(Sessions::new(storage, roots.generation));
                storage = sessions.clone();
                builder.with_client_cert_verifier(Arc::new(ClientVerifier {
                    roots,
                    checks: Arc::clone(checks),
                    sessions,
                    rejection,
                    is_name_hidden,
                }))
            }
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(self.certificate.clone());
        config.session_storage = storage;
        config.alpn_protocols.clone_from(&self.protocols);
        Arc::new(config)
    }
}

/// TLS for connections that others make to this member.
#[derive(Clone)]
pub struct ServerTls {
    pub(super) listener: Arc<Listener>,
    pub(super) checks: Arc<Checks>,
    pub(super) names_clients: bool,
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").finish_non_exhaustive()
    }
}

impl ServerTls {
    /// Makes a connection that came from `remote` secure, or says why it is rejected. The caller limits
    /// how long that may take (etcd: 10 s) and logs a rejection.
    pub async fn accept<S>(
        &self,
        stream: S,
        remote: Option<IpAddr>,
    ) -> Result<server::TlsStream<S>, TlsError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let resolve = |name: String| async move {
            tokio::net::lookup_host((name, 0))
                .await
                .map(Iterator::collect)
        };
        self.accept_with_resolver(stream, remote, resolve).await
    }

    /// Like [`accept`](Self::accept), but `resolve` looks up the names in the client's certificate.
    #[doc(hidden)]
    pub async fn accept_with_resolver<S, F>(
        &self,
        stream: S,
        remote: Option<IpAddr>,
        resolve: impl Fn(String) -> F,
    ) -> Result<server::TlsStream<S>, TlsError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    {
        let rejection = RejectionSlot::default();
        let configure = |is_name_hidden| {
            self.listener
                .config(&self.checks, rejection.clone(), is_name_hidden)
        };
        let accepted = hello::accept(stream, configure).await;
        if rejection.is_not_allowed() {
            return Err(TlsError::NotAllowed);
        }
        let stream = accepted.map_err(|error| rejection.explain(error))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        self.checks.check(chain, remote, resolve).await?;
        Ok(stream)
    }

    /// Who the client is: the common name of its certificate, which was verified. As in etcd this is asked for with
    /// `--client-cert-auth` alone.
    pub fn common_name<S>(&self, stream: &server::TlsStream<S>) -> Option<String> {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let first = chain.first().filter(|_| self.names_clients)?;
        Certificate::from_der(first)?
            .common_name()
            .map(str::to_owned)
    }
}
