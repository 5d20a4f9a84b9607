//! Who a request comes from: by its token, or by the certificate of its connection.

use std::sync::Arc;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use varve_machine::apply::Applied;
use varve_machine::apply::access::Access;
use varve_machine::auth::{
    AuthOutcome, Identity, TokenOwner, TokenProvider, password, simple_token,
};
use varve_proto::etcdserverpb::InternalAuthenticateRequest;
use varve_proto::rpc::{Kind, RpcError, Status};
use varve_rpc::{GATEWAY, RequestCtx};

use crate::member::core::Core;
use crate::observe::load::Client;
use crate::runtime::spawn_blocking;

/// Values that are computed once for all calls with the same metadata.
#[derive(Debug, Default)]
pub(crate) struct MetadataCache {
    token_owner: OnceLock<Arc<TokenOwner>>,
    /// The request counter for the client's API version.
    pub(crate) counter: OnceLock<IntCounter>,
}

/// The users of one connection.
#[derive(Debug, Default)]
struct ConnectionClients {
    /// The first two, which are found without a lock. A client is anonymous until it has logged in.
    first: [OnceLock<Arc<Client>>; 2],
    /// The most recent others. Only a proxy's connection has any.
    others: Mutex<Vec<Arc<Client>>>,
}

const MAX_CLIENTS_PER_CONNECTION: usize = 64;
/// The longest pause between two checks for an unknown token's login.
const MAX_LOGIN_POLL: Duration = Duration::from_millis(100);

impl Core {
    /// The client to charge for a call. Without a user, a certificate's name identifies it.
    pub(crate) fn client(&self, ctx: &RequestCtx, user: &[u8]) -> Arc<Client> {
        let user = match &ctx.peer.common_name {
            Some(name) if user.is_empty() => name.as_bytes(),
            _ => user,
        };
        let register = || self.ledger().client(user, ctx.peer.address);
        let ConnectionClients { first, others } = ctx.account.state();
        let mut first = first.iter().map(|slot| slot.get_or_init(register));
        if let Some(client) = first.find(|client| client.user() == user) {
            return Arc::clone(client);
        }
        let mut clients = others.lock();
        if let Some(client) = clients.iter().rev().find(|client| client.user() == user) {
            return Arc::clone(client);
        }
        if clients.len() == MAX_CLIENTS_PER_CONNECTION {
            clients.remove(0);
        }
        let client = register();
        clients.push(Arc::clone(&client));
        client
    }

    /// Like [`client`](Self::client), with the user that [`identify`](Self::identify) has found, if it has run.
    pub(crate) fn known_client(&self, ctx: &RequestCtx) -> Arc<Client> {
        let owner = ctx.headers.cache::<MetadataCache>().token_owner.get();
        let identity = owner.and_then(|owner| self.identity_of(owner, ctx.arrived.into()));
        self.client(ctx, &identity.unwrap_or_default().user)
    }

    /// Identifies an HTTP caller by its token, or else by its certificate's name.
    pub(crate) async fn identify_http(
        &self,
        token: Option<&str>,
        certified: Option<&Arc<str>>,
    ) -> Result<Identity, RpcError> {
        match (token, certified) {
            (Some(token), _) => self
                .token_holder(token.strip_prefix("Bearer ").unwrap_or(token))
                .await
                .and_then(|holder| self.identity_of(&holder, Instant::now()))
                .ok_or(RpcError::InvalidAuthToken),
            (None, Some(name)) => Ok(self.auth().certified(name)),
            (None, None) => Ok(Identity::default()),
        }
    }

