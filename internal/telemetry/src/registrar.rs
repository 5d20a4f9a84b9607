//! Makes and registers series in one call.

use prometheus::core::Collector;
use prometheus::{
    Counter, Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, Registry, exponential_buckets,
};

const UNIQUE: &str = "names and buckets are constants of this crate, and a test registers them all";

/// Builds a Prometheus registry. Its methods panic on an invalid or duplicate name.
#[derive(Debug, Default)]
pub struct Registrar {
    registry: Registry,
}

impl Registrar {
    /// Returns the registry.
    pub fn into_registry(self) -> Registry {
        self.registry
    }

    fn register<C: Collector + Clone + 'static>(&self, series: C) -> C {
        self.registry
            .register(Box::new(series.clone()))
            .expect(UNIQUE);
        series
    }

    /// Registers an integer counter.
    pub fn counter(&self, name: &str, help: &str) -> IntCounter {
        self.register(IntCounter::new(name, help).expect(UNIQUE))
    }

    /// Registers a floating-point counter.
    pub fn float_counter(&self, name: &str, help: &str) -> Counter {
        self.register(Counter::new(name, help).expect(UNIQUE))
    }

    /// Registers an integer counter with labels.
    pub fn counters(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        self.register(IntCounterVec::new(Opts::new(name, help), labels).expect(UNIQUE))
    }

    /// Registers an integer gauge.
    pub fn gauge(&self, name: &str, help: &str) -> IntGauge {
        self.register(IntGauge::new(name, help).expect(UNIQUE))
    }

    /// Registers a floating-point gauge.
    pub fn float_gauge(&self, name: &str, help: &str) -> Gauge {
        self.register(Gauge::new(name, help).expect(UNIQUE))
    }

    /// Registers an integer gauge with labels.
    pub fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        self.register(IntGaugeVec::new(Opts::new(name, help), labels).expect(UNIQUE))
    }

    /// Buckets `start * factor^n` for n below `count`.
    pub fn histogram(
        &self,
        name: &str,
        help: &str,
        (start, factor, count): (f64, f64, usize),
    ) -> Histogram {
        let buckets = exponential_buckets(start, factor, count).expect(UNIQUE);
        let options = HistogramOpts::new(name, help).buckets(buckets);
        self.register(Histogram::with_opts(options).expect(UNIQUE))
    }

    /// Registers a histogram with labels. Without `buckets`, it has Prometheus's default ones.
    pub fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: Option<(f64, f64, usize)>,
    ) -> HistogramVec {
        let mut options = HistogramOpts::new(name, help);
        if let Some((start, factor, count)) = buckets {
            options = options.buckets(exponential_buckets(start, factor, count).expect(UNIQUE));
        }
        self.register(HistogramVec::new(options, labels).expect(UNIQUE))
    }
}

/// A gauge's value; sizes beyond `i64` do not occur.
pub fn saturating(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
