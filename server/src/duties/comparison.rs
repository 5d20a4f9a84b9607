//! Compares the members' states at one applied index. A member that cannot be compared neither agrees nor differs.
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::{join_all, try_join};
use varve_machine::fingerprint::Fingerprint;
use varve_mvcc::store::HashKv;
use varve_raftnode::membership::Member;

use super::corruption::peer_hash;
use crate::member::core::Core;
use crate::member::digest::{Missed, Pinned, REACH_TIMEOUT};
use crate::member::reports::spawn_cancellable;
use crate::peers::client::PeerError;
use crate::peers::routes::{self, Digest, Standing, StateRequest, StateResponse};
use crate::runtime::spawn_blocking;
use crate::seeded::RecoveryBug;

/// Attempts to find an index that no member has passed and all of them reach.
const ATTEMPTS: u32 = 8;
const PIN_TIMEOUT: Duration = REACH_TIMEOUT.saturating_add(Duration::from_secs(2));
/// The time for reading the database is added to this.
const HASH_TIMEOUT: Duration = Duration::from_mins(10);

/// How fast the members read their databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Speed {
    /// At `--scrub-rate`.
    Paced,
    /// A repair waits for the result.
    Full,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct State {
    pub(crate) digest: Digest,
    /// See [`crate::member::copy`].
    pub(crate) is_copy: bool,
    /// Whether the database began empty, and Varve has applied every entry to it under checksums.
    pub(crate) is_from_log: bool,
}

#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) index: u64,
    pub(crate) own: State,
    /// The other voters by ID, with their states if they could be compared.
    pub(crate) peers: Vec<(u64, Option<State>)>,
}

impl Comparison {
    fn states(&self) -> impl Iterator<Item = State> {
        self.peers.iter().filter_map(|(_, state)| *state)
    }

    /// The peers with this digest, not counting copies.
    fn votes_for(&self, digest: Digest) -> usize {
        let is_vote = |state: &State| state.digest == digest && !state.is_copy;
        self.states().filter(is_vote).count()
    }

    pub(crate) fn different(&self) -> impl Iterator<Item = (u64, Digest)> {
        let digests = self
            .peers
            .iter()
            .filter_map(|(id, state)| Some((*id, (*state)?.digest)));
        digests.filter(|(_, digest)| *digest != self.own.digest)
    }

    pub(crate) fn uncompared(&self) -> usize {
        self.peers.len() - self.states().count()
    }

    fn is_unanimous(&self) -> bool {
        (self.uncompared() == 0 || RecoveryBug::UncomparedAgrees.is_enabled())
            && self.different().next().is_none()
    }

    /// The digest on which `quorum` voters agree, if it is not this member's.
    pub(crate) fn outvoted_by(&self, quorum: usize) -> Option<Digest> {
        let mut digests = self.different().map(|(_, digest)| digest);
        digests.find(|digest| self.votes_for(*digest) >= quorum)
    }

    /// Whether the peer has another state than this member's, and would find it [confirmed](Self::standing).
    pub(crate) fn is_donor(&self, id: u64) -> bool {
        self.different().any(|(peer, digest)| {
            let others = self.states().filter(|state| state.digest != digest);
            peer == id && self.votes_for(digest) > others.count().max(1)
        })
    }

    /// Whether the peer's state is proven to be the result of the log. Agreement alone does not prove that, because
    /// etcd copies a database with its errors, and leaves no record of the copy.
    pub(crate) fn is_proven(&self, id: u64) -> bool {
        let is_witness =
            |state: State| state.is_from_log || RecoveryBug::UncomparedAgrees.is_enabled();
        self.different().any(|(peer, digest)| {
            peer == id
                && self
                    .states()
                    .any(|state| state.digest == digest && is_witness(state))
        })
    }

    /// Whether this member's database is a copy that now counts as its own.
    pub(crate) fn confirms_copy(&self) -> bool {
        // The only other voter may be the copy's source.
        self.own.is_copy
            && self.peers.len() > 1
            && (self.is_unanimous() || self.standing() == Standing::Confirmed)
    }

    /// Describes the difference if a quorum of `voters` agrees on a state other than this member's.
    pub(crate) fn verdict(&self, voters: usize) -> Option<String> {
        let parts = differences(self.own.digest, self.outvoted_by(voters / 2 + 1)?);
        Some(format!(
            "at index {}, this member differs from a quorum in: {parts}",
            self.index
        ))
    }

