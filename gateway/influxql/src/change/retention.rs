//! CREATE DATABASE, and the statements on retention policies.
//!
//! A database has one KEEP, which is the duration of its default policy `autogen`. The points of other policies have a tag,
//! and expire with the rest. No statement here removes points that InfluxDB would keep.

use std::sync::Arc;

use gateway_http::agent;
use model::invariant::{self, Invariant as _};
use model::{Code, DatabaseChange, DatabaseInfo, DatabaseOptions, Error, Result, Zone, minutes_text};
use query::ast::{Show, ShowTableKind, Statement};

use super::execute;
use crate::context::Context;
use crate::source;
use crate::syntax::ast::Policy;

const MINUTE_NS: u64 = 60_000_000_000;
const HOUR_MINUTES: u64 = 60;
const DAY_MINUTES: u64 = 24 * HOUR_MINUTES;
/// KEEP spans at least this many times DURATION.
const DURATIONS_PER_KEEP_MIN: u64 = 3;
const DURATION_MINUTES_MAX: u64 = 3_650 * DAY_MINUTES;

const ONE_POLICY: &str = "a database has one duration: set it with ALTER RETENTION POLICY autogen, and create another \
                          database for each further one";

/// Never changes a database that exists. A policy without a duration needs nothing more, so `influx -import` can name many.
pub(super) async fn create_database(cx: &Context, name: &str, policy: &Policy) -> Result<()> {
    let mut statement = agent::create_database(name.to_owned(), cx.engine.default_replicas())?;
    let Statement::CreateDatabase { options, .. } = &mut statement else {
        return Err(invariant::broken("an agent's database is created by CREATE DATABASE"));
    };
    let asked = asked_minutes(policy)?;
    set_retention(options, asked, policy.shard_duration_ns);
    execute(cx, statement).await?;
    if let Some(warning) = agent::warn_if_unreplicated(&cx.engine, name) {
        cx.warn(warning);
    }
    if *policy == Policy::default() {
        return Ok(());
    }
    let database = find(cx, name)?;
    if asked.is_some_and(|asked| !has_keep(&database.options, asked)) {
        return Err(conflict("retention policy conflicts with an existing policy", &database));
    }
    warn_of_differences(cx, &database, policy, asked);
    Ok(())
}

/// Only a new default policy is accepted. InfluxDB leaves the points of the old one, so it may shorten KEEP only while the
/// database is empty.
pub(super) async fn create_policy(cx: &Context, database: &str, policy: &Policy) -> Result<()> {
    let database = owned(cx, database)?;
    let asked = asked_minutes(policy)?.invariant("a new policy has a duration")?;
    if other_name(policy).is_none() {
        if !has_keep(&database.options, asked) {
            return Err(conflict("retention policy already exists", &database));
        }
    } else if !policy.default {
        return Err(Error::not_supported("a second retention policy").hint(ONE_POLICY));
    } else if shortens(&database.options, asked) && has_tables(cx, &database.name).await? {
        return Err(Error::not_supported("a shorter default retention policy for a database with tables")
            .hint("ALTER RETENTION POLICY autogen sets the duration, and also removes the older points that exist"));
    }
    set_keep(cx, &database, policy, Some(asked)).await
}

pub(super) async fn alter_policy(cx: &Context, database: &str, policy: &Policy) -> Result<()> {
    let database = owned(cx, database)?;
    if let Some(name) = other_name(policy) {
        let message = format!("retention policy not found: {name}");
        return Err(Error::text(Code::InvalidDatabaseOption, message).hint(ONE_POLICY));
    }
    let asked = asked_minutes(policy)?;
    if asked.is_some_and(|asked| shortens(&database.options, asked)) {
        let others = source::policies(cx, &database.name).await?;
        if !others.is_empty() {
            return Err(Error::not_supported("a shorter duration, which would also apply to the policies")
                .naming(others.iter().map(String::as_str))
                .hint("to shorten it for all of them, run ALTER DATABASE .. KEEP in SQL"));
        }
    }
    if policy.shard_duration_ns.is_some() {
        cx.warn("SHARD DURATION is not changed: only CREATE DATABASE sets it".to_owned());
    }
    set_keep(cx, &database, policy, asked).await
}

async fn set_keep(cx: &Context, database: &DatabaseInfo, policy: &Policy, asked: Option<u64>) -> Result<()> {
    if let Some(asked) = asked.filter(|asked| !has_keep(&database.options, *asked)) {
        let changes = vec![DatabaseChange::KeepMinutes([keep_minutes(&database.options, asked); 3])];
        match execute(cx, Statement::AlterDatabase { name: database.name.clone(), changes }).await {
            Err(error) if error.code() != Code::OptionsNotChanged => return Err(error),
            _ => {}
        }
    }
    warn_of_differences(cx, database, policy, asked);
    Ok(())
}