    /// Who a request comes from. Nobody, while authentication is off.
    ///
    /// # Errors
    /// [`RpcError::InvalidAuthToken`] for a token that is unknown, forged or out of date.
    pub(crate) async fn identify(&self, ctx: &RequestCtx) -> Result<Identity, Status> {
        if !self.auth().is_enabled() {
            return Ok(Identity::default());
        }
        // To ask the clock costs as much as all else here. Calls that stay open are asked for their token again.
        let now = match ctx.method.kind() {
            Kind::Unary => ctx.arrived.into(),
            _ => Instant::now(),
        };
        // Most calls have a head, and with it a token, that an earlier one had.
        let cache = ctx.headers.cache::<MetadataCache>();
        let remembered = cache.token_owner.get();
        if let Some(identity) = remembered.and_then(|holder| self.identity_of(holder, now)) {
            return Ok(identity);
        }
        if let Some(token) = ctx.token() {
            let holder = self.token_holder(token).await;
            let identity = holder.as_ref().and_then(|h| self.identity_of(h, now));
            let Some((holder, identity)) = holder.zip(identity) else {
                tracing::warn!("invalid auth token");
                return Err(RpcError::InvalidAuthToken.into());
            };
            // Another call with the same head may have been faster.
            drop(cache.token_owner.set(holder));
            return Ok(identity);
        }
        // With the gateway's metadata the certificate is the gateway's, not the user's.
        let certified = ctx.peer.common_name.as_ref();
        Ok(
            match certified.filter(|_| !ctx.headers.contains_key(GATEWAY)) {
                Some(name) => self.auth().certified(name),
                None => Identity::default(),
            },
        )
    }

    /// Whether a verified client certificate, with or without a common name, is the caller's only credential.
    pub(crate) fn has_only_a_certificate(&self, ctx: &RequestCtx) -> bool {
        let tls = self.config().client_tls.as_ref();
        ctx.peer.secure
            && tls.is_some_and(|tls| tls.client_cert_auth || tls.trusted_ca.is_some())
            && ctx.token().is_none()
            && !ctx.headers.contains_key(GATEWAY)
    }

    /// Who holds a token, if it is good at that moment.
    fn identity_of(&self, holder: &TokenOwner, now: Instant) -> Option<Identity> {
        Some(Identity {
            user: holder.user(now.into())?.clone(),
            revision: holder.revision().unwrap_or_else(|| self.auth().revision()),
        })
    }

    async fn token_holder(&self, token: &str) -> Option<Arc<TokenOwner>> {
        match self.tokens() {
            TokenProvider::Simple => {
                let (prefix, index) = simple_token::parse(token)?;
                if self.may_lack_login(prefix, index) {
                    // Boxed to keep every request's future small.
                    Box::pin(self.wait_for_login(prefix, index)).await;
                }
                self.auth().tokens().holder(prefix)
            }
            TokenProvider::Jwt(jwt) => jwt.holder(token).map(Arc::new),
            TokenProvider::None => None,
        }
    }

    /// Whether a simple token is unknown, and its login could be an entry that is not applied yet.
    fn may_lack_login(&self, prefix: &str, index: u64) -> bool {
        // The index is that of the entry before the login, or in some etcd releases the login's own.
        !self.has_applied(index.saturating_add(1)) && self.auth().tokens().holder(prefix).is_none()
    }

