//! From a request to its page: who may ask at all, and which page answers.
use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::header::HOST;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use tokio::sync::watch;
use varve_client::Client;

use crate::cluster::source::Source;
use crate::pages::{
    Shown, broken, key, keys, leases, load, overview, requests, sign_in, space, undo,
    watch as watching, watchers, write,
};
use crate::site::Site;
use crate::web::answer::{Body, see, whole};
use crate::web::assets;
use crate::web::failure::Failure;
use crate::web::hosts::{host_of, is_ours};
use crate::web::parameters::Parameters;
use crate::web::seal::Sealer;
use crate::web::session::{Session, cookie};
use crate::web::visit::{Visit, is_same_origin};

/// The path below which the pages are.
const ROOT: &str = "/console";
/// Longest form: a value of the greatest length that etcd takes by default, every byte of it as three characters.
const FORM_BYTES: usize = 5 << 20;
/// Longest form that carries no key or value.
const SMALL_FORM_BYTES: usize = 16 << 10;

/// What a console is told.
pub struct Options {
    /// The way to the cluster, without a user of its own: it speaks for whoever signs in.
    pub client: Client,
    /// Where metrics and slow requests come from.
    pub source: Arc<dyn Source>,
    /// Whether it can change something.
    pub may_write: bool,
    /// Host names that it answers to beside numbers and `localhost`. Over TLS any counts.
    pub hosts: Vec<String>,
    /// Becomes true when live pages have to end.
    pub stop: watch::Receiver<bool>,
}

/// The pages of one cluster. Its only background work is [`Console::record`].
pub struct Console {
    site: Site,
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("client", &self.client)
            .field("may_write", &self.may_write)
            .field("hosts", &self.hosts)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Console").finish_non_exhaustive()
    }
}

impl Console {
    /// A console with these options. `None` if the system has no random numbers, without which no form is safe.
    pub fn new(options: Options) -> Option<Self> {
        Some(Self {
            site: Site {
                sealer: Sealer::new()?,
                client: options.client,
                source: options.source,
                recorder: Arc::default(),
                may_write: options.may_write,
                hosts: options.hosts,
                stop: options.stop,
            },
        })
    }

