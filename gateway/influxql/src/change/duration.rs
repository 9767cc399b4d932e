//! The durations of a retention policy: those that a statement asks for, and those that it gets.

use model::{Code, DatabaseInfo, DatabaseOptions, Error, Result, RetentionPolicy, minutes_text};

use crate::context::Context;
use crate::syntax::Name;
use crate::syntax::ast::Policy;

pub(super) const CONFLICT: &str = "retention policy conflicts with an existing policy";

const MINUTE_NS: u64 = 60_000_000_000;
const HOUR_MINUTES: u64 = 60;
const DAY_MINUTES: u64 = 24 * HOUR_MINUTES;
/// KEEP spans at least this many times DURATION.
const DURATIONS_PER_KEEP_MIN: u64 = 3;
const DURATION_MINUTES_MAX: u64 = 3_650 * DAY_MINUTES;

/// The policy's duration, rounded up. `INF` is `u64::MAX`.
pub(super) fn asked_minutes(policy: &Policy) -> Result<Option<u64>> {
    match policy.duration_ns.map(u64::try_from) {
        None => Ok(None),
        Some(Ok(0)) => Ok(Some(u64::MAX)),
        Some(Ok(ns)) if ns >= HOUR_MINUTES * MINUTE_NS => Ok(Some(ns.div_ceil(MINUTE_NS))),
        Some(_) => {
            Err(Error::text(Code::InvalidDatabaseOption, "retention policy duration must be at least 1h0m0s")
                .hint("write INF to keep all points"))
        }
    }
}

/// The nearest duration that a policy can have.
pub(super) fn granted_minutes(options: &DatabaseOptions, asked: u64) -> u64 {
    asked.max(RetentionPolicy::MINUTES_MIN).min(options.keep_minutes_max())
}

/// The nearest KEEP that the database can have.
pub(super) fn keep_minutes(options: &DatabaseOptions, asked: u64) -> u64 {
    granted_minutes(options, asked.max(options.duration_minutes.saturating_mul(DURATIONS_PER_KEEP_MIN)))
}

/// The policy that a CREATE defines. [`asked_minutes`] has checked its duration.
pub(super) fn defined(name: &str, policy: &Policy) -> RetentionPolicy {
    let duration_ns = policy.duration_ns.map(i64::unsigned_abs);
    let minutes = duration_ns.filter(|ns| *ns > 0).map_or(u64::MAX, |ns| ns / MINUTE_NS);
    RetentionPolicy {
        name: name.to_owned(),
        duration_ns,
        shard_duration_ns: shard_ns(policy, minutes),
        replication: policy.replication.unwrap_or(0),
    }
}

/// The shard duration that an ALTER sets. Without one in the statement, it is the one that SHOW has listed so far.
pub(super) fn altered_shard_ns(options: &DatabaseOptions, name: &str, policy: &Policy) -> u64 {
    if policy.shard_duration_ns.is_none() {
        return options.duration_minutes.saturating_mul(MINUTE_NS);
    }
    let asked = defined(name, policy).minutes();
    shard_ns(policy, asked.unwrap_or_else(|| options.policy_keep_minutes(name)))
}

/// The statement's shard duration, or InfluxDB's default for a policy that lasts `minutes`.
fn shard_ns(policy: &Policy, minutes: u64) -> u64 {
    match policy.shard_duration_ns.and_then(|ns| u64::try_from(ns).ok()).filter(|ns| *ns > 0) {
        Some(ns) => ns.max(HOUR_MINUTES * MINUTE_NS),
        None if minutes < 2 * DAY_MINUTES => HOUR_MINUTES * MINUTE_NS,
        None if minutes < 180 * DAY_MINUTES => DAY_MINUTES * MINUTE_NS,
        None => 7 * DAY_MINUTES * MINUTE_NS,
    }
}

/// Sets KEEP and DURATION of a new database. DURATION follows the shard duration as far as KEEP allows.
pub(super) fn set_keep(options: &mut DatabaseOptions, policy: &Policy) -> Result<()> {
    let keep = granted_minutes(options, asked_minutes(policy)?.unwrap_or(u64::MAX));
    let shard = shard_ns(policy, keep).div_ceil(MINUTE_NS);
    options.duration_minutes = shard.min(keep / DURATIONS_PER_KEEP_MIN).min(DURATION_MINUTES_MAX);
    options.keep_minutes = [keep; 3];
    Ok(())
}