    /// Waits until a token's login is applied, this member is known to be up to date, or the request times out.
    ///
    /// The index alone cannot end the wait: a restore or a promotion starts a new log, which may never reach it.
    async fn wait_for_login(&self, prefix: &str, index: u64) {
        // Works without a quorum. It polls, because a waiter for an index that never comes would never be freed.
        let applied = async {
            let mut pause = Duration::from_millis(1);
            while self.may_lack_login(prefix, index) {
                tokio::time::sleep(pause).await;
                pause = MAX_LOGIN_POLL.min(pause * 2);
            }
        };
        // A login is committed before its token is issued, so a linearizable read covers it.
        let up_to_date = async {
            let read = self.linearizable_read().await;
            if read.is_err_and(|status| status != Status::from(RpcError::Stopped)) {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = applied => {}
            () = up_to_date => {}
            () = tokio::time::sleep(self.config().request_timeout()) => {}
        }
    }

    /// What `who` may do, by the rules as they are now.
    pub(crate) fn access<'a>(&'a self, who: &'a Identity) -> Access<'a> {
        Access::new(self.auth(), self.store().lessor(), who)
    }

    /// Refuses everybody but administrators, once authentication is on.
    pub(crate) async fn require_admin(&self, ctx: &RequestCtx) -> Result<(), Status> {
        if self.auth().is_enabled() {
            let who = self.identify(ctx).await?;
            self.auth().rules().check_admin(&who)?;
        }
        Ok(())
    }

    /// Like [`Self::require_admin`], for a request that a peer forwarded with the client's token.
    pub(crate) async fn require_admin_token(&self, token: Option<&str>) -> Result<(), Status> {
        if !self.auth().is_enabled() {
            return Ok(());
        }
        let who = self.identify_http(token, None).await?;
        Ok(self.auth().rules().check_admin(&who)?)
    }

    /// Refuses whoever does not say who he is, once authentication is on.
    pub(crate) async fn require_user(&self, ctx: &RequestCtx) -> Result<(), Status> {
        if self.auth().is_enabled() {
            let who = self.identify(ctx).await?;
            self.auth().rules().check_known(&who)?;
        }
        Ok(())
    }

    /// Refuses an answer that was read while the rules changed: what it shows may no longer be permitted.
    pub(crate) fn still_permitted(&self, who: &Identity) -> Result<(), RpcError> {
        let stale = who.revision != 0 && who.revision != self.auth().revision();
        if stale {
            return Err(RpcError::AuthOldRevision);
        }
        Ok(())
    }

    /// A token for name and password.
    pub(crate) async fn log_in(&self, name: String, typed: Bytes) -> Result<String, Status> {
        self.linearizable_read().await?;
        loop {
            let stored = self.auth().rules().password_hash(&name)?;
            let (password, hash) = (typed.clone(), stored.clone());
            let matches = self
                .hash(move || password::matches(&password, &hash))
                .await?;
            if !matches {
                tracing::warn!(user = name, "invalid authentication was requested");
                return Err(RpcError::AuthFailed.into());
            }
            let token = self.remember(&name).await?;
            // The password may have changed meanwhile. A retry after any other auth change could starve a login.
            if self.auth().rules().password_hash(&name)? == stored {
                return Ok(token);
            }
        }
    }

    /// Has the members take note of a log-in, and makes the token.
    async fn remember(&self, name: &str) -> Result<String, Status> {
        let prefix = match self.tokens() {
            TokenProvider::Simple => simple_token::token_prefix().map_err(Status::unknown)?,
            TokenProvider::Jwt(_) | TokenProvider::None => String::new(),
        };
        let request = InternalAuthenticateRequest {
            name: name.to_owned(),
            password: String::new(),
            simple_token: prefix.clone(),
        };
        let applied = self.process(&request).await?;
        let Applied::Auth {
            outcome: AuthOutcome::Authenticated { revision, index },
            ..
        } = applied
        else {
            return Err(Status::internal(format!("unexpected outcome: {applied:?}")));
        };
        match self.tokens() {
            TokenProvider::Simple => Ok(format!("{prefix}.{index}")),
            TokenProvider::Jwt(jwt) => {
                let user = Identity {
                    user: name.to_owned().into(),
                    revision,
                };
                jwt.sign(&user).map_err(Status::unknown)
            }
            TokenProvider::None => Err(RpcError::AuthFailed.into()),
        }
    }

    /// Runs a password's hashing on a thread of its own, few at a time.
    pub(crate) async fn hash<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        run_limited(Arc::clone(self.hashing()), work).await
    }
}

/// Runs blocking work under a permit. The work owns the permit, because it continues if the caller leaves.
async fn run_limited<T: Send + 'static>(
    permits: Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let permit = permits.acquire_owned().await;
    let permit = permit.map_err(|_| RpcError::Stopped)?;
    let done = spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await
        .map_err(|e| Status::internal(format!("a worker thread failed: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn abandoned_hashing_keeps_its_permit() {
        let permits = Arc::new(Semaphore::new(1));
        let (started, has_started) = tokio::sync::oneshot::channel();
        let (finish, may_finish) = std::sync::mpsc::channel();
        let call = tokio::spawn(run_limited(Arc::clone(&permits), move || {
            started.send(()).unwrap();
            may_finish.recv().unwrap();
        }));
        has_started.await.unwrap();
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        assert_eq!(permits.available_permits(), 0);
        finish.send(()).unwrap();
        drop(permits.acquire().await.unwrap());
    }
}
