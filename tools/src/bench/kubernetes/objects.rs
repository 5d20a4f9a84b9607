//! Keys and values of the simulated Kubernetes objects.
//!
//! A key ends in the object's number, and a value contains the time at which its write was due. A watcher therefore
//! needs no lookup to identify an object or to measure its lag.

use std::time::Duration;

use bytes::Bytes;

use crate::bench::args::KubernetesArgs;
use crate::bench::keys::Random;

const NUMBER_DIGITS: usize = 10;
const NAMESPACES: usize = 100;
/// The first bytes of Kubernetes' protobuf encoding. The due time follows them.
const MAGIC: &[u8] = b"k8s\0";
const HEADER_BYTES: usize = MAGIC.len() + 8;
/// After the header, a value consists of lines. Each starts with hex digits that are specific to the object, like
/// UIDs and image digests, and ends in text that all objects of the resource share.
const LINE_BYTES: usize = 160;
/// Pods grow by repetitive text, such as environment variables and managed fields, so later lines have no hex digits.
const POD_HEX_LINES: usize = 25;
const HEX_POOL_BYTES: usize = 4 << 20;
const WORDS: &str = "metadata name namespace uid labels annotations ownerReferences managedFields \
    apiVersion kind spec status conditions lastTransitionTime lastHeartbeatTime reason message type \
    kubernetes.io/hostname topology.kubernetes.io/zone coordination.k8s.io/v1 holderIdentity renewTime \
    leaseDurationSeconds FieldsV1 Update kubelet containers image registry.example.com/ sha256 resources \
    requests limits cpu memory volumeMounts Ready Running 2026-01-01T00:00:00Z";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Lease,
    Node,
    Pod,
    Event,
}

impl Resource {
    /// The resources that API servers watch. Their order matches [`Self::index`].
    pub(super) const CACHED: [Self; 3] = [Self::Lease, Self::Node, Self::Pod];
    pub(super) const ALL: [Self; 4] = [Self::Lease, Self::Node, Self::Pod, Self::Event];

    pub(super) const fn index(self) -> usize {
        self as usize
    }

    /// The resource's directory in the store.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Lease => "leases",
            Self::Node => "minions",
            Self::Pod => "pods",
            Self::Event => "events",
        }
    }

    const fn hex_bytes_per_line(self) -> usize {
        match self {
            Self::Lease | Self::Event | Self::Pod => 32,
            Self::Node => 48,
        }
    }

    const fn hex_lines(self) -> usize {
        match self {
            Self::Lease | Self::Event | Self::Node => usize::MAX,
            Self::Pod => POD_HEX_LINES,
        }
    }
}

/// Generates the keys and values of one run.
#[derive(Debug)]
pub(super) struct Objects {
    prefix: String,
    templates: [Vec<u8>; 4],
    hex_pool: Vec<u8>,
}

impl Objects {
    pub(super) fn new(args: &KubernetesArgs, random: &mut Random) -> Self {
        let sizes = [
            args.lease_size,
            args.node_size,
            args.pod_size,
            args.event_size,
        ];
        let digit = |byte: &u8| b"0123456789abcdef"[usize::from(byte & 15)];
        Self {
            prefix: args.prefix.clone(),
            templates: sizes.map(|size| template(size, random)),
            hex_pool: random.bytes(HEX_POOL_BYTES).iter().map(digit).collect(),
        }
    }

    /// A key directly under the run's prefix.
    pub(super) fn named(&self, name: &str) -> Bytes {
        format!("{}{name}", self.prefix).into()
    }

    pub(super) fn compaction_key(&self) -> Bytes {
        self.named("compact_rev_key")
    }

    /// The prefix of all keys of a resource.
    pub(super) fn directory(&self, resource: Resource) -> Bytes {
        format!("{}{}/", self.prefix, resource.name()).into()
    }

    pub(super) fn key(&self, resource: Resource, number: usize) -> Bytes {
        let (prefix, directory) = (&self.prefix, resource.name());
        let namespace = number % NAMESPACES;
        match resource {
            Resource::Lease => {
                format!("{prefix}{directory}/kube-node-lease/varve-bench-{number:0NUMBER_DIGITS$}")
            }
            Resource::Node => format!("{prefix}{directory}/varve-bench-{number:0NUMBER_DIGITS$}"),
            Resource::Pod | Resource::Event => {
                format!("{prefix}{directory}/team-{namespace}/varve-bench-{number:0NUMBER_DIGITS$}")
            }
        }
        .into()
    }

    /// Whether a run with this prefix could have written `key`.
    pub(super) fn is_generated(&self, key: &[u8]) -> bool {
        let is_object = |number| Resource::ALL.iter().any(|&r| self.key(r, number) == key);
        number_of(key).is_some_and(is_object) || self.compaction_key() == key
    }

    pub(super) fn value(&self, resource: Resource, number: usize, due: Duration) -> Bytes {
        let mut value = self.templates[resource.index()].clone();
        let (header, body) = value.split_at_mut(HEADER_BYTES);
        let micros = u64::try_from(due.as_micros()).unwrap_or(u64::MAX);
        header[MAGIC.len()..].copy_from_slice(&micros.to_le_bytes());
        let seed = number * Resource::ALL.len() + resource.index();
        let starts = HEX_POOL_BYTES - LINE_BYTES;
        let mut offset = Random::new(Some(seed as u64)).index(starts);
        for line in body.chunks_mut(LINE_BYTES).take(resource.hex_lines()) {
            let length = line.len().min(resource.hex_bytes_per_line());
            line[..length].copy_from_slice(&self.hex_pool[offset..offset + length]);
            offset = (offset + length) % starts;
        }
        value.into()
    }
}

fn template(size: usize, random: &mut Random) -> Vec<u8> {
    let words: Vec<&str> = WORDS.split(' ').collect();
    let mut value = MAGIC.to_vec();
    while value.len() < size {
        let word = words[random.index(words.len())];
        // A protobuf field: tag, length and text.
        value.extend([
            b"\x0a\x12\x1a"[random.index(3)],
            word.len().to_le_bytes()[0],
        ]);
        value.extend(word.bytes());
    }
    value.truncate(size);
    value
}

/// The object number at the end of a key.
pub(super) fn number_of(key: &[u8]) -> Option<usize> {
    let digits = key.last_chunk::<NUMBER_DIGITS>()?;
    digits.iter().try_fold(0_usize, |number, digit| {
        let digit = digit.is_ascii_digit().then(|| usize::from(digit - b'0'))?;
        number.checked_mul(10)?.checked_add(digit)
    })
}

/// When the write of `value` was due, after the start of the run.
pub(super) fn due_of(value: &[u8]) -> Option<Duration> {
    let micros = value.strip_prefix(MAGIC)?.first_chunk()?;
    Some(Duration::from_micros(u64::from_le_bytes(*micros)))
}

/// Identifies one version of one object. It covers the length, the due time and the first hex digits.
pub(super) fn fingerprint(value: &[u8]) -> u32 {
    let length = u32::try_from(value.len()).unwrap_or(u32::MAX);
    crc32c::crc32c_append(length, &value[..value.len().min(HEADER_BYTES + 20)])
}

#[cfg(test)]
pub(super) mod tests;