/// Warns where the policy `name` differs from the statement. `database` is as the statement has left it.
pub(super) fn warn_of_differences(
    cx: &Context,
    database: &DatabaseInfo,
    name: &str,
    policy: &Policy,
) -> Result<()> {
    let options = &database.options;
    let kept = options.policy_keep_minutes(name);
    if let Some(asked) = asked_minutes(policy)?.filter(|asked| *asked < kept) {
        let granted = granted_minutes(options, asked);
        let reason = if kept == granted {
            "a day is the shortest duration".to_owned()
        } else {
            format!("CREATE removes no points; {}", alter_hint(database, name, granted))
        };
        let kept = if kept < options.keep_minutes_max() { minutes_text(kept) } else { "ever".to_owned() };
        let text = format!(
            "retention policy {} keeps its points for {kept}, not {}: {reason}",
            Name(name),
            minutes_text(asked)
        );
        // Most programs do not show the warnings of a result.
        tracing::warn!(database = database.name.as_str(), "{text}");
        cx.warn(text);
    }
    if policy.replication.is_some_and(|replication| replication > u32::from(options.replica)) {
        cx.warn("REPLICATION has no effect: run ALTER DATABASE .. REPLICA in SQL".to_owned());
    }
    Ok(())
}

/// Names the statement that gives a policy the duration `minutes`.
pub(super) fn alter_hint(database: &DatabaseInfo, name: &str, minutes: u64) -> String {
    let duration = duration_text(&database.options, minutes);
    format!(
        "to change the duration, run ALTER RETENTION POLICY {} ON {} DURATION {duration}",
        Name(name),
        Name(&database.name)
    )
}

/// The error of a CREATE that contradicts the policy `name`.
pub(super) fn conflict(message: &str, database: &DatabaseInfo, name: &str) -> Error {
    let duration = duration_text(&database.options, database.options.policy_keep_minutes(name));
    Error::text(Code::InvalidDatabaseOption, message).about(format_args!("policy={name} duration={duration}"))
}

pub(super) fn duration_text(options: &DatabaseOptions, minutes: u64) -> String {
    if minutes < options.keep_minutes_max() { minutes_text(minutes) } else { "INF".to_owned() }
}

#[cfg(test)]
mod tests {
    use model::Precision;

    use super::*;

    const HOUR_NS: i64 = 3_600_000_000_000;

    fn lasting(duration_ns: i64) -> Policy {
        Policy { duration_ns: Some(duration_ns), ..Policy::default() }
    }

    /// KEEP and DURATION of a new database.
    fn created(duration_ns: i64, shard_duration_ns: Option<i64>) -> [String; 2] {
        let mut options = DatabaseOptions { precision: Precision::Ns, ..DatabaseOptions::default() };
        set_keep(&mut options, &Policy { shard_duration_ns, ..lasting(duration_ns) }).unwrap();
        options.check_keep().unwrap();
        [options.keep_minutes[2], options.duration_minutes].map(minutes_text)
    }

    #[test]
    fn a_new_database_keeps_points_at_least_as_long_as_asked() {
        assert_eq!(created(0, None), ["106580d", "7d"]);
        assert_eq!(created(HOUR_NS, None), ["1d", "1h"]);
        assert_eq!(created(24 * HOUR_NS + 1, None), ["1441m", "1h"]);
        assert_eq!(created(48 * HOUR_NS, None), ["2d", "16h"]);
        assert_eq!(created(720 * HOUR_NS, None), ["30d", "1d"]);
        assert_eq!(created(720 * HOUR_NS, Some(1)), ["30d", "1h"]);
        assert_eq!(created(720 * HOUR_NS, Some(720 * HOUR_NS)), ["30d", "10d"]);
        assert_eq!(created(i64::MAX, Some(i64::MAX)), ["106580d", "3650d"]);
    }

    #[test]
    fn a_duration_below_an_hour_is_refused() {
        assert!(asked_minutes(&lasting(HOUR_NS - 1)).is_err());
        assert!(asked_minutes(&lasting(-HOUR_NS)).is_err());
    }
}