    /// A donor needs two databases that are not copies, because the member that it would overwrite is not compared.
    pub(crate) fn standing(&self) -> Standing {
        let votes = self.votes_for(self.own.digest) + usize::from(!self.own.is_copy);
        let different = self.different().count();
        if votes >= 2 && votes > different
            || RecoveryBug::UncomparedAgrees.is_enabled()
                && self.uncompared() > 0
                && self.is_unanimous()
        {
            Standing::Confirmed
        } else if different > 0 {
            Standing::Disputed
        } else {
            Standing::Unconfirmed
        }
    }
}

/// The names of the parts in which two digests differ.
pub(crate) fn differences(a: Digest, b: Digest) -> String {
    let parts = [
        ("revision", a.revision != b.revision),
        ("compaction", a.compact_revision != b.compact_revision),
        ("keys", a.keys != b.keys),
        ("auth", a.auth != b.auth),
        ("leases", a.leases != b.leases),
        ("membership", a.members != b.members),
        ("Raft configuration", a.conf_state != b.conf_state),
    ];
    let different = parts.iter().filter(|(_, differs)| *differs);
    different
        .map(|(name, _)| *name)
        .collect::<Vec<_>>()
        .join(", ")
}

/// This member's response to [`routes::STATE`].
pub(crate) async fn respond(
    core: &Arc<Core>,
    request: StateRequest,
) -> Result<StateResponse, String> {
    Ok(match core.pins().pin(request.index).await {
        Err(Missed::Passed(applied)) => StateResponse::Passed(applied),
        Err(Missed::NotReached) => StateResponse::NotReached,
        Ok(_) if !request.hash_keys => StateResponse::Pinned,
        Ok(pinned) => {
            let speed = if request.is_paced {
                Speed::Paced
            } else {
                Speed::Full
            };
            let state = state_of(core, pinned, speed).await?;
            StateResponse::State {
                digest: state.digest,
                is_copy: state.is_copy,
                is_from_log: state.is_from_log,
            }
        }
    })
}

/// Dropping the future ends the scan, unless another caller waits for it.
async fn state_of(core: &Arc<Core>, pinned: Arc<Pinned>, speed: Speed) -> Result<State, String> {
    let (core, _waiter) = (Arc::clone(core), pinned.waiter());
    let read = move || {
        Ok(State {
            digest: match speed {
                Speed::Paced => pinned.paced_digest(&core.scrub_pacer)?,
                Speed::Full => pinned.digest()?,
            },
            is_copy: core.database_is_copy(),
            is_from_log: fingerprint(&core).is_some_and(|found| found.is_from_empty),
        })
    };
    let state = spawn_blocking(read).await;
    state.map_err(|error| error.to_string())?
}

/// This member's side of a comparison with etcd. Dropping the future ends the scan.
pub(super) async fn hash(core: &Arc<Core>, revision: i64) -> Result<HashKv, String> {
    let core = Arc::clone(core);
    let hashed = spawn_cancellable(move |is_wanted| {
        let held = core.readers().hold("hash", ());
        let held = held.map_err(|yielded| yielded.to_string())?;
        held.scan(|(), proceed| {
            core.store().hash_kv_while(revision, &|| {
                if !is_wanted() {
                    held.release();
                }
                proceed()
            })
        })
    });
    hashed.await.map_err(|error| error.to_string())?
}

fn fingerprint(core: &Core) -> Option<Fingerprint> {
    let snapshot = core.store().backend().engine().snapshot().ok()?;
    Fingerprint::of(&*snapshot)
}

/// The longest that a paced comparison should take. Each member starts its own, and they share the rate with the scrub.
pub(super) fn paced_duration(core: &Core) -> Duration {
    let scans = core.cluster().read().members().count() as u64 + 1;
    let bytes = core.store().backend().sizes().total_bytes;
    core.scrub_pacer.time_for(2 * scans * bytes)
}

/// Pins `index` on the member, and hashes it if there is a speed.
async fn ask(
    core: &Core,
    member: &Member,
    index: u64,
    hash: Option<Speed>,
) -> Option<StateResponse> {
    let body = StateRequest {
        index,
        hash_keys: hash.is_some(),
        is_paced: hash == Some(Speed::Paced),
    };
    let request = routes::request(routes::STATE, core.header().cluster_id, &body);
    let timeout = match hash {
        None => PIN_TIMEOUT,
        Some(Speed::Full) => HASH_TIMEOUT + core.scan_allowance(),
        Some(Speed::Paced) => HASH_TIMEOUT + core.scan_allowance() + paced_duration(core),
    };
    let response = core.peer_client().call_member(member, request, timeout);
    response.await.ok()?
}

