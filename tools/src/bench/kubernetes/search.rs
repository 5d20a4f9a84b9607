//! The search for the largest node count that holds: doubling, then bisection.

/// The bounds found so far. The search assumes that a larger cluster is never easier to serve.
#[derive(Debug)]
pub(super) struct Search {
    first: usize,
    limit: usize,
    precision_percent: usize,
    largest_held: Option<usize>,
    smallest_failed: Option<usize>,
}

impl Search {
    pub(super) const fn new(first: usize, limit: usize, precision_percent: usize) -> Self {
        Self {
            first,
            limit,
            precision_percent,
            largest_held: None,
            smallest_failed: None,
        }
    }

    /// The node count of the next trial, or `None` when the search is complete.
    pub(super) fn next_trial(&self) -> Option<usize> {
        match (self.largest_held, self.smallest_failed) {
            (None, None) => Some(self.first),
            (Some(held), None) => (held < self.limit).then(|| self.limit.min(held * 2)),
            (held, Some(failed)) => {
                let held = held.unwrap_or(0);
                let tolerance = (held * self.precision_percent / 100).max(1);
                (failed - held > tolerance).then(|| held.midpoint(failed))
            }
        }
    }

    pub(super) const fn record(&mut self, nodes: usize, held: bool) {
        if held {
            self.largest_held = Some(nodes);
        } else {
            self.smallest_failed = Some(nodes);
        }
    }

    pub(super) const fn largest_held(&self) -> Option<usize> {
        self.largest_held
    }

    pub(super) const fn smallest_failed(&self) -> Option<usize> {
        self.smallest_failed
    }
}

#[cfg(test)]
mod tests;
