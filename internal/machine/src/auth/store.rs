//! The auth state that the apply thread and the requests share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use varve_backend::View;
use varve_mvcc::store::WriteTxn;
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::raftpb::Entry;
use varve_proto::rpc::RpcError;
use varve_proto::wire::to_text;

use super::change::{AuthOutcome, Change};
use super::names::Names;
use super::records;
use super::rules::{Access, Identity, ROOT, Rules};
use super::simple_token::SimpleTokens;
use crate::compat_version::CompatVersion;
use crate::error::StartError;

/// The rules as of the last applied entry, and the tokens this member remembers.
#[derive(Clone, Debug)]
pub struct AuthStore {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Says whether `rules` need to be looked at: every request asks.
    enabled: AtomicBool,
    /// That of `rules`, which every request with a token asks for, twice.
    revision: AtomicU64,
    /// Rejected changes since the start that an old etcd member may have accepted.
    disputed: AtomicU64,
    rules: RwLock<Arc<Rules>>,
    tokens: SimpleTokens,
    /// For passwords that an etcd before 3.5 left in the log as they were typed.
    bcrypt_cost: u32,
}

impl AuthStore {
    /// Reads the state. `token_ttl` is how long a simple token lives after its last use.
    pub fn load(view: &View, token_ttl: Duration, bcrypt_cost: u32) -> Result<Self, StartError> {
        let rules = records::load(view)?;
        Ok(Self {
            shared: Arc::new(Shared {
                enabled: AtomicBool::new(rules.is_enabled()),
                revision: AtomicU64::new(rules.revision()),
                disputed: AtomicU64::new(0),
                rules: RwLock::new(Arc::new(rules)),
                tokens: SimpleTokens::new(token_ttl),
                bcrypt_cost,
            }),
        })
    }

    /// Reads the state again, after the database was replaced, and revokes tokens as the skipped entries would have.
    pub(crate) fn reload(&self, view: &View) -> Result<(), StartError> {
        let rules = records::load(view)?;
        for (name, before) in &self.rules().users {
            let password = rules.user(name).map(|user| &user.record.password);
            if password != Some(&before.record.password) {
                self.shared.tokens.forget_user(&to_text(name));
            }
        }
        self.publish(rules);
        Ok(())
    }

    /// Whether requests are checked at all.
    pub fn is_enabled(&self) -> bool {
        self.shared.enabled.load(Ordering::Acquire)
    }

    /// The rules as of now.
    pub fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.shared.rules.read())
    }

    /// Whether `who` may read all keys of a range; of one key when `range_end` is empty. Every read asks: the rules are looked
    /// at where they are, not shared as [`rules`](Self::rules) has it.
    ///
    /// # Errors
    /// As [`Rules::check`].
    pub fn check_read(&self, who: &Identity, key: &[u8], range_end: &[u8]) -> Result<(), RpcError> {
        if !self.is_enabled() {
            return Ok(());
        }
        let rules = self.shared.rules.read();
        rules.check(who, key, range_end, Access::Read)
    }

    /// The revision of the rules.
    pub fn revision(&self) -> u64 {
        self.shared.revision.load(Ordering::Acquire)
    }

    /// The auth revision for the header of a proposal by `who`.
    ///
    /// A member that accepted a disputed change has a higher revision, and would drop this member's acknowledged writes
    /// as outdated. A current identity is therefore logged with the highest revision that any member may have.
    pub(crate) fn revision_to_log(&self, who: &Identity) -> u64 {
        if who.revision != 0 && who.revision == self.revision() {
            who.revision + self.shared.disputed.load(Ordering::Relaxed)
        } else {
            who.revision
        }
    }

    /// The user whom a connection's certificate names, as of now. Nobody, while authentication is off.
    pub fn certified(&self, user: &str) -> Identity {
        if !self.is_enabled() {
            return Identity::default();
        }
        Identity {
            user: Bytes::copy_from_slice(user.as_bytes()),
            revision: self.revision(),
        }
    }

    /// Who this member is in what it asks for by itself: root, once authentication is on.
    pub fn own_identity(&self) -> Identity {
        self.certified(ROOT)
    }

    /// The simple tokens that this member knows.
    pub fn tokens(&self) -> &SimpleTokens {
        &self.shared.tokens
    }

    /// Carries out an auth request; `None` when the request is none. `who` made it, and it was decoded from
    /// `entry`.
    pub fn apply(
        &self,
        txn: &mut WriteTxn<'_>,
        who: &Identity,
        request: &InternalRaftRequest,
        entry: &Entry,
        cluster: Option<CompatVersion>,
    ) -> Option<Result<AuthOutcome, RpcError>> {
        let (rules, index) = (self.rules(), entry.index);
        let mut change = Change {
            names: &Names::of(&entry.data.clone().unwrap_or_default()),
            rules: Rules::clone(&rules),
            txn,
            tokens: &self.shared.tokens,
            bcrypt_cost: self.shared.bcrypt_cost,
            index,
            cluster,
            is_disputed: false,
        };
        let outcome = change.carry_out(who, request)?;
        if change.is_disputed {
            self.shared.disputed.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                index,
                "rejected a permission with an invalid range, or a password over 72 bytes; members that run etcd \
                 before 3.4.28 or 3.5.8 may have accepted it and diverged, so replace them before restarting this member"
            );
        }
        let changed = change.rules;
        if outcome.is_ok()
            && (changed.revision() != rules.revision()
                || changed.is_enabled() != rules.is_enabled())
        {
            self.publish(changed);
        }
        Some(outcome)
    }

    fn publish(&self, rules: Rules) {
        let enabled = rules.is_enabled();
        if !enabled {
            self.shared.tokens.forget_all();
        }
        let mut current = self.shared.rules.write();
        self.shared
            .revision
            .store(rules.revision(), Ordering::Release);
        *current = Arc::new(rules);
        drop(current);
        self.shared.enabled.store(enabled, Ordering::Release);
    }
}
