//! InfluxDB's retention policies. The mnode stores them with the options of the database.
//!
//! A table belongs to the policy that its tag `_rp` names. Without a value it belongs to the *untagged* policy, which the
//! option DEFAULT_POLICY names. A policy's duration applies to those of its tables that have no KEEP of their own or of
//! their super table. The database's KEEP is the upper limit of all durations, and applies to the policies without one.

use serde::{Deserialize, Serialize};

/// The tag that holds the name of a table's retention policy.
pub const POLICY_TAG: &str = "_rp";

/// A condition of both SQL modes that always holds. It names the tag, so its query reads all policies.
pub const ALL_POLICIES: &str = "(_rp IS NULL OR _rp IS NOT NULL)";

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DatabaseChange::{DefaultPolicy, DropPolicy, KeepMinutes, SetPolicy, UsePolicy};
    use crate::{DatabaseChange, DatabaseOptions, TableUid};

    const DAY: u64 = 24 * 60;

    fn set(name: &str, minutes: u64) -> DatabaseChange {
        SetPolicy(RetentionPolicy { duration_ns: Some(minutes * MINUTE_NS), ..RetentionPolicy::new(name) })
    }

    /// A database with KEEP 30d, after `changes`.
    fn after(changes: &[DatabaseChange]) -> DatabaseOptions {
        let mut options = DatabaseOptions { keep_minutes: [30 * DAY; 3], ..DatabaseOptions::default() };
        changes.iter().for_each(|change| change.apply(&mut options));
        options.check_keep().and(options.check_policies()).unwrap();
        options
    }

    fn days<const N: usize>(changes: &[DatabaseChange], policies: [&str; N]) -> [u64; N] {
        let options = after(changes);
        policies.map(|policy| options.policy_keep_minutes(policy) / DAY)
    }

    #[test]
    fn a_longer_policy_raises_keep_and_leaves_the_stored_ones_as_they_are() {
        let changes = [SetPolicy(RetentionPolicy::new("plain")), set("hour", 60), set("year", 365 * DAY)];
        assert_eq!(days(&changes, ["", "plain", "hour", "year", "unstored"]), [30, 30, 1, 365, 365]);
        assert_eq!(days(&[set("all", 0)], ["", "all"]), [30, 365_000]);
    }

    #[test]
    fn only_keep_shortens_other_policies() {
        let changes = [set("year", 365 * DAY), set("autogen", 2 * DAY), KeepMinutes([90 * DAY; 3])];
        assert_eq!(days(&changes[..2], ["", "year", "unstored"]), [2, 365, 365]);
        assert_eq!(days(&changes, ["", "year", "unstored"]), [2, 90, 90]);
    }

    #[test]
    fn choosing_the_default_moves_no_rows() {
        let changes = [set("week", 7 * DAY), UsePolicy("week".into()), DropPolicy("week".into())];
        let chosen = after(&changes[..2]);
        assert_eq!((chosen.default_policy_name(), chosen.untagged_policy_name()), ("week", "autogen"));
        assert_eq!(days(&changes[..2], ["", "week"]), [30, 7]);
        assert_eq!(after(&changes).default_policy_name(), "autogen");
    }

    #[test]
    fn a_rename_never_shortens_the_untagged_rows() {
        for (name, expected) in [("new", 10), ("week", 10), ("year", 365)] {
            let stored = [set("autogen", 10 * DAY), set("week", 7 * DAY), set("year", 365 * DAY)];
            let changes = [&stored[..], &[DefaultPolicy(name.into())]].concat();
            assert_eq!(days(&changes, ["", name]), [expected; 2]);
            assert!(after(&changes).policies.get("autogen").is_none());
        }
        let changes = [set("week", 7 * DAY), DropPolicy("autogen".into()), DefaultPolicy("week".into())];
        assert_eq!(days(&changes, [""]), [30]);
    }

    #[test]
    fn the_digest_follows_the_durations_that_apply() {
        let digest = |changes: &[DatabaseChange]| after(changes).keep_digest(TableUid(1));
        assert_eq!(digest(&[set("a", 30 * DAY)]), digest(&[]));
        for other in [set("a", 8 * DAY), set("b", 7 * DAY), UsePolicy("a".into())] {
            assert_ne!(digest(&[set("a", 7 * DAY)]), digest(&[other]));
        }
    }
}
