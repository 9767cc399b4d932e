//! Disables the histograms of openraft's runtime statistics.
//!
//! Only openraft's `runtime-stats` feature can read them, and Tidemark leaves it off. The pinned version records them
//! anyway, and the real crate builds 26 MiB of lookup tables for that at every start. This crate has the items that
//! openraft names, and records nothing. openraft 0.10.2 does the same by itself, so delete it with that upgrade.

use std::fmt;
use std::marker::PhantomData;

/// Discards its samples.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Allocates nothing.
    #[must_use]
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a sample.
    pub const fn record(&mut self, _value: u64) {}

    /// Discards equal samples.
    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    /// The statistics of no samples.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The percentiles of a [`Histogram`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "all fields are zero")]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart that is never drawn.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty chart.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }

    /// Discards a series.
    #[must_use]
    pub const fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
