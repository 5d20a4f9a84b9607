//! The switches of `--feature-gates`, their names and defaults.
//!
//! Source: etcd `server/features/etcd_features.go`.

use std::collections::BTreeMap;

use varve_machine::CompatVersion;
use varve_syntax::parse_bool;

/// One switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gate {
    /// Every alpha feature that is not named.
    AllAlpha,
    /// Every beta feature that is not named.
    AllBeta,
    /// The leader compares the hashes that compactions leave.
    CompactHashCheck,
    /// Leases that this leader knows are renewed without waiting for what is committed.
    FastLeaseKeepAlive,
    /// A member compares its content with its peers' before it serves.
    InitialCorruptCheck,
    /// The leader tells the members how long leases have left.
    LeaseCheckpoint,
    /// What it told survives a restart.
    LeaseCheckpointPersist,
    /// Revoking leases is refused later than other requests when the member lags behind its log.
    PriorityRequest,
    /// Connections to other members come from the address that this one advertises.
    SetMemberLocalAddr,
    /// gRPC's health service says that a member does not serve while it defragments.
    StopGrpcServiceOnDefrag,
    /// A buffer within etcd's transactions.
    TxnModeWriteWithSharedBuffer,
}

/// Name, stage and default of each gate, in the order of the names.
const GATES: [(Gate, &str, &str, bool); 11] = [
    (Gate::AllAlpha, "AllAlpha", ALPHA, false),
    (Gate::AllBeta, "AllBeta", BETA, false),
    (Gate::CompactHashCheck, "CompactHashCheck", ALPHA, false),
    (Gate::FastLeaseKeepAlive, "FastLeaseKeepAlive", BETA, false),
    (
        Gate::InitialCorruptCheck,
        "InitialCorruptCheck",
        ALPHA,
        false,
    ),
    (Gate::LeaseCheckpoint, "LeaseCheckpoint", ALPHA, false),
    (
        Gate::LeaseCheckpointPersist,
        "LeaseCheckpointPersist",
        ALPHA,
        false,
    ),
    (Gate::PriorityRequest, "PriorityRequest", ALPHA, false),
    (Gate::SetMemberLocalAddr, "SetMemberLocalAddr", ALPHA, false),
    (
        Gate::StopGrpcServiceOnDefrag,
        "StopGRPCServiceOnDefrag",
        ALPHA,
        false,
    ),
    (
        Gate::TxnModeWriteWithSharedBuffer,
        "TxnModeWriteWithSharedBuffer",
        BETA,
        true,
    ),
];
const ALPHA: &str = "ALPHA";
const BETA: &str = "BETA";

/// Gates that etcd has since 3.7. Older releases do not name them in their metrics.
const SINCE_37: [Gate; 2] = [Gate::FastLeaseKeepAlive, Gate::PriorityRequest];

/// Which features are on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gates(BTreeMap<Gate, bool>);

impl Gates {
    pub fn is_on(&self, gate: Gate) -> bool {
        self.0.get(&gate).copied().unwrap_or(false)
    }

    /// What was asked for, and the defaults of the rest. A stage that is switched as a whole decides for those of its
    /// gates that nobody named.
    pub fn complete(asked: &BTreeMap<Gate, bool>) -> Self {
        let all = GATES.iter().map(|(gate, _, stage, default)| {
            let whole = if *stage == ALPHA {
                Gate::AllAlpha
            } else {
                Gate::AllBeta
            };
            let on = asked.get(gate).or_else(|| asked.get(&whole));
            (*gate, on.copied().unwrap_or(*default))
        });
        let mut gates: BTreeMap<_, _> = all.collect();
        for whole in [Gate::AllAlpha, Gate::AllBeta] {
            gates.insert(whole, asked.get(&whole).copied().unwrap_or(false));
        }
        Self(gates)
    }

    /// Every gate of this release with its stage, and whether it is on.
    pub fn list(
        &self,
        release: CompatVersion,
    ) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        GATES
            .iter()
            .filter(move |(gate, ..)| release >= CompatVersion::V37 || !SINCE_37.contains(gate))
            .map(|(gate, name, stage, _)| (*name, *stage, self.is_on(*gate)))
    }
}

/// The name that etcd gives it.
pub fn name(gate: Gate) -> &'static str {
    GATES
        .iter()
        .find_map(|(known, name, ..)| (*known == gate).then_some(*name))
        .unwrap_or_default()
}

/// Checks the form and the names in a value of `--feature-gates`.
pub(super) fn check_gates(text: &str) -> Result<String, String> {
    named(text).map(|_| text.to_owned())
}

/// Reads `Name=true,Name=false`.
pub fn named(text: &str) -> Result<BTreeMap<Gate, bool>, String> {
    let mut named = BTreeMap::new();
    for gate in text.split(',').filter(|gate| !gate.is_empty()) {
        let (name, value) = gate
            .split_once('=')
            .ok_or_else(|| format!("missing bool value for {}", gate.trim()))?;
        let (name, value) = (name.trim(), value.trim());
        let on = parse_bool(value)
            .map_err(|error| format!("invalid value of {name}={value}: {error}"))?;
        let known = GATES.iter().find(|(_, known, ..)| *known == name);
        let (gate, ..) = known.ok_or_else(|| format!("unrecognized feature gate: {name}"))?;
        named.insert(*gate, on);
    }
    Ok(named)
}
