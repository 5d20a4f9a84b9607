//! Compares this member's settings with the voters'.
mod observed;
mod table;

use std::collections::BTreeMap;

use futures_util::future::join_all;
use varve_raftnode::membership::Member;

use super::connect;
use super::report::Report;
use crate::config::{Config, Scheme, Url};
use observed::{Observed, Value};

pub(super) async fn check(config: &Config, others: &[Member], report: &mut Report) {
    let voters = others.iter().filter(|member| !member.is_learner);
    let voters = join_all(voters.map(|voter| with_current_client_urls(config, voter))).await;
    let observed = join_all(voters.iter().map(|voter| Observed::fetch(config, voter))).await;
    let mut readable = Vec::new();
    for (voter, observed) in voters.iter().zip(observed) {
        match observed {
            Ok(observed) => readable.push((format!("{:?}", voter.name), observed)),
            Err(cause) => report.warning(format!(
                "could not verify the quota, --max-learners or any other setting of member {:?}; compare them yourself: {cause}",
                voter.name
            )),
        }
    }
    compare(config, &readable, report);
    check_encryption(config, &voters, report);
    if config.unsafe_no_fsync {
        report.error(
            "with --unsafe-no-fsync, this member could lose entries that it has acknowledged",
        );
    }
    if config.limits.nospace_auto_compact.is_some() && !config.serve_as_learner {
        report.warning("with --nospace-auto-compact, this member would compact the whole cluster's history, even as a learner");
    }
    if !config.serve_as_learner {
        report.warning("without --serve-as-learner, this member can cause NOSPACE and CORRUPT alarms, and compares no hashes with etcd");
    }
}

/// A member publishes its client URLs at every start, so any other member's copy of them can be out of date.
async fn with_current_client_urls(config: &Config, voter: &Member) -> Member {
    let mut voter = voter.clone();
    if let Some(client) = connect::as_peer(config)
        && let Ok(list) = connect::fetch(&client, &voter.peer_urls).await
        && let Some(own) = list.member(voter.id)
        && !own.client_urls.is_empty()
    {
        voter.client_urls.clone_from(&own.client_urls);
    }
    voter
}

fn compare(config: &Config, voters: &[(String, Observed)], report: &mut Report) {
    let (mut assumed, mut unknown) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for setting in table::settings(config) {
        let mut by_value = BTreeMap::<_, Vec<&str>>::new();
        for (name, observed) in voters {
            by_value
                .entry(observed.value(&setting))
                .or_default()
                .push(name);
        }
        let (label, own) = (setting.label(), setting.show(setting.own));
        for (value, names) in by_value {
            let names = names.join(", ");
            let (theirs, caveat) = match value {
                Value::Known(theirs) => (theirs, ""),
                Value::Default => (
                    setting.default,
                    " (the default; an ETCD_* variable there would not be visible)",
                ),
                Value::Unknown => {
                    unknown
                        .entry(names)
                        .or_default()
                        .push(format!("{label} ({own} here)"));
                    continue;
                }
            };
            if !(setting.is_safe)(&setting.own, &theirs) {
                report.error(format!(
                    "{label} is {own} here, but {} on {names}{caveat}: {}",
                    setting.show(theirs),
                    setting.harm
                ));
            } else if value == Value::Default {
                assumed.push(label.clone());
            } else {
                report.ok(format!(
                    "{label} is {own} here and {} on {names}",
                    setting.show(theirs)
                ));
            }
        }
    }
    if !assumed.is_empty() {
        report.warning(format!(
            "could not verify {}: the defaults are compatible, so check that no ETCD_* variable on the voters changes them",
            assumed.join(", ")
        ));
    }
    for (names, labels) in unknown {
        report.warning(format!(
            "could not verify these settings on {names}; compare them yourself: {}",
            labels.join(", ")
        ));
    }
}

/// This member has all of the cluster's data, so it must not be the only one that is reachable without TLS.
fn check_encryption(config: &Config, voters: &[Member], report: &mut Report) {
    let mut check = |own: &[Url], urls_of: fn(&Member) -> &[String]| {
        // etcd publishes some URLs that `Url::parse` rejects.
        let voters_use = |prefix: &str| {
            let mut urls = voters.iter().flat_map(urls_of);
            urls.any(|url| url.to_ascii_lowercase().starts_with(prefix))
        };
        if voters_use("http://") {
            return;
        }
        for url in own.iter().filter(|url| url.scheme() == Scheme::Http) {
            if voters_use("https://") {
                report.error(format!(
                    "{url} would give access to the cluster without TLS, which the voters use"
                ));
            } else {
                report.warning(format!(
                    "could not verify that the voters allow plaintext over TCP, as {url} does"
                ));
            }
        }
    };
    check(&config.listen_client_urls, |voter| &voter.client_urls);
    check(&config.listen_client_http_urls, |voter| &voter.client_urls);
    check(&config.listen_peer_urls, |voter| &voter.peer_urls);
}
