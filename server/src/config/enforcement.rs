//! Checks that a listener or an outgoing connection uses each TLS setting.
//!
//! A plaintext URL beside a TLS one is the operator's choice, and is how a running cluster moves to TLS.
//! That holds only within one list: the URLs for gRPC and those for HTTP each need a TLS URL of their own.
//! A side without a TLS URL may have TLS settings for dialing or for metrics, but only if all of its listeners are local.

use std::net::IpAddr;

use varve_settings::flags::Flags;
use varve_settings::protections::refusal;
use varve_settings::{ConfigError, Warning};
use varve_syntax::Url;

use super::tls::Listening;

const CERTS_DIR: &str = "certs-dir";
const DIAL_CERT: &str = "client-cert-file";

/// The names of the settings for clients or for peers.
struct Side {
    who: &'static str,
    listen: &'static str,
    cert: &'static str,
    auto: &'static str,
    ca: &'static str,
    auth: &'static str,
    /// These reject some of the certificates that the CA has issued.
    filters: [&'static str; 3],
}

const CLIENTS: Side = Side {
    who: "clients",
    listen: "listen-client-urls",
    cert: "cert-file",
    auto: "auto-tls",
    ca: "trusted-ca-file",
    auth: "client-cert-auth",
    filters: [
        "client-crl-file",
        "client-cert-allowed-cn",
        "client-cert-allowed-hostname",
    ],
};

const HTTP_CLIENTS: Side = Side {
    listen: "listen-client-http-urls",
    ..CLIENTS
};

const PEERS: Side = Side {
    who: "peers",
    listen: "listen-peer-urls",
    cert: "peer-cert-file",
    auto: "peer-auto-tls",
    ca: "peer-trusted-ca-file",
    auth: "peer-client-cert-auth",
    filters: [
        "peer-crl-file",
        "peer-cert-allowed-cn",
        "peer-cert-allowed-hostname",
    ],
};

fn has_tls(urls: &[Url]) -> bool {
    urls.iter().any(Url::is_secure)
}

fn is_local(url: &Url) -> bool {
    let address = url.host().parse::<IpAddr>();
    url.is_unix() || url.host() == "localhost" || address.is_ok_and(|ip| ip.is_loopback())
}

/// Whether a connection to `target` would arrive at `listener`. Only `localhost` is resolved.
fn reaches(target: &Url, listener: &Url) -> bool {
    if target.is_unix() || listener.is_unix() {
        return target.address() == listener.address();
    }
    let urls = [target, listener];
    let ips = urls.map(|url| url.host().parse::<IpAddr>().ok());
    let is_same_host = ips[0].is_some() && ips[0] == ips[1]
        || ips.iter().flatten().any(IpAddr::is_unspecified)
        || urls.into_iter().all(is_local) && ips.contains(&None);
    target.port() == listener.port() && is_same_host
}

/// Whether a TLS URL in `advertised` leads to one of the member's plaintext listeners, and so not to a proxy.
fn advertises_plaintext(advertised: &[Url], listening: &Listening<'_>) -> bool {
    let lists = [
        listening.client,
        listening.client_http,
        listening.peer,
        listening.metrics,
    ];
    let mut plaintext = lists.into_iter().flatten().filter(|url| !url.is_secure());
    plaintext.any(|listener| {
        let mut secure = advertised.iter().filter(|url| url.is_secure());
        secure.any(|url| reaches(url, listener))
    })
}

/// Where one side's TLS files are used.
struct Uses<'u> {
    urls: &'u [Url],
    /// An `https` metrics URL, which checks certificates as a client URL does.
    has_metrics: bool,
    /// Whether this side's files are used to connect to the members.
    dials: bool,
}

impl Uses<'_> {
    /// The first URL that other hosts can reach.
    fn exposed(&self) -> Option<&Url> {
        self.urls.iter().find(|url| !is_local(url))
    }

    fn checks_certificates(&self) -> bool {
        has_tls(self.urls) || self.has_metrics && self.exposed().is_none()
    }

    fn dials_with_local_listeners(&self) -> bool {
        self.dials && self.exposed().is_none()
    }

    fn needs_certificate(&self) -> bool {
        self.checks_certificates() || self.dials_with_local_listeners()
    }
}

/// Whether the operator has set it, and not `--certs-dir`.
fn is_given(flags: &Flags, name: &str) -> bool {
    flags.is_on(name) && !flags.implied.contains(name)
}

/// What the HTTP URLs may serve beyond that which a metrics URL does.
fn data_over_http(flags: &Flags) -> Option<&'static str> {
    let is_on = |name| flags.is_on(name) && !flags.is_off(name);
    let services = [
        (!flags.is_off("enable-grpc-gateway"), "the JSON gateway"),
        (is_on("enable-v2"), "the v2 API"),
        (is_on("console"), "the console"),
        (
            super::choices::serves_profiles(flags),
            "the profiles, which debug logging also enables",
        ),
    ];
    let mut services = services.into_iter();
    services.find_map(|(is_served, name)| is_served.then_some(name))
}

