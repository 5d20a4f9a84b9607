//! Draws the flags of each start from the server's declarations.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

use fastrand::Rng;
use serde::{Deserialize, Serialize};

/// `cargo xtask reference` writes this page from the declarations of the settings.
const REFERENCE: &str = include_str!("../../../docs/guide/src/reference/varve.md");

/// Stands for a path that belongs to one member.
pub(crate) const SCRATCH: &str = "SCRATCH";
/// The percentage of seeds that draw a flag.
const USUAL: u8 = 12;
/// The same for the flags that decide how the Raft log is applied, replayed and sent.
const OFTEN: u8 = 60;

enum Rule {
    /// A value can be followed by other flags that it needs.
    Draw(u8, &'static [&'static str]),
    Exclude(#[cfg_attr(not(test), expect(dead_code, reason = "it is for readers"))] &'static str),
}

use Rule::{Draw, Exclude};

/// A flag that is not listed is drawn by its type. A name that ends in `*` is a prefix.
#[rustfmt::skip]
const RULES: &[(&str, Rule)] = &[
    ("snapshot-count", Draw(OFTEN, &["10", "100", "500"])),
    ("snapshot-catchup-entries", Draw(OFTEN, &["5", "50"])),
    // This one matters only in the few plans that add learners.
    ("max-learners", Draw(100, &["0", "2", "7"])),
    ("feature-gates", Draw(OFTEN, &[
        "LeaseCheckpoint=true",
        "LeaseCheckpoint=true,LeaseCheckpointPersist=true",
        "AllAlpha=true,AllBeta=true",
        "AllBeta=false",
    ])),
    // The drill's deadlines assume timeouts of about this length.
    ("heartbeat-interval", Draw(USUAL, &["50", "120 --election-timeout=600"])),
    ("election-timeout", Draw(USUAL, &["600"])),
    ("raft-read-timeout raft-write-timeout", Draw(USUAL, &["8s"])),
    ("backend-batch-interval compaction-sleep-interval", Draw(USUAL, &["10ms", "1s"])),
    ("backend-bbolt-freelist-type", Draw(USUAL, &["array"])),
    ("bootstrap-defrag-threshold-megabytes", Draw(USUAL, &["1"])),
    ("auto-compaction-mode", Draw(USUAL, &["periodic --auto-compaction-retention=3s", "revision --auto-compaction-retention=50"])),
    ("scrub-rate", Draw(USUAL, &["0", "1073741824"])),
    ("scrub-interval", Draw(USUAL, &["1s", "30s"])),
    ("disable-actions", Draw(USUAL, &["early_election", "lease_handover", "proposal_retry", "client_shedding"])),
    ("auth-token-ttl", Draw(USUAL, &["5"])),
    ("bcrypt-cost", Draw(USUAL, &["5"])),
    ("tls-min-version tls-max-version", Draw(USUAL, &["TLS1.3"])),
    ("metrics", Draw(USUAL, &["extensive"])),
    ("cors", Draw(USUAL, &["http://localhost:8080"])),
    ("console", Draw(USUAL, &["false", "write"])),
    ("v2-deprecation", Draw(USUAL, &["write-only"])),
    ("audit-log", Draw(USUAL, &["SCRATCH.audit"])),
    // The model expects no request to be rejected, so these limits stay out of reach.
    ("quota-backend-bytes", Draw(USUAL, &["-1", "1073741824"])),
    ("max-concurrent-streams", Draw(USUAL, &["100"])),
    ("user-rate-limit", Draw(USUAL, &["*=100000"])),
    ("prefix-quota", Draw(USUAL, &["key/=1GiB"])),
    ("nospace-auto-compact archive-keep", Draw(USUAL, &["1h"])),
    ("archive-max-bytes", Draw(USUAL, &["1073741824"])),

    ("name data-dir wal-dir listen-peer-urls listen-client-urls advertise-client-urls initial-advertise-peer-urls \
      initial-cluster initial-cluster-state initial-cluster-token join", Exclude("identifies the member")),
    ("compat-version backend archive archive-lag auto-rejoin serve-as-learner leader-priority force-new-cluster \
      peer-cert-file peer-key-file peer-client-cert-auth peer-trusted-ca-file",
        Exclude("the plan sets it, because the checks depend on it")),
    ("bump-revision", Exclude("only a forced start reads it; the disasters cover it")),
    ("auto-compaction-retention", Exclude("is drawn with --auto-compaction-mode")),
    ("experimental-*", Exclude("is the old name of a feature gate, and those are drawn")),
    ("version config-file proxy*", Exclude("starts no member, or replaces the other flags")),
    ("strict-reconfig-check", Exclude("needs five seconds of uptime; the drill counts the quorum itself")),
    ("enable-v2", Exclude("is an error from 3.6 on; generated requests cover it")),
    ("memory-mlock", Exclude("depends on the machine's RLIMIT_MEMLOCK")),
    ("log-* enable-log-rotation logger", Exclude("the drill reads the default log")),
    ("enable-grpc-gateway listen-client-http-urls host-whitelist cert-file key-file client-* trusted-ca-file auto-tls",
        Exclude("the drill's clients use the plaintext gateway")),
    ("peer-auto-tls peer-client-cert-file peer-client-key-file peer-crl-file peer-cert-allowed-* cipher-suites \
      self-signed-cert-validity auth-token archive-key-file limits-file certs-dir advertise-host join-* \
      root-password-file",
        Exclude("needs keys, certificates or files that the drill does not create")),
    ("discovery* enable-distributed-tracing distributed-tracing-* listen-metrics-urls default-listen-all",
        Exclude("needs another service or address")),
];