/// A URL at which `member` responds, if it lacks [`routes::STATE`] and so can only be compared by etcd's hash.
pub(super) async fn etcd_url<'a>(
    core: &Core,
    member: &'a Member,
) -> Result<Option<&'a str>, PeerError> {
    // Every member has passed this index, so nothing is pinned.
    let body = StateRequest {
        index: 0,
        hash_keys: false,
        is_paced: false,
    };
    let mut failure = varve_raftnode::transport::PeerError::NoUrls.into();
    for url in &member.peer_urls {
        let request = routes::request(routes::STATE, core.header().cluster_id, &body);
        match core
            .peer_client()
            .call::<StateResponse>(url, request, PIN_TIMEOUT)
            .await
        {
            Ok(response) => return Ok(response.is_none().then_some(url.as_str())),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Pins one index here and on as many of `peers` as possible, and returns those.
async fn pin_together<'a>(
    core: &Core,
    mut peers: Vec<&'a Member>,
) -> Option<(Arc<Pinned>, Vec<&'a Member>)> {
    let mut best: Option<(Arc<Pinned>, Vec<&Member>)> = None;
    // Under load, the index has to be far enough ahead for the request to arrive in time.
    let mut lead = 0;
    for _ in 0..ATTEMPTS {
        let current = core.pins().pin_from(0).await?;
        let index = current.index + lead;
        let own = async {
            match lead {
                0 => Some(current),
                _ => core.pins().pin(index).await.ok(),
            }
        };
        let theirs = join_all(peers.iter().map(|peer| ask(core, peer, index, None)));
        let (own, responses) = tokio::join!(own, theirs);
        let (mut pinned, mut passed) = (Vec::new(), None);
        for (peer, response) in std::mem::take(&mut peers).into_iter().zip(responses) {
            match response {
                Some(StateResponse::Pinned) => pinned.push(peer),
                Some(StateResponse::Passed(applied)) => passed = passed.max(Some(applied)),
                Some(_) => {}
                None => continue,
            }
            peers.push(peer);
        }
        lead = match (own, passed) {
            (Some(own), None) => return Some((own, pinned)),
            (Some(own), Some(passed)) => {
                best = Some((own, pinned));
                (lead + passed.saturating_sub(index)).saturating_mul(2)
            }
            // The load has stopped.
            (None, _) => 0,
        };
    }
    best
}

/// Compares this member with the other voters, except `excluded`. Returns `None` if none of them can be compared.
pub(crate) async fn compare(
    core: &Arc<Core>,
    excluded: Option<u64>,
    speed: Speed,
) -> Option<Comparison> {
    let voters = other_voters(core, excluded);
    let (own, pinned) = pin_together(core, voters.iter().collect()).await?;
    if pinned.is_empty() {
        return None;
    }
    let index = own.index;
    let theirs = voters.iter().map(async |voter| {
        let response = if pinned.contains(&voter) {
            ask(core, voter, index, Some(speed)).await
        } else {
            None
        };
        match response {
            Some(StateResponse::State {
                digest,
                is_copy,
                is_from_log,
            }) => (
                voter.id,
                Some(State {
                    digest,
                    is_copy,
                    is_from_log,
                }),
            ),
            _ => (voter.id, None),
        }
    });
    let (own, peers) = tokio::join!(state_of(core, own, speed), join_all(theirs));
    let own = own.ok()?;
    Some(Comparison { index, own, peers })
}

pub(crate) fn other_voters(core: &Core, excluded: Option<u64>) -> Vec<Member> {
    let mut voters = core.other_members();
    voters.retain(|member| !member.is_learner && Some(member.id) != excluded);
    voters
}

/// This member's response to [`routes::CONFIRM`].
pub(crate) async fn confirm(core: &Arc<Core>, recipient: u64) -> Standing {
    if core.fence().is_set() {
        return Standing::Disputed;
    }
    let voters = other_voters(core, Some(recipient));
    if let Some(compared) = compare(core, Some(recipient), Speed::Full).await {
        return compared.standing();
    }
    // etcd can confirm the keys. Its releases hash differently, so a mismatch proves nothing.
    let urls = join_all(voters.iter().map(|voter| etcd_url(core, voter))).await;
    // etcd applies no writes during its scan, so only one voter at a time gets a request.
    for (voter, url) in voters.iter().zip(urls) {
        // A comparison with a Varve member that was interrupted must not pass on the keys alone.
        if !matches!(url, Ok(Some(_))) || core.database_is_copy() {
            continue;
        }
        // The scans start together, because a compaction between them would make the hashes incomparable.
        let revision = core.store().revision();
        let theirs = peer_hash(core, voter, revision, core.scan_allowance())
            .map_err(|error| error.to_string());
        if let Ok((own, theirs)) = try_join(hash(core, revision), theirs).await
            && (theirs.hash, theirs.compact_revision) == (own.hash, own.compact_revision)
        {
            return Standing::Confirmed;
        }
    }
    Standing::Unconfirmed
}

#[cfg(test)]
mod tests;