fn warn_of_differences(cx: &Context, database: &DatabaseInfo, policy: &Policy, asked: Option<u64>) {
    let options = &database.options;
    if let Some(asked) = asked.filter(|asked| keep_minutes(options, *asked) > *asked) {
        let text = format!(
            "points are kept for {}, not {}: that is at least a day and three times the shard duration, which only \
             CREATE DATABASE .. WITH DURATION sets",
            minutes_text(keep_minutes(options, asked)),
            minutes_text(asked)
        );
        // Most programs do not show the warnings of a result.
        tracing::warn!(database = database.name.as_str(), "{text}");
        cx.warn(text);
    }
    if let Some(name) = other_name(policy) {
        cx.warn(format!(
            "the default policy is still autogen: name {name} in both writes and queries, or in neither"
        ));
    }
    if policy.replication.is_some_and(|replication| replication > u32::from(options.replica)) {
        cx.warn("REPLICATION has no effect: run ALTER DATABASE .. REPLICA in SQL".to_owned());
    }
}

fn find(cx: &Context, database: &str) -> Result<Arc<DatabaseInfo>> {
    let metadata = cx.engine.metadata();
    let database = metadata.privileges(&cx.session.user).database(database)?;
    Ok(Arc::clone(&database.info))
}

/// Like [`find`], and fails unless the user may alter and drop the database.
pub(super) fn owned(cx: &Context, database: &str) -> Result<Arc<DatabaseInfo>> {
    let metadata = cx.engine.metadata();
    let privileges = metadata.privileges(&cx.session.user);
    let database = privileges.database(database)?;
    privileges.require_owner(&database.creator)?;
    Ok(Arc::clone(&database.info))
}

async fn has_tables(cx: &Context, database: &str) -> Result<bool> {
    if cx.engine.readable_database(&cx.session, database)?.stables.keys().next().is_some() {
        return Ok(true);
    }
    let show =
        Show::Tables { kind: Some(ShowTableKind::Normal), database: Some(database.to_owned()), like: None };
    let mut rows = cx.query(Statement::Show(show), Zone::UTC).await?;
    while let Some(batch) = rows.query.next().await {
        if batch?.num_rows() > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

fn conflict(message: &str, database: &DatabaseInfo) -> Error {
    let [.., keep] = database.options.keep_minutes;
    Error::text(Code::InvalidDatabaseOption, message)
        .about(format_args!("keep={}", minutes_text(keep)))
        .hint(ONE_POLICY)
}

/// The name of the policy, unless writes read it as the default one.
fn other_name(policy: &Policy) -> Option<&str> {
    policy.name.as_deref().filter(|name| !matches!(*name, "" | "autogen" | "default"))
}

/// The policy's duration, rounded up. `INF` is `u64::MAX`.
fn asked_minutes(policy: &Policy) -> Result<Option<u64>> {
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

/// The nearest KEEP that the database allows.
fn keep_minutes(options: &DatabaseOptions, asked: u64) -> u64 {
    let least = options.duration_minutes.saturating_mul(DURATIONS_PER_KEEP_MIN).max(DAY_MINUTES);
    asked.max(least).min(options.keep_minutes_max())
}

fn has_keep(options: &DatabaseOptions, asked: u64) -> bool {
    keep_minutes(options, asked) == options.keep_minutes[2]
}

fn shortens(options: &DatabaseOptions, asked: u64) -> bool {
    keep_minutes(options, asked) < options.keep_minutes[2]
}

/// Sets KEEP and DURATION of a new database. DURATION follows InfluxDB's shard duration as far as KEEP allows.
fn set_retention(options: &mut DatabaseOptions, asked: Option<u64>, shard_duration_ns: Option<i64>) {
    let keep = asked.unwrap_or(u64::MAX).max(DAY_MINUTES);
    let shard = match shard_duration_ns.and_then(|ns| u64::try_from(ns).ok()).filter(|ns| *ns > 0) {
        Some(ns) => ns.div_ceil(MINUTE_NS),
        None if keep < 2 * DAY_MINUTES => HOUR_MINUTES,
        None if keep < 180 * DAY_MINUTES => DAY_MINUTES,
        None => 7 * DAY_MINUTES,
    };
    options.duration_minutes =
        shard.min(keep / DURATIONS_PER_KEEP_MIN).clamp(HOUR_MINUTES, DURATION_MINUTES_MAX);
    options.keep_minutes = [keep_minutes(options, keep); 3];
}

#[cfg(test)]
mod tests {
    use model::Precision;

    use super::*;

    const HOUR_NS: i64 = 3_600_000_000_000;

    fn asked(duration_ns: i64) -> Result<Option<u64>> {
        asked_minutes(&Policy { duration_ns: Some(duration_ns), ..Policy::default() })
    }

    /// KEEP and DURATION of a new database.
    fn created(duration_ns: i64, shard_duration_ns: Option<i64>) -> [String; 2] {
        let mut options = DatabaseOptions { precision: Precision::Ns, ..DatabaseOptions::default() };
        let asked = asked(duration_ns).unwrap();
        set_retention(&mut options, asked, shard_duration_ns);
        options.check_keep().unwrap();
        assert!(has_keep(&options, asked.unwrap()), "the statement can be repeated");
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
        assert!(asked(HOUR_NS - 1).is_err());
        assert!(asked(-HOUR_NS).is_err());
    }

    #[test]
    fn an_existing_database_keeps_three_times_its_duration() {
        let options = DatabaseOptions::default();
        assert_eq!(keep_minutes(&options, 7 * DAY_MINUTES), 30 * DAY_MINUTES);
        assert!(shortens(&options, 7 * DAY_MINUTES));
        assert!(!shortens(&options, u64::MAX));
    }
}