/// Removes the options of features that are off, which the server would reject.
pub(crate) fn remove_unusable(flags: &mut BTreeMap<&str, String>) {
    for feature in ["archive", "audit-log"] {
        if !flags.contains_key(feature) {
            flags.retain(|name, _| !name.starts_with(feature));
        }
    }
}

/// The name of each flag of a member, and the type of its value.
fn declarations() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = REFERENCE.lines();
    let lines = lines.take_while(|line| !line.starts_with("## varve "));
    lines.filter_map(|line| {
        let (usage, _) = line.strip_prefix("| `--")?.split_once('`')?;
        let (name, kind) = usage.split_once([' ', '[']).unwrap_or((usage, ""));
        Some((name, kind.trim_matches(['=', '<', '>', ']'])))
    })
}

fn matches(pattern: &str, name: &str) -> bool {
    let prefix = pattern.strip_suffix('*');
    prefix.map_or(pattern == name, |prefix| name.starts_with(prefix))
}

/// Returns `None` for a flag that needs an entry in [`RULES`].
fn rule(name: &str, kind: &str) -> Option<&'static Rule> {
    let is_named = |names: &str| names.split(' ').any(|pattern| matches(pattern, name));
    let listed = RULES.iter().find(|(names, _)| is_named(names));
    listed.map(|(_, rule)| rule).or(match kind {
        "BOOL" => Some(&Draw(USUAL, &["true", "false"])),
        "N" => Some(&Draw(USUAL, &["1", "1000"])),
        "DURATION" => Some(&Draw(USUAL, &["1s", "1h"])),
        "SIZE" => Some(&Draw(USUAL, &["4194304", "67108864"])),
        _ => None,
    })
}

/// Each flag has its own random numbers, so that adding or removing one leaves the others unchanged.
fn rng(seed: u64, label: &str) -> Rng {
    let mix = |seed, byte| Rng::with_seed(seed ^ u64::from(byte)).u64(..);
    Rng::with_seed(label.bytes().fold(Rng::with_seed(seed).u64(..), mix))
}

/// The flags that a plan draws again at each start of each member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Flags {
    seed: u64,
    /// All members go through the same values, as in a rollout. They differ while some have been restarted more often.
    rollout: bool,
    /// The possible values of each flag. `None` omits it.
    pub(crate) values: BTreeMap<String, Vec<Option<String>>>,
}

