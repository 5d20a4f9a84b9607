//! A member's name, directories and advertised URLs. The server and the restores both derive them here, so that a restored
//! directory fits the flags of its later start.

use std::net::IpAddr;
use std::path::PathBuf;

use varve_syntax::Url;

use crate::flags::Flags;

pub const DEFAULT_INITIAL_CLUSTER: &str = "default=http://localhost:2380";

#[derive(Debug)]
pub struct Identity {
    pub name: String,
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
    pub peer_urls: Vec<Url>,
    pub client_urls: Vec<Url>,
}

/// Applies the defaults, after [`expand`](crate::certs_dir::expand), and unsets the flags whose values select a default.
/// `default_host` is the address of the host's default route.
pub fn derive(flags: &mut Flags, default_host: Option<IpAddr>) -> Identity {
    for urls in [
        &mut flags.listen_peer_urls,
        &mut flags.listen_client_urls,
        &mut flags.initial_advertise_peer_urls,
        &mut flags.advertise_client_urls,
    ] {
        urls.take_if(|urls| urls.is_empty());
    }
    let (defaults, name) = (Flags::default(), flags.name());
    // etcd cannot distinguish its default from an explicit copy of it, and adapts both to the member's name.
    let is_default = flags.initial_cluster.as_deref() == Some(DEFAULT_INITIAL_CLUSTER);
    if is_default && (flags.from_file || name != defaults.name()) {
        flags.unset("initial-cluster");
    }
    let mut peer_urls = flags.initial_advertise_peer_urls();
    reachable_default(
        &mut peer_urls,
        &flags.listen_peer_urls(),
        &defaults.initial_advertise_peer_urls(),
        default_host,
    );
    let mut client_urls = flags.advertise_client_urls();
    reachable_default(
        &mut client_urls,
        &flags.listen_client_urls(),
        &defaults.advertise_client_urls(),
        default_host,
    );
    let dir = |flag: &Option<String>| {
        flag.as_ref()
            .filter(|dir| !dir.is_empty())
            .map(PathBuf::from)
    };
    Identity {
        data_dir: dir(&flags.data_dir).unwrap_or_else(|| format!("{name}.etcd").into()),
        wal_dir: dir(&flags.wal_dir),
        name,
        peer_urls,
        client_urls,
    }
}

/// Replaces the default advertise URL where the member listens on every address: nobody else could
/// reach `localhost`.
fn reachable_default(
    advertised: &mut [Url],
    listen: &[Url],
    default: &[Url],
    host: Option<IpAddr>,
) {
    let (Some(host), [one], Some(first)) = (host, &mut *advertised, listen.first()) else {
        return;
    };
    if default.contains(one) && first.host() == "0.0.0.0" {
        *one = one.with_address(host, first.port());
    }
}
