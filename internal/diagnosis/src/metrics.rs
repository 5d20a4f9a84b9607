//! Metrics in Prometheus' text form.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The histogram bucket that contains a quantile. A histogram does not record the exact value.
///
/// Displays as a range of milliseconds, such as `8-16 ms` or `>8192 ms`.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Bucket {
    /// The exclusive lower bound, in seconds.
    pub lower: f64,
    /// The inclusive upper bound, in seconds. Infinite for the last bucket.
    pub upper: f64,
    /// The number of observations in all buckets.
    pub samples: f64,
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (lower, upper) = (millis(self.lower), millis(self.upper));
        if upper.is_finite() {
            write!(f, "{lower}-{upper} ms")
        } else {
            write!(f, ">{lower} ms")
        }
    }
}

/// Seconds as milliseconds, rounded to a microsecond.
pub(crate) fn millis(seconds: f64) -> f64 {
    (seconds * 1e6).round() / 1e3
}

/// The samples of a scrape, by name: labels as they stand between the braces, and the value.
#[derive(Clone, Debug, Default)]
pub struct Metrics(BTreeMap<String, Vec<(String, f64)>>);

impl Metrics {
    /// Reads what a server shows at `/metrics`. Lines that are no samples are passed over.
    pub fn parse(text: &str) -> Self {
        let mut samples: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            // A time may follow the value, but no server of ours or etcd's writes one.
            let Some((name, value)) = line.rsplit_once(' ') else {
                continue;
            };
            let Ok(value) = value.parse() else {
                continue;
            };
            let (name, labels) = name.split_once('{').unwrap_or((name, ""));
            let labels = labels.trim_end_matches('}').to_owned();
            let same_name = samples.entry(name.to_owned()).or_default();
            same_name.push((labels, value));
        }
        Self(samples)
    }

    /// The sum over all labels; `None` if there is no such metric.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.sum_of(name, "")
    }

    /// The sum over the samples whose labels contain `label`.
    pub fn sum_of(&self, name: &str, label: &str) -> Option<f64> {
        let samples = self.0.get(name)?.iter();
        let samples = samples.filter(|(labels, _)| labels.contains(label));
        Some(samples.map(|(_, value)| value).sum())
    }

    /// The sum over the samples that have all of the labels.
    pub fn sum_where(&self, name: &str, wanted: &[&str]) -> f64 {
        let samples = self.0.get(name).into_iter().flatten();
        let samples =
            samples.filter(|(labels, _)| wanted.iter().all(|label| labels.contains(label)));
        samples.map(|(_, value)| value).sum()
    }

    /// The labels and the value of each sample of a metric.
    pub(crate) fn samples(&self, name: &str) -> &[(String, f64)] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// Whether any metric's name starts with `prefix`.
    pub(crate) fn has_prefix(&self, prefix: &str) -> bool {
        self.0.keys().any(|name| name.starts_with(prefix))
    }

    /// Every value that a label has.
    pub fn values_of(&self, name: &str, label: &str) -> BTreeSet<String> {
        let begin = format!("{label}=\"");
        let samples = self.0.get(name).into_iter().flatten();
        let values = samples.filter_map(|(labels, _)| {
            let (_, value) = labels.split_once(&begin)?;
            Some(value.split('"').next()?.to_owned())
        });
        values.collect()
    }

    /// The samples of one histogram that have this label; `None` if there are none.
    pub fn only(&self, histogram: &str, label: &str) -> Option<Self> {
        let names = ["bucket", "sum", "count"].map(|what| format!("{histogram}_{what}"));
        let parts = names.into_iter().map(|name| {
            let samples = self.0.get(&name)?.iter();
            let samples: Vec<_> = samples
                .filter(|(labels, _)| labels.contains(label))
                .cloned()
                .collect();
            (!samples.is_empty()).then_some((name, samples))
        });
        parts.collect::<Option<_>>().map(Self)
    }

    /// The bounds of a histogram's buckets, in order, and how many observations are not above each. Samples whose labels
    /// do not contain `label` do not count.
    pub fn buckets(&self, histogram: &str, label: &str) -> Vec<(f64, f64)> {
        let samples = self.0.get(&format!("{histogram}_bucket"));
        let mut sums: Vec<(f64, f64)> = Vec::new();
        for (labels, count) in samples.into_iter().flatten() {
            let Some(bound) = bound(labels).filter(|_| labels.contains(label)) else {
                continue;
            };
            match sums
                .iter_mut()
                .find(|(known, _)| known.total_cmp(&bound).is_eq())
            {
                Some((_, sum)) => *sum += count,
                None => sums.push((bound, *count)),
            }
        }
        sums.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        sums
    }

    /// The least bound of a histogram below which the share `quantile` of its observations lies. Observations of `before`
    /// do not count. `None` if nothing was observed.
    pub fn quantile(&self, name: &str, quantile: f64, before: &Self) -> Option<f64> {
        Some(self.quantile_bucket(name, quantile, before)?.upper)
    }

    /// Like [`Self::quantile`], but returns both bounds and the number of observations.
    pub fn quantile_bucket(&self, name: &str, quantile: f64, before: &Self) -> Option<Bucket> {
        let earlier = before.buckets(name, "");
        let counts: Vec<(f64, f64)> = self
            .buckets(name, "")
            .into_iter()
            .map(|(bound, count)| {
                let before = earlier
                    .iter()
                    .find(|(known, _)| known.total_cmp(&bound).is_eq());
                (bound, count - before.map_or(0.0, |(_, count)| *count))
            })
            .collect();
        let (_, all) = counts.last().filter(|(_, all)| *all > 0.0)?;
        let wanted = all * quantile;
        let index = counts.iter().position(|(_, count)| *count >= wanted)?;
        Some(Bucket {
            lower: index.checked_sub(1).map_or(0.0, |below| counts[below].0),
            upper: counts[index].0,
            samples: *all,
        })
    }
}

/// The upper bound of a histogram's bucket.
fn bound(labels: &str) -> Option<f64> {
    let (_, bound) = labels.split_once("le=\"")?;
    let (bound, _) = bound.split_once('"')?;
    // `+Inf` is a number, too.
    bound.parse().ok()
}

#[cfg(test)]
mod tests;