impl Flags {
    pub(crate) fn draw(seed: u64) -> Self {
        let draw = |(name, kind): (&str, &str)| {
            let (Draw(percent, values), mut rng) = (rule(name, kind)?, rng(seed, name)) else {
                return None;
            };
            let mut values: Vec<_> = values.iter().map(|text| Some((*text).to_owned())).collect();
            // Some effects need the same value everywhere, and for a long time.
            if rng.u8(..4) == 0 {
                values = vec![rng.choice(values)?];
            } else {
                values.insert(0, None);
            }
            (rng.u8(..100) < *percent).then(|| (name.to_owned(), values))
        };
        Self {
            seed,
            rollout: rng(seed, "rollout").u8(..3) == 0,
            values: declarations().filter_map(draw).collect(),
        }
    }

    /// Gives all members one value at every start.
    pub(crate) fn fix(&mut self, name: &str, value: &str) {
        self.values
            .insert(name.to_owned(), vec![Some(value.to_owned())]);
    }

    /// The names and values for a member that has been started `starts` times. With `max_limit`, `--max-learners` has
    /// its last value, which is the highest.
    pub(crate) fn at(&self, member: char, starts: usize, max_limit: bool) -> Vec<(&str, &str)> {
        let (mut flags, member) = (Vec::new(), if self.rollout { '*' } else { member });
        for (name, values) in &self.values {
            let value = if max_limit && name == "max-learners" {
                values.last()
            } else {
                rng(self.seed, &format!("{name} {member} {starts}")).choice(values)
            };
            if let Some(Some(value)) = value {
                let mut parts = value.split(" --");
                flags.extend(parts.next().map(|value| (name.as_str(), value)));
                flags.extend(parts.filter_map(|flag| flag.split_once('=')));
            }
        }
        flags
    }
}

impl Display for Flags {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.rollout {
            "At each start, draw (one sequence for all members):"
        } else {
            "At each start of each member, draw:"
        })?;
        for (name, values) in &self.values {
            let values = values
                .iter()
                .map(|value| value.as_deref().unwrap_or("unset"));
            let values = values.collect::<Vec<_>>().join(" | ");
            write!(f, "\n       --{name}={values}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_declared_flag_is_drawn_or_excluded() {
        let drawn = (0..200).flat_map(|seed| Flags::draw(seed).values.into_keys());
        let drawn: BTreeSet<_> = drawn.collect();
        for (name, kind) in declarations() {
            let rule = rule(name, kind);
            let is_excluded = matches!(rule, Some(Exclude(reason)) if !reason.is_empty());
            assert!(
                drawn.contains(name) != is_excluded,
                "add values for --{name} <{kind}> to RULES, or the reason why the drill cannot draw it"
            );
        }
        assert!(rule("new", "N").is_some() && rule("new", "URL").is_none());
    }

    #[test]
    fn every_rule_names_a_declared_flag() {
        for pattern in RULES.iter().flat_map(|(names, _)| names.split(' ')) {
            let is_declared = declarations().any(|(name, _)| matches(pattern, name));
            assert!(is_declared, "{pattern}");
        }
    }

    #[test]
    fn values_vary_by_member_and_start_but_not_with_other_flags() {
        let mut flags = Flags::default();
        let values = ["0", "2", "7"].map(|value| Some(value.to_owned()));
        flags.values.insert("max-learners".into(), values.into());
        let limits = |flags: &Flags, member, max_limit| -> Vec<_> {
            let limit = |starts| {
                flags
                    .at(member, starts, max_limit)
                    .pop()
                    .unwrap()
                    .1
                    .to_owned()
            };
            (0..20).map(limit).collect()
        };
        let first = limits(&flags, 'a', false);
        assert_eq!(first.iter().collect::<BTreeSet<_>>().len(), 3);
        assert_ne!(first, limits(&flags, 'b', false));
        assert_eq!(limits(&flags, 'a', true), ["7"; 20]);
        flags.fix("a", "1 --b=2");
        assert_eq!(first, limits(&flags, 'a', false));
        assert_eq!(flags.at('a', 0, false)[..2], [("a", "1"), ("b", "2")]);
    }
}
