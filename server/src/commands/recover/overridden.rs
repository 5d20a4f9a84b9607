//! Rejects a flag that would change the plan, but that the configuration file overrides with another value.
use std::path::{Path, PathBuf};

use varve_settings::sources::repeatable;
use varve_state::directory::absolute;
use varve_state::layout::DataDir;
use varve_syntax::{Url, shell};

use super::args::Args;
use crate::config::recover_command::is_ignored;
use crate::config::{Config, InitialCluster, Warning};

/// A unit's flags are exempt, because its member ignores them too.
pub(super) fn check(args: &Args, config: &Config, warnings: &[Warning]) -> Result<(), String> {
    if args.service.is_some() {
        return Ok(());
    }
    for (flag, value) in repeatable(&args.member_flags, &[]).flags {
        if is_ignored(&flag, warnings)
            && !value.is_empty()
            && let Some(used) = other_value(&flag, &value, config)
        {
            let used = if used.is_empty() { "no value" } else { &used };
            return Err(format!(
                "the configuration file overrides --{flag} with {used}; remove the flag, or set it in a copy of the file"
            ));
        }
    }
    Ok(())
}

/// The value that the plan uses instead of `typed`. `None` if they are equal, or if no plan depends on the flag.
fn other_value(flag: &str, typed: &str, config: &Config) -> Option<String> {
    let text = |used: &str| (typed != used).then(|| shell::word(used.as_bytes()));
    let path = |used: Option<&PathBuf>| {
        let used = used.map(|it| absolute(it));
        (used != Some(absolute(Path::new(typed))))
            .then(|| used.map_or_default(|it| shell::path(&it)))
    };
    let urls = |used: &[Url]| {
        let texts: Vec<_> = used.iter().map(Url::to_string).collect();
        (Url::parse_list(typed).as_deref() != Ok(used)).then(|| texts.join(","))
    };
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    // These decide which peers respond.
    let tls = config.peer_tls.as_ref();
    let client = tls.and_then(|it| it.client.as_ref());
    match flag {
        "data-dir" => path(Some(&dir.root)),
        "wal-dir" => path(Some(&dir.wal)),
        "name" => text(&config.name),
        "initial-cluster-token" => text(&config.initial_cluster_token),
        "initial-cluster" => {
            let used = &config.initial_cluster;
            (InitialCluster::parse(typed).as_ref() != Ok(used)).then(|| used.to_string())
        }
        "initial-advertise-peer-urls" => urls(&config.initial_advertise_peer_urls),
        "listen-peer-urls" => urls(&config.listen_peer_urls),
        "advertise-client-urls" => urls(&config.advertise_client_urls),
        "discovery" | "discovery-srv" | "discovery-endpoints" => {
            config.discovery.is_none().then(String::new)
        }
        "quota-backend-bytes" => {
            let used = config.quota_backend_bytes.unwrap_or(-1);
            let typed = typed.parse::<i64>().map(|it| it.max(-1));
            (typed != Ok(0) && typed != Ok(used)).then(|| used.to_string())
        }
        "peer-cert-file" => path(tls.map(|it| &it.cert)),
        "peer-key-file" => path(tls.map(|it| &it.key)),
        "peer-client-cert-file" => path(client.map(|(cert, _)| cert)),
        "peer-client-key-file" => path(client.map(|(_, key)| key)),
        "peer-trusted-ca-file" => path(config.peer_trusted_ca.as_ref()),
        _ => None,
    }
}
