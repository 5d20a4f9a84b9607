//! `--certs-dir` and `--advertise-host`, which are shorthands for etcd's TLS and URL flags.
//!
//! They only fill in flags that are unset, before any other validation. A member therefore behaves exactly as it would
//! with the expanded flags, and `varve preflight` can print those for a rollback.

use std::net::IpAddr;
use std::path::Path;

use varve_syntax::Url;
use varve_tls::directory::{self, Credentials, MEMBER_HOST};

use crate::flags::Flags;
use crate::syntax::items;

const DEFAULT_CLIENT_PORT: u16 = 2379;

/// Flag names without dashes, and their values.
type Implied = Vec<(&'static str, String)>;

/// Sets the flags that the shorthands imply. Returns whether there are any.
pub fn expand(flags: &mut Flags) -> Result<bool, String> {
    let Some(dir) = given(flags.certs_dir.as_ref()).map(str::to_owned) else {
        return match given(flags.advertise_host.as_ref()) {
            Some(_) => Err("--advertise-host requires --certs-dir".to_owned()),
            None => Ok(false),
        };
    };
    let urls = urls(flags)?;
    apply(flags, &urls)?;
    let tls = tls(flags, Path::new(&dir)).map_err(|cause| format!("--certs-dir {dir}: {cause}"))?;
    apply(flags, &tls)?;
    Ok(!urls.is_empty() || !tls.is_empty())
}

/// Sets the flags.
pub fn apply(flags: &mut Flags, implied: &[(&str, String)]) -> Result<(), String> {
    for (flag, value) in implied {
        flags.set(flag, value)?;
        flags.implied.insert((*flag).to_owned());
    }
    Ok(())
}

/// Configuration templates often leave values empty, so an empty value does not override a shorthand.
fn given(value: Option<&String>) -> Option<&str> {
    value.map(String::as_str).filter(|text| !text.is_empty())
}

fn urls(flags: &Flags) -> Result<Implied, String> {
    let host = given(flags.advertise_host.as_ref()).map(|text| {
        advertised(text).map_err(|cause| format!("invalid --advertise-host {text:?}: {cause}"))
    });
    let (client, peer) = host.transpose()?.unzip();
    let mut implied = Implied::new();
    for (flag, explicit, url) in [
        (
            "listen-client-urls",
            &flags.listen_client_urls,
            client.as_ref().map(listen),
        ),
        (
            "listen-peer-urls",
            &flags.listen_peer_urls,
            peer.as_ref().map(listen),
        ),
        (
            "advertise-client-urls",
            &flags.advertise_client_urls,
            client,
        ),
        (
            "initial-advertise-peer-urls",
            &flags.initial_advertise_peer_urls,
            peer,
        ),
    ] {
        if explicit.as_ref().is_none_or(Vec::is_empty) {
            // etcd's default would be a plaintext URL.
            let url = url.ok_or_else(|| {
                format!("--certs-dir requires --advertise-host, because --{flag} is not set")
            })?;
            implied.push((flag, url.to_string()));
        }
    }
    Ok(implied)
}

/// Parses `HOST[:PORT]` into the client and peer URLs.
fn advertised(text: &str) -> Result<(Url, Url), &'static str> {
    const SYNTAX: &str = "expected one DNS name or IP address, optionally with the client port";
    if text.contains(['/', '@', ',', '*']) {
        return Err(SYNTAX);
    }
    let forms = [
        format!("https://{text}"),
        format!("https://{text}:{DEFAULT_CLIENT_PORT}"),
    ];
    let client = match text.parse::<IpAddr>() {
        Ok(IpAddr::V6(ip)) => Url::parse(&format!("https://[{ip}]:{DEFAULT_CLIENT_PORT}")).ok(),
        _ => forms.iter().find_map(|form| Url::parse(form).ok()),
    };
    let client = client.filter(|url| !url.host().is_empty()).ok_or(SYNTAX)?;
    let address = client.host().parse::<IpAddr>();
    if address.is_ok_and(|ip| ip.is_unspecified()) {
        return Err("this is a listen address; use the address that other machines connect to");
    }
    let peer = match client.port() {
        // An embedded member selects free ports.
        0 => client.clone(),
        u16::MAX => return Err("the peer port, which follows the client port, is out of range"),
        port => client.with_port(port + 1),
    };
    Ok((client, peer))
}

/// etcd does not bind DNS names, so a member that advertises one listens on all addresses.
fn listen(advertised: &Url) -> Url {
    match advertised.check_bind() {
        Ok(()) => advertised.clone(),
        Err(_) => advertised.with_address(IpAddr::from([0; 4]), advertised.port()),
    }
}