/// A v2 proxy has no peer listener, and also uses the client settings to connect to the members.
pub(super) fn check(
    flags: &Flags,
    listening: &Listening<'_>,
    (advertised_client, advertised_peer): (&[Url], &[Url]),
    is_proxy: bool,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    if is_proxy {
        let uses = Uses {
            urls: listening.client,
            has_metrics: false,
            dials: true,
        };
        CLIENTS.check_authentication(flags, &uses, warnings)?;
        return CLIENTS.check_encryption(flags, &uses);
    }
    let clients = Uses {
        urls: listening.client,
        has_metrics: has_tls(listening.metrics)
            && flags.listen_client_urls.is_some()
            && !advertises_plaintext(advertised_client, listening),
        dials: false,
    };
    // Default or implied URLs are no sign of a TLS proxy.
    let is_behind_proxy = is_given(flags, PEERS.listen)
        && is_given(flags, "initial-advertise-peer-urls")
        && has_tls(advertised_peer)
        && !advertises_plaintext(advertised_peer, listening);
    let peers = Uses {
        urls: listening.peer,
        has_metrics: false,
        dials: is_behind_proxy,
    };
    CLIENTS.check_authentication(flags, &clients, warnings)?;
    PEERS.check_authentication(flags, &peers, warnings)?;
    CLIENTS.check_encryption(flags, &clients)?;
    PEERS.check_encryption(flags, &peers)?;
    if let Some(service) = data_over_http(flags).filter(|_| !listening.client_http.is_empty()) {
        let http = Uses {
            urls: listening.client_http,
            ..clients
        };
        let checked = (HTTP_CLIENTS.check_authentication(flags, &http, warnings))
            .and_then(|()| HTTP_CLIENTS.check_encryption(flags, &http));
        checked.map_err(|error| {
            ConfigError::Invalid(format!(
                "{error}. To keep TLS on the other URLs only, turn off {service}"
            ))
        })?;
    }
    // Its name suggests the certificate that clients see, but a member only dials with it.
    if is_given(flags, DIAL_CERT) && !clients.needs_certificate() {
        let enforce = format!(
            "set {} and listen on an https URL",
            flags.spell(CLIENTS.cert)
        );
        let cause = "it is not the certificate for serving clients";
        return Err(refusal(
            &flags.spell(DIAL_CERT),
            cause,
            &enforce,
            "remove it",
        ));
    }
    let is_used = clients.needs_certificate() || peers.needs_certificate();
    if flags.is_on(CERTS_DIR) && !is_used {
        return Err(CLIENTS.without_listener(flags, &clients, CERTS_DIR, "remove it"));
    }
    Ok(())
}

impl Side {
    /// The first setting that asks for certificates. The CA comes last.
    fn restriction(&self, flags: &Flags) -> Option<&'static str> {
        let mut own = [self.auth].into_iter().chain(self.filters);
        own.find(|name| is_given(flags, name))
            .or_else(|| self.is_restricted_by_directory(flags).then_some(CERTS_DIR))
            .or_else(|| is_given(flags, self.ca).then_some(self.ca))
    }

    /// `--certs-dir` asks for certificates unless this side's switch is explicitly off.
    fn is_restricted_by_directory(&self, flags: &Flags) -> bool {
        flags.is_on(CERTS_DIR) && !flags.is_off(self.auth)
    }

    fn check_authentication(
        &self,
        flags: &Flags,
        uses: &Uses<'_>,
        warnings: &mut Vec<Warning>,
    ) -> Result<(), ConfigError> {
        let Some(name) = self.restriction(flags) else {
            return Ok(());
        };
        let [setting, cert, auto, ca, auth] =
            [name, self.cert, self.auto, self.ca, self.auth].map(|name| flags.spell(name));
        let who = self.who;
        let waive = match name {
            CERTS_DIR => format!("set {auth} to false"),
            _ => "remove it".to_owned(),
        };
        if !uses.checks_certificates() {
            if name == self.ca && flags.is_on(self.cert) && uses.dials_with_local_listeners() {
                return Ok(());
            }
            return Err(self.without_listener(flags, uses, name, &waive));
        }
        if !flags.is_on(self.cert) {
            let cause = format!("{auto} accepts {who} without a certificate");
            let enforce = match name {
                CERTS_DIR => format!("remove {auto}"),
                _ => format!("replace {auto} with {cert} and its key"),
            };
            return Err(refusal(&setting, &cause, &enforce, &waive));
        }
        if !flags.is_on(self.ca) {
            let cause = if flags.is_on(self.auth) {
                format!("without {ca}, any public CA could issue certificates for {who}")
            } else {
                format!("without {ca}, {who} are not asked for a certificate")
            };
            let enforce = format!("set {ca} to the CA of your {who}");
            return Err(refusal(&setting, &cause, &enforce, &waive));
        }
        for url in uses.urls.iter().filter(|url| !url.is_secure()) {
            let text = format!("{url} has no TLS, so it accepts {who} without a certificate");
            warnings.push(Warning::Unwise(text));
        }
        Ok(())
    }

    fn check_encryption(&self, flags: &Flags, uses: &Uses<'_>) -> Result<(), ConfigError> {
        let mut names = [self.cert, self.auto].into_iter();
        match names.find(|name| is_given(flags, name)) {
            Some(name) if !uses.needs_certificate() => {
                let waive = format!("remove the TLS settings for {}", self.who);
                Err(self.without_listener(flags, uses, name, &waive))
            }
            _ => Ok(()),
        }
    }

    fn without_listener(
        &self,
        flags: &Flags,
        uses: &Uses<'_>,
        name: &str,
        waive: &str,
    ) -> ConfigError {
        let cause = format!("{} has no https URL", flags.spell(self.listen));
        if let Some(url) = uses.exposed().filter(|_| uses.dials || uses.has_metrics) {
            return ConfigError::Invalid(format!(
                "{} would not protect {url}, which other hosts can reach, because {cause}. To enforce it, listen on one, \
                 or only on a loopback address. To run without it, {waive}",
                flags.spell(name)
            ));
        }
        let enforce = "listen on one, and advertise it";
        refusal(&flags.spell(name), &cause, enforce, waive)
    }
}
