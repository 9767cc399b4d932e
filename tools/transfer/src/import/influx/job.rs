//! What all steps of a copy share.

use std::collections::BTreeMap;

use client::Connection;
use model::Precision;

use super::catalog::Policy;
use super::http::Influx;
use crate::import::report::Progress;

const MINUTE_NS: u64 = 60_000_000_000;

pub(super) struct Job<'a> {
    pub source: &'a Influx,
    pub connection: &'a Connection,
    pub database: &'a str,
    pub precision: Precision,
    /// Otherwise a time with more digits than `precision` makes its point invalid.
    pub rounds_times: bool,
    pub skips_errors: bool,
    pub progress: &'a Progress,
    /// The target's policy whose tables have no `_rp`.
    pub untagged_policy: &'a str,
    /// How long the target keeps the points of each policy, by its stored name.
    pub keep_minutes: BTreeMap<String, u64>,
}

impl Job<'_> {
    /// The value of `_rp` for the points of `policy`.
    pub fn tag_of<'a>(&self, policy: &'a Policy) -> Option<&'a str> {
        Some(policy.stored_name.as_str()).filter(|name| *name != self.untagged_policy)
    }

    /// The first tick that the target's `policy` keeps at `time_ns`.
    pub fn first_tick(&self, policy: &Policy, time_ns: i64) -> i64 {
        self.keep_minutes.get(&policy.stored_name).map_or(i64::MIN, |minutes| {
            self.precision.ticks_from_ns(time_ns.saturating_sub_unsigned(minutes.saturating_mul(MINUTE_NS)))
        })
    }
}
