//! The statements on retention policies that a cluster can run before it stores policies.
//!
//! A database then has one duration, its KEEP. A statement that needs another fails with the level's error.

use model::{Code, DatabaseChange, DatabaseInfo, Error, Feature, Result};

use super::duration::{asked_minutes, keep_minutes};
use super::has_normal_tables;
use crate::context::Context;
use crate::source;
use crate::syntax::ast::Policy;

/// Repeats the default policy, or replaces it while it is empty.
pub(super) async fn create(
    cx: &Context,
    database: &DatabaseInfo,
    name: &str,
    policy: &Policy,
) -> Result<Vec<DatabaseChange>> {
    let (keep, old) = (new_keep(database, policy)?, database.options.keep_minutes[2]);
    if name == database.options.untagged_policy_name() {
        require(cx, keep == old)?;
        return Ok(Vec::new());
    }
    require(cx, policy.default)?;
    require(cx, !source::has_points(cx, &database.name, "").await?)?;
    require(cx, !source::has_points(cx, &database.name, name).await?)?;
    if keep < old {
        let has_stables =
            cx.engine.readable_database(&cx.session, &database.name)?.stables.keys().next().is_some();
        require(cx, !has_stables && !has_normal_tables(cx, &database.name).await?)?;
    }
    let mut changes = vec![DatabaseChange::DefaultPolicy(name.to_owned())];
    changes.extend((keep != old).then_some(DatabaseChange::KeepMinutes([keep; 3])));
    Ok(changes)
}

/// Sets the duration of the default policy, unless that would shorten others.
pub(super) async fn alter(
    cx: &Context,
    database: &DatabaseInfo,
    name: &str,
    policy: &Policy,
) -> Result<Vec<DatabaseChange>> {
    let (keep, old) = (new_keep(database, policy)?, database.options.keep_minutes[2]);
    require(cx, name == database.options.untagged_policy_name())?;
    if keep < old {
        require(cx, source::policies(cx, &database.name).await?.iter().all(|other| other == name))?;
    }
    if policy.shard_duration_ns.is_some() {
        cx.warn("SHARD DURATION is not changed: only CREATE DATABASE sets it".to_owned());
    }
    Ok(Vec::from_iter((keep != old).then_some(DatabaseChange::KeepMinutes([keep; 3]))))
}

fn new_keep(database: &DatabaseInfo, policy: &Policy) -> Result<u64> {
    let options = &database.options;
    Ok(asked_minutes(policy)?.map_or(options.keep_minutes[2], |asked| keep_minutes(options, asked)))
}

/// Refuses the statement unless KEEP can express it. If the level has just risen, the statement must be repeated too.
fn require(cx: &Context, is_possible: bool) -> Result<()> {
    if is_possible {
        return Ok(());
    }
    cx.engine.metadata().level().require(Feature::RetentionPolicies)?;
    Err(Error::of(Code::Conflict))
}