fn tls(flags: &Flags, dir: &Path) -> Result<Implied, String> {
    let is_unset = |value: &Option<String>| given(value.as_ref()).is_none();
    let path = |path: &Path| path.display().to_string();
    // A named certificate overrides auto TLS, which must then not turn off authentication either.
    let has_client = !flags.auto_tls() || !is_unset(&flags.cert_file);
    let has_peer = !flags.peer_auto_tls() || !is_unset(&flags.peer_cert_file);
    let needs_client = has_client && is_unset(&flags.cert_file) && is_unset(&flags.key_file);
    let needs_peer = has_peer && is_unset(&flags.peer_cert_file) && is_unset(&flags.peer_key_file);

    let mut implied = Implied::new();
    let mut peer_cert = given(flags.peer_cert_file.as_ref()).map(str::to_owned);
    if needs_client || needs_peer {
        let own = own_credentials(flags, dir, needs_peer)?;
        if flags.name.is_none() {
            check_secret_name(flags, &own.name)?;
            check_data_dir(flags, &own.name)?;
            implied.push(("name", own.name));
        }
        if needs_client {
            implied.extend([("cert-file", path(&own.cert)), ("key-file", path(&own.key))]);
        }
        if needs_peer {
            implied.push(("peer-cert-file", path(&own.cert)));
            implied.push(("peer-key-file", path(&own.key)));
            peer_cert = Some(path(&own.cert));
        }
    }

    let ca = path(&directory::ca(dir));
    if has_client {
        // Without a CA, --client-cert-auth would trust the system's roots.
        let is_waived = flags.trusted_ca_file.is_some() && flags.client_cert_auth == Some(false);
        if is_unset(&flags.trusted_ca_file) && !is_waived {
            implied.push(("trusted-ca-file", ca.clone()));
        }
        if flags.client_cert_auth.is_none() {
            implied.push(("client-cert-auth", true.to_string()));
        }
    }
    if has_peer {
        if is_unset(&flags.peer_trusted_ca_file) {
            implied.push(("peer-trusted-ca-file", ca));
        }
        if flags.peer_client_cert_auth.is_none() {
            implied.push(("peer-client-cert-auth", true.to_string()));
        }
        let is_empty =
            |list: &Option<String>| list.iter().flat_map(|list| items(list)).count() == 0;
        if is_empty(&flags.peer_cert_allowed_cn) && is_empty(&flags.peer_cert_allowed_hostname) {
            let outgoing = given(flags.peer_client_cert_file.as_ref());
            for cert in peer_cert.as_deref().into_iter().chain(outgoing) {
                check_member_host(cert)?;
            }
            implied.push(("peer-cert-allowed-hostname", MEMBER_HOST.to_owned()));
        }
    }
    Ok(implied)
}

/// Selects the certificate that is named after the member, or else the only one that is valid for its host.
fn own_credentials(flags: &Flags, dir: &Path, is_for_peers: bool) -> Result<Credentials, String> {
    let urls = if is_for_peers {
        flags.initial_advertise_peer_urls()
    } else {
        flags.advertise_client_urls()
    };
    let url = urls.iter().find(|url| url.is_secure() && !url.is_unix());
    let verify = |one: &Credentials| url.map_or(Ok(()), |url| one.verify_host(url.host()));
    let named = given(flags.name.as_ref()).map(|name| Credentials::named(dir, name));
    let named = named.transpose().map_err(|error| error.to_string())?;
    let own = if let Some(own) = named.flatten() {
        verify(&own).map_err(|cause| format!("failed to use {}: {cause}", own.cert.display()))?;
        own
    } else {
        let mut found = Credentials::list(dir).map_err(|error| error.to_string())?;
        found.retain(|one| one.has_hosts() && verify(one).is_ok());
        let host = url.map_or("HOST", Url::host);
        if found.len() > 1 {
            let names: Vec<_> = found.iter().map(|one| one.name.as_str()).collect();
            return Err(format!(
                "several certificates are valid for {host}; set --name to one of {}",
                names.join(", ")
            ));
        }
        found.pop().ok_or_else(|| {
            format!(
                "found no certificate and key for {host}; issue them with `varveutl certs create DIR --member {}={host}`",
                given(flags.name.as_ref()).unwrap_or("NAME")
            )
        })?
    };
    if own.user() == Some("root") {
        return Err(format!(
            "{} has the common name root, which would make this member the root user; issue a certificate with another name",
            own.cert.display()
        ));
    }
    Ok(own)
}

fn has_member(data_dir: &str) -> bool {
    Path::new(data_dir).join("member").exists()
}

/// The files of every Kubernetes TLS Secret are named `tls`. A member that already has that name keeps it.
fn check_secret_name(flags: &Flags, name: &str) -> Result<(), String> {
    let dir = given(flags.data_dir.as_ref()).unwrap_or("tls.etcd");
    if name == "tls" && !has_member(dir) {
        return Err(
            "the file name tls.crt would give every member the same name; set --name".to_owned(),
        );
    }
    Ok(())
}

/// The default data directory follows the name, so a new name must not abandon an existing member's data.
fn check_data_dir(flags: &Flags, name: &str) -> Result<(), String> {
    let unnamed = format!("{}.etcd", flags.name());
    if given(flags.data_dir.as_ref()).is_none() && name != flags.name() && has_member(&unnamed) {
        return Err(format!(
            "the certificate's name would change the data directory from {unnamed} to {name}.etcd; set --data-dir"
        ));
    }
    Ok(())
}

/// Peers with the same flags would reject a certificate without [`MEMBER_HOST`].
fn check_member_host(cert: &str) -> Result<(), String> {
    if directory::is_member(Path::new(cert)).map_err(|error| error.to_string())? {
        return Ok(());
    }
    Err(format!(
        "{cert} lacks the DNS name {MEMBER_HOST}, which distinguishes members from clients; issue it again with \
         `varveutl certs create`, or set --peer-cert-allowed-hostname or --peer-cert-allowed-cn"
    ))
}