    /// Samples [`Source::metrics`] every five seconds until [`Options::stop`] becomes true or its sender is dropped.
    ///
    /// The overview's charts start with the last five minutes of samples. Recording does not use [`Options::client`].
    /// [`serve`](crate::serve) runs this future itself. If you call [`Console::answer`] directly, spawn it once.
    pub fn record(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let recorder = Arc::clone(&self.site.recorder);
        let source = Arc::clone(&self.site.source);
        let mut stop = self.site.stop.clone();
        async move {
            tokio::select! {
                () = recorder.run(&*source) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        }
    }

    /// Whether this path is one of a console.
    pub fn serves(path: &str) -> bool {
        path.strip_prefix(ROOT)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// The most bytes that [`Console::answer`] reads from a form that is posted to this path.
    pub fn max_form_bytes(&self, path: &str) -> usize {
        match path.strip_prefix(ROOT) {
            Some("/review" | "/write" | "/delete" | "/undo") if self.site.may_write => FORM_BYTES,
            _ => SMALL_FORM_BYTES,
        }
    }

    /// Answers a request, which came over TLS or not.
    ///
    /// A [`Client`] in the request's extensions replaces [`Options::client`] for this request.
    pub async fn answer(&self, request: Request<Body>, is_secure: bool) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let authority = authority(&parts.headers, &parts.uri);
        if !is_secure && !is_ours(&authority, &self.site.hosts) {
            return stranger(&authority);
        }
        let path = parts.uri.path().strip_prefix(ROOT).unwrap_or_default();
        let Some(name) = path.strip_prefix('/') else {
            return see("console/");
        };
        if let Some(file) = assets::find(name) {
            return file;
        }
        let form = match parts.method {
            Method::GET | Method::HEAD => Bytes::new(),
            Method::POST => match read(body, self.max_form_bytes(parts.uri.path())).await {
                Some(form) => form,
                None => return plain(StatusCode::PAYLOAD_TOO_LARGE, "request body too large\n"),
            },
            _ => {
                return plain(
                    StatusCode::METHOD_NOT_ALLOWED,
                    "method not allowed; use GET or POST\n",
                );
            }
        };
        let cookie = cookie(&parts.headers, &authority).to_owned();
        let session = Session::parse(&cookie);
        let client = parts.extensions.get().unwrap_or(&self.site.client).clone();
        let query = parts.uri.query().unwrap_or_default();
        let visit = Visit {
            target: match query {
                // A redirect cannot repeat a form.
                _ if parts.method == Method::POST => String::new(),
                "" => name.to_owned(),
                query => format!("{name}?{query}"),
            },
            query: Parameters::parse(query.as_bytes()),
            form: Parameters::parse(&form),
            is_secure,
            client: match &session {
                Some(session) if name != "sign-in" => client.with_token((*session.token).clone()),
                _ => client,
            },
            may_write: self.site.may_write,
            cookie,
            session,
            authority,
        };
        let shown = if parts.method == Method::POST {
            self.change(name, &visit, &parts.headers).await
        } else {
            self.show(name, &visit).await
        };
        shown.unwrap_or_else(|failure| broken::show(&self.site, &visit, &failure))
    }

    async fn show(&self, name: &str, visit: &Visit) -> Shown {
        let site = &self.site;
        if name == "sign-in" {
            return Ok(sign_in::show(site, visit));
        }
        visit.admit().await?;
        match name {
            "" => overview::show(site, visit).await,
            "pulse" => overview::pulse(site, visit).await,
            "keys" => keys::show(site, visit).await,
            "find" => keys::find(visit).await,
            "key" => key::show(site, visit).await,
            "value" => key::download(visit).await,
            "space" => space::show(site, visit).await,
            "watch" => Ok(watching::show(site, visit)),
            "events" => watching::events(site, visit).await,
            "watchers" => watchers::show(site, visit).await,
            "load" => load::show(site, visit).await,
            "leases" => leases::show(site, visit).await,
            "requests" => requests::show(site, visit).await,
            "undo" => undo::preview(site, visit).await,
            "edit" | "delete" | "revoke" | "disarm" if !site.may_write => Err(read_only()),
            "edit" => write::edit(site, visit).await,
            "delete" => write::ask_delete(site, visit).await,
            "revoke" => write::ask_revoke(site, visit).await,
            "disarm" => write::ask_disarm(site, visit),
            _ => Err(Failure::Missing(
                "The requested page does not exist.".to_owned(),
            )),
        }
    }

    /// Carries out what a form asks for, if it is a form of ours.
    async fn change(&self, name: &str, visit: &Visit, headers: &HeaderMap) -> Shown {
        let site = &self.site;
        let is_sealed = site
            .sealer
            .is_genuine(&visit.cookie, visit.form.text("seal"));
        if !is_sealed || !is_same_origin(headers, &visit.authority) {
            return Err(Failure::Forged);
        }
        match name {
            "sign-in" => return sign_in::sign_in(site, visit).await,
            "sign-out" => return Ok(sign_in::sign_out(visit)),
            _ if !site.may_write => return Err(read_only()),
            _ => visit.admit().await?,
        }
        match name {
            "review" => write::review(site, visit).await,
            "write" => write::write(visit).await,
            "delete" => write::delete(visit).await,
            "undo" => undo::apply(site, visit).await,
            "revoke" => write::revoke(visit).await,
            "disarm" => write::disarm(visit).await,
            _ => Err(Failure::Missing(
                "The requested action does not exist.".to_owned(),
            )),
        }
    }
}

/// What a form sends; `None` if that is too much, or ends too early.
async fn read(mut body: Body, max_bytes: usize) -> Option<Bytes> {
    let mut form = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let data = frame.ok()?.into_data().unwrap_or_default();
        if form.len() + data.len() > max_bytes {
            return None;
        }
        form.extend_from_slice(&data);
    }
    Some(form.freeze())
}

/// HTTP/1 names the host in a header, HTTP/2 in the address.
fn authority(headers: &HeaderMap, uri: &http::Uri) -> String {
    let header = headers.get(HOST).and_then(|host| host.to_str().ok());
    let authority = header.or_else(|| uri.authority().map(http::uri::Authority::as_str));
    authority.unwrap_or_default().to_owned()
}

fn read_only() -> Failure {
    let text = "This console is read-only. To enable writes, use `varve --console=write` or `varvectl console --write`.";
    Failure::Refused(text.to_owned())
}

fn stranger(authority: &str) -> Response<Body> {
    let host = host_of(authority);
    let text = format!(
        "Host {host:?} is not allowed (DNS rebinding protection). Use an IP address or localhost. \
         For the built-in console, you can add the host to --host-whitelist.\n"
    );
    plain(StatusCode::MISDIRECTED_REQUEST, &text)
}

fn plain(status: StatusCode, text: &str) -> Response<Body> {
    whole(status, "text/plain; charset=utf-8", text.to_owned())
}

#[cfg(test)]
mod tests;
