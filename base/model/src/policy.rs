//! InfluxDB's retention policies. The mnode stores them with the options of the database.
//!
//! A table belongs to the policy that its tag `_rp` names. Without a value it belongs to the *untagged* policy, which the
//! option DEFAULT_POLICY names. A policy's duration applies to those of its tables that have no KEEP of their own or of
//! their super table. The database's KEEP is the upper limit of all durations, and applies to the policies without one.

use serde::{Deserialize, Serialize};

/// The tag that holds the name of a table's retention policy.
pub const POLICY_TAG: &str = "_rp";

const MINUTE_NS: u64 = 60_000_000_000;

/// The stored policies of a database. A write can start a policy that is not among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policies {
    /// In the order of their creation. While it is empty, the database has just the untagged policy.
    pub list: Vec<RetentionPolicy>,
    /// The policy of the requests that name none. `None` is the untagged policy.
    pub default: Option<String>,
}

/// A policy, as its statements gave it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionPolicy {
    /// Its name, which is case-sensitive.
    pub name: String,
    /// DURATION, where 0 is unlimited. Less than a day counts as a day. With `None`, the policy follows the database's KEEP.
    pub duration_ns: Option<u64>,
    /// SHARD DURATION (shown only). 0 if it is not known.
    pub shard_duration_ns: u64,
    /// REPLICATION (shown only). 0 if it is not known.
    pub replication: u32,
}

impl RetentionPolicy {
    /// The shortest time for which a policy keeps its points: one day, as for KEEP.
    pub const MINUTES_MIN: u64 = 24 * 60;

    /// A policy that follows the database's KEEP, like one that a write has started.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), duration_ns: None, shard_duration_ns: 0, replication: 0 }
    }

    /// Its own duration, rounded up and not capped by KEEP. Unlimited is `u64::MAX`.
    #[must_use]
    pub fn minutes(&self) -> Option<u64> {
        self.duration_ns
            .map(|ns| if ns == 0 { u64::MAX } else { ns.div_ceil(MINUTE_NS).max(Self::MINUTES_MIN) })
    }
}

impl Policies {
    /// The most stored policies of a database.
    pub const COUNT_MAX: usize = 1_000;

    /// The stored policy with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&RetentionPolicy> {
        self.list.iter().find(|policy| policy.name == name)
    }

    /// Adds or replaces a policy. The first one is stored behind the `untagged` one.
    pub(crate) fn set(&mut self, policy: &RetentionPolicy, untagged: &str) {
        if self.list.is_empty() {
            self.list.push(RetentionPolicy::new(untagged));
        }
        match self.list.iter_mut().find(|stored| stored.name == policy.name) {
            Some(stored) => stored.clone_from(policy),
            None => self.list.push(policy.clone()),
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.list.retain(|policy| policy.name != name);
        self.default.take_if(|default| default == name);
    }

    /// Gives the policies that follow KEEP its present value, so that they stay as they are when it is raised.
    pub(crate) fn pin(&mut self, keep_minutes: u64) {
        // 64 bits of nanoseconds hold 584 years.
        let duration_ns = keep_minutes.checked_mul(MINUTE_NS).unwrap_or(0);
        for policy in &mut self.list {
            policy.duration_ns.get_or_insert(duration_ns);
        }
    }

    /// Renames the untagged policy. If a policy `new` is stored, the two become one, with the longer duration.
    pub(crate) fn rename_untagged(&mut self, old: &str, new: &str) {
        if old == new {
            return;
        }
        let minutes = |name| self.get(name).map(|policy| policy.minutes().unwrap_or(u64::MAX));
        match (minutes(old), minutes(new)) {
            (Some(of_old), Some(of_new)) if of_new > of_old => self.remove(old),
            // Without an entry, the untagged rows follow KEEP, which no duration exceeds.
            (None, _) => {
                self.list.iter_mut().filter(|it| it.name == new).for_each(|it| it.duration_ns = None)
            }
            (Some(_), _) => {
                self.remove(new);
                self.list.iter_mut().filter(|it| it.name == old).for_each(|it| new.clone_into(&mut it.name));
            }
        }
        self.default.take_if(|default| default == new);
    }
}
