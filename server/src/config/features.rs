//! Features with a switch: `--feature-gates` since etcd 3.6, experimental flags before.
//!
//! Both spellings are read here. Source: etcd `server/features/etcd_features.go` and `server/embed/config.go`.

use std::net::IpAddr;
use std::time::Duration;

use varve_settings::flags::Flags;
use varve_settings::gates::{Gate, Gates, name, named};
use varve_settings::{ConfigError, Warning};
use varve_syntax::Url;

use super::Config;

/// Corruption checks, which compare hashes between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CorruptionChecks {
    /// Whether to compare hashes with peers before serving clients.
    pub initial: bool,
    /// Interval between the leader's periodic checks. `None` disables them.
    pub periodic: Option<Duration>,
    /// Interval between the leader's checks of compaction hashes. `None` disables them.
    pub compact_hash: Option<Duration>,
}

/// Settings for lease checkpoints, which replicate the remaining TTL of each lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseCheckpoints {
    /// Whether the leader sends checkpoints.
    pub enabled: bool,
    /// Whether checkpoints are persisted across restarts.
    pub persist: bool,
}

impl Config {
    /// Whether a feature is on.
    pub(crate) fn is_on(&self, gate: Gate) -> bool {
        self.gates.is_on(gate)
    }

    /// Every gate of the release that this member stands in for, with its stage, and whether it is on.
    pub(crate) fn features(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        self.gates.list(self.compat)
    }
}

/// What the switches lead to.
pub(super) struct Features {
    pub(super) gates: Gates,
    pub(super) corruption: CorruptionChecks,
    pub(super) lease_checkpoints: LeaseCheckpoints,
}

/// Reads the flags.
pub(super) fn read(
    flags: &mut Flags,
    warnings: &mut Vec<Warning>,
) -> Result<Features, ConfigError> {
    let mut asked =
        named(flags.feature_gates.as_deref().unwrap_or_default()).map_err(ConfigError::Invalid)?;
    for (gate, flag, value) in [
        (
            Gate::InitialCorruptCheck,
            "experimental-initial-corrupt-check",
            flags.experimental_initial_corrupt_check,
        ),
        (
            Gate::CompactHashCheck,
            "experimental-compact-hash-check-enabled",
            flags.experimental_compact_hash_check_enabled,
        ),
        (
            Gate::LeaseCheckpoint,
            "experimental-enable-lease-checkpoint",
            flags.experimental_enable_lease_checkpoint,
        ),
        (
            Gate::LeaseCheckpointPersist,
            "experimental-enable-lease-checkpoint-persist",
            flags.experimental_enable_lease_checkpoint_persist,
        ),
        (
            Gate::StopGrpcServiceOnDefrag,
            "experimental-stop-grpc-service-on-defrag",
            flags.experimental_stop_grpc_service_on_defrag,
        ),
        (
            Gate::TxnModeWriteWithSharedBuffer,
            "experimental-txn-mode-write-with-shared-buffer",
            flags.experimental_txn_mode_write_with_shared_buffer,
        ),
    ] {
        let Some(value) = value else { continue };
        if asked.contains_key(&gate) && flags.inherited.contains(flag) {
            warnings
                .push(flags.ignore(flag, &format!("feature gate {} is already set", name(gate))));
            continue;
        }
        if asked.insert(gate, value).is_some() {
            let name = name(gate);
            return Err(ConfigError::Invalid(format!(
                "cannot specify both flags: --{flag} and --feature-gates={name}, please just use --feature-gates={name}"
            )));
        }
    }
    let gates = Gates::complete(&asked);
    if !gates.is_on(Gate::TxnModeWriteWithSharedBuffer) {
        let name = name(Gate::TxnModeWriteWithSharedBuffer);
        warnings.push(Warning::NoObject(name.to_owned()));
    }
    let leases = LeaseCheckpoints {
        enabled: gates.is_on(Gate::LeaseCheckpoint),
        persist: gates.is_on(Gate::LeaseCheckpointPersist),
    };
    if leases.persist && !leases.enabled {
        return Err(ConfigError::Invalid(
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"
                .to_owned(),
        ));
    }
    let interval = flags.compact_hash_check_time();
    if interval.is_zero() {
        return Err(ConfigError::Invalid(
            "--compact-hash-check-time must be >0 (set to 0s)".to_owned(),
        ));
    }
    Ok(Features {
        corruption: CorruptionChecks {
            initial: gates.is_on(Gate::InitialCorruptCheck),
            periodic: flags.corrupt_check_time.filter(|every| !every.is_zero()),
            compact_hash: gates.is_on(Gate::CompactHashCheck).then_some(interval),
        },
        lease_checkpoints: leases,
        gates,
    })
}

/// The address that connections to other members come from: with [`Gate::SetMemberLocalAddr`], the first that this
/// member advertises and that others could reach.
pub(super) fn local_address(
    gates: &Gates,
    advertised: &[Url],
    warnings: &mut Vec<Warning>,
) -> Option<IpAddr> {
    if !gates.is_on(Gate::SetMemberLocalAddr) {
        return None;
    }
    let mut addresses = advertised
        .iter()
        .filter_map(|url| url.host().parse::<IpAddr>().ok());
    let address = addresses.find(|address| !address.is_loopback() && !address.is_unspecified());
    if address.is_none() {
        warnings.push(Warning::Unwise(
            "SetMemberLocalAddr has no effect: --initial-advertise-peer-urls has no routable IP address"
                .to_owned(),
        ));
    }
    address
}

#[cfg(test)]
mod tests;
