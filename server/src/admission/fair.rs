//! One level of self-clocked fair queuing. Levels nest.
//!
//! Each backlogged flow has a virtual finish time: its previous one, or the level's clock, plus the cost of its next
//! request. The earliest finish is served first. A request pays before it runs, so an idle flow needs no state.
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// A queue whose next request is known.
pub(super) trait Queue: Default {
    /// The cost and the unique arrival number of the next request.
    fn head(&self) -> Option<(u64, u64)>;
}

/// Shares service equally, by cost, among flows.
#[derive(Debug)]
pub(super) struct Fair<K, Q> {
    clock: u128,
    flows: HashMap<K, Flow<Q>>,
    order: BTreeMap<(u128, u64), K>,
}

#[derive(Debug)]
struct Flow<Q> {
    start: u128,
    /// Its key in `order`.
    position: Option<(u128, u64)>,
    queue: Q,
}

impl<K, Q> Default for Fair<K, Q> {
    fn default() -> Self {
        Self {
            clock: 0,
            flows: HashMap::new(),
            order: BTreeMap::new(),
        }
    }
}

impl<K: Clone + Eq + Hash, Q: Queue> Fair<K, Q> {
    pub(super) fn get(&self, key: &K) -> Option<&Q> {
        self.flows.get(key).map(|flow| &flow.queue)
    }

    /// Adds requests to a flow, or removes them without charging for them.
    pub(super) fn update<R>(&mut self, key: &K, change: impl FnOnce(&mut Q) -> R) -> R {
        let flow = self.flows.entry(key.clone()).or_insert_with(|| Flow {
            start: self.clock,
            position: None,
            queue: Q::default(),
        });
        let result = change(&mut flow.queue);
        let head = flow.queue.head();
        let position = head.map(|(cost, arrival)| (flow.start + u128::from(cost), arrival));
        if position != flow.position {
            if let Some(old) = std::mem::replace(&mut flow.position, position) {
                self.order.remove(&old);
            }
            self.order.extend(position.map(|new| (new, key.clone())));
        }
        if position.is_none() {
            self.flows.remove(key);
        }
        result
    }

    /// Charges the flow that is next for its head, which `pop` must remove.
    pub(super) fn serve<R>(&mut self, pop: impl FnOnce(&mut Q) -> Option<R>) -> Option<R> {
        let (&(finish, _), key) = self.order.first_key_value()?;
        let key = key.clone();
        self.clock = self.clock.max(finish);
        self.flows.get_mut(&key)?.start = finish;
        self.update(&key, pop)
    }
}

impl<K: Eq + Hash, Q: Queue> Queue for Fair<K, Q> {
    fn head(&self) -> Option<(u64, u64)> {
        let (_, key) = self.order.first_key_value()?;
        self.flows.get(key)?.queue.head()
    }
}
