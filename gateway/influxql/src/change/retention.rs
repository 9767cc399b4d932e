//! CREATE DATABASE, and the statements on retention policies.
//!
//! A database has one KEEP, which is the duration of its default policy. The points of other policies have a tag,
//! and expire with the rest. No statement here removes points that InfluxDB would keep.

use std::sync::Arc;

use gateway_http::agent;
use ingest::stored_policy;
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

const ONE_POLICY: &str = "a database has one duration: set it with ALTER RETENTION POLICY of its default policy, and \
                          create another database for each further one";
const RENAME: &str = "ALTER DATABASE .. DEFAULT_POLICY in SQL renames the default policy, which keeps its points and \
                      gains those that were written to the new name";

/// Never changes a database that exists. As in InfluxDB, the policy must then be its default one. `influx -import` names
/// each policy of an export: it prints the conflicts, and goes on.
pub(super) async fn create_database(cx: &Context, name: &str, policy: &Policy) -> Result<()> {
    if name.contains('.') {
        return Err(Error::with(Code::InvalidIdentifier, name).hint(
            "a database name cannot contain a dot: use _ in its place, also in the programs that write",
        ));
    }
    let mut statement = agent::create_database(name.to_owned(), cx.engine.default_replicas())?;
    let Statement::CreateDatabase { options, .. } = &mut statement else {
        return Err(invariant::broken("an agent's database is created by CREATE DATABASE"));
    };
    let (asked, default) = (asked_minutes(policy)?, name_of(policy));
    set_retention(options, asked, policy.shard_duration_ns);
    DatabaseChange::DefaultPolicy(default.to_owned()).apply(options);
    execute(cx, statement).await?;
    if let Some(warning) = agent::warn_if_unreplicated(&cx.engine, name) {
        cx.warn(warning);
    }
    if *policy == Policy::default() {
        return Ok(());
    }
    let (database, message) = (find(cx, name)?, "retention policy conflicts with an existing policy");
    if default != database.options.default_policy_name() {
        return Err(conflict(message, &database).hint(other_policy_hint(&database.options, default)));
    }
    if asked.is_some_and(|asked| !has_keep(&database.options, asked)) {
        return Err(conflict(message, &database).hint(ONE_POLICY));
    }
    warn_of_differences(cx, &database, policy, asked);
    Ok(())
}

/// Says where writes to `name` go. It does not suggest a rename, which would mix the policies of a loaded export.
fn other_policy_hint(options: &DatabaseOptions, name: &str) -> String {
    let default = options.default_policy_name();
    if stored_policy(options, name).is_empty() {
        return format!(
            "writes to {name} go into {default}, and replace its points of the same series and time; if they are two \
             policies, load the points into a new database, with another name for {name}"
        );
    }
    format!(
        "writes to {name} need no CREATE, but queries that name no policy read {default}; if they must read {name}, \
         load the points into a database that was first created WITH NAME {name}"
    )
}

/// Only a new default policy is accepted. InfluxDB leaves the points of the old one under their name and duration. So the
/// default policy must be empty, and KEEP may become shorter only while the database is empty.
pub(super) async fn create_policy(cx: &Context, database: &str, policy: &Policy) -> Result<()> {
    let (database, name) = (owned(cx, database)?, name_of(policy));
    let asked = asked_minutes(policy)?.invariant("a new policy has a duration")?;
    if policy.name.as_deref() == Some("") {
        return Err(Error::text(Code::InvalidDatabaseOption, "invalid name").hint("give the policy a name"));
    }
    if name == database.options.default_policy_name() {
        if !has_keep(&database.options, asked) {
            return Err(conflict("retention policy already exists", &database).hint(ONE_POLICY));
        }
        return alter(cx, &database, policy, Some(asked), Vec::new()).await;
    }
    if !policy.default {
        return Err(Error::not_supported("a second retention policy").hint(ONE_POLICY));
    }
    if source::has_points(cx, &database.name, "").await?
        || source::has_points(cx, &database.name, name).await?
    {
        return Err(Error::not_supported(
            "changing the default retention policy while the old or the new one has points",
        )
        .hint(RENAME));
    }
    if shortens(&database.options, asked) && has_tables(cx, &database.name).await? {
        return Err(Error::not_supported("a shorter default retention policy for a database with tables").hint(
            "create it with DURATION INF; ALTER RETENTION POLICY then sets the duration, and removes older points",
        ));
    }
    alter(cx, &database, policy, Some(asked), vec![DatabaseChange::DefaultPolicy(name.to_owned())]).await
}

pub(super) async fn alter_policy(cx: &Context, database: &str, policy: &Policy) -> Result<()> {
    let (database, name) = (owned(cx, database)?, name_of(policy));
    let default = database.options.default_policy_name();
    if !stored_policy(&database.options, name).is_empty() {
        let error = if source::policies(cx, &database.name).await?.contains(name) {
            Error::not_supported("changing a retention policy that is not the default one")
        } else {
            Error::text(Code::InvalidDatabaseOption, format!("retention policy not found: {name}"))
        };
        let hint = if policy.default { RENAME } else { ONE_POLICY };
        return Err(error.about(format_args!("default_policy={default}")).hint(hint));
    }
    let asked = asked_minutes(policy)?;
    if asked.is_some_and(|asked| shortens(&database.options, asked)) {
        let mut others = source::policies(cx, &database.name).await?;
        others.remove(default);
        if !others.is_empty() {
            return Err(Error::not_supported("a shorter duration, which would also apply to the policies")
                .naming(others.iter().map(String::as_str))
                .hint("to shorten it for all of them, run ALTER DATABASE .. KEEP in SQL"));
        }
    }
    if policy.shard_duration_ns.is_some() {
        cx.warn("SHARD DURATION is not changed: only CREATE DATABASE sets it".to_owned());
    }
    alter(cx, &database, policy, asked, Vec::new()).await
}

/// Sets KEEP, and makes the other `changes` in the same statement.
async fn alter(
    cx: &Context,
    database: &DatabaseInfo,
    policy: &Policy,
    asked: Option<u64>,
    mut changes: Vec<DatabaseChange>,
) -> Result<()> {
    if let Some(asked) = asked.filter(|asked| !has_keep(&database.options, *asked)) {
        changes.push(DatabaseChange::KeepMinutes([keep_minutes(&database.options, asked); 3]));
    }
    if !changes.is_empty() {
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
    let default = database.options.default_policy_name();
    Error::text(Code::InvalidDatabaseOption, message)
        .about(format_args!("default_policy={default} keep={}", minutes_text(keep)))
}

fn name_of(policy: &Policy) -> &str {
    policy.name.as_deref().filter(|name| !name.is_empty()).unwrap_or(DatabaseOptions::AUTOGEN)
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
    fn a_conflict_says_where_the_points_go() {
        let hint = |name: &str| other_policy_hint(&DatabaseOptions::default(), name);
        assert!(hint("default").starts_with("writes to default go into autogen"));
        assert!(hint("year").ends_with("first created WITH NAME year"));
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
