//! Checks that a listener enforces each TLS setting.
//!
//! A plaintext URL beside a TLS one is the operator's choice, and is how a running cluster moves to TLS.

use varve_settings::flags::Flags;
use varve_settings::protections::refusal;
use varve_settings::{ConfigError, Warning};
use varve_syntax::Url;

use super::tls::Listening;

const CERTS_DIR: &str = "certs-dir";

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

/// Whether the operator has set it, and not `--certs-dir`.
fn is_given(flags: &Flags, name: &str) -> bool {
    flags.is_on(name) && !flags.implied.contains(name)
}

/// A v2 proxy has no peer listener, and also uses the client settings to connect to the members.
pub(super) fn check(
    flags: &Flags,
    listening: &Listening<'_>,
    is_proxy: bool,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    // The default gRPC URL is not a choice of plaintext.
    let mut client = listening.client.to_vec();
    if has_tls(&client) || flags.listen_client_urls.is_some() {
        client.extend_from_slice(listening.client_http);
    }
    if is_proxy {
        let only_dials = !has_tls(listening.client)
            && flags.is_on(CLIENTS.cert)
            && CLIENTS.restriction(flags) == Some(CLIENTS.ca);
        if only_dials {
            return Ok(());
        }
        return CLIENTS.check_authentication(flags, listening.client, warnings);
    }
    CLIENTS.check_authentication(flags, &client, warnings)?;
    PEERS.check_authentication(flags, listening.peer, warnings)?;
    CLIENTS.check_encryption(flags, has_tls(&client) || has_tls(listening.metrics))?;
    PEERS.check_encryption(flags, has_tls(listening.peer))?;
    if flags.is_on(CERTS_DIR) && !has_tls(&client) && !has_tls(listening.peer) {
        return Err(CLIENTS.without_listener(flags, CERTS_DIR, "remove it"));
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
        urls: &[Url],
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
        if !has_tls(urls) {
            return Err(self.without_listener(flags, name, &waive));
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
        for url in urls.iter().filter(|url| !url.is_secure()) {
            let text = format!("{url} has no TLS, so it accepts {who} without a certificate");
            warnings.push(Warning::Unwise(text));
        }
        Ok(())
    }

    fn check_encryption(&self, flags: &Flags, is_used: bool) -> Result<(), ConfigError> {
        let mut names = [self.cert, self.auto].into_iter();
        match names.find(|name| is_given(flags, name)) {
            Some(name) if !is_used => {
                let waive = format!("remove the TLS settings for {}", self.who);
                Err(self.without_listener(flags, name, &waive))
            }
            _ => Ok(()),
        }
    }

    fn without_listener(&self, flags: &Flags, name: &str, waive: &str) -> ConfigError {
        let cause = format!("{} has no https URL", flags.spell(self.listen));
        let enforce = "listen on one, and advertise it";
        refusal(&flags.spell(name), &cause, enforce, waive)
    }
}
