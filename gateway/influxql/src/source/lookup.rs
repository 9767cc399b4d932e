//! Finds measurements by name or pattern, in a retention policy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::{FoundStable, stored_policy};
use model::invariant::Invariant as _;
use model::{Code, DatabaseInfo, Error, Result, StableInfo};
use query::ast::{Expr, Select};

use super::batches::Batches;
use super::cells::Cells;
use super::measurement::{Measurement, Purpose};
use super::{condition, tree};
use crate::context::Context;
use crate::scalar::Regexes as _;
use crate::syntax::ast::{self, MeasurementName};

const MEASUREMENTS_MAX: usize = 1_000;
/// The most policies that a warning names.
const NAMED_MAX: usize = 5;

/// The measurements that `from` names, or all if it is empty, ordered by name. `database` is that of `ON`.
///
/// A name that does not exist is left out. Only a SELECT finds a measurement once for each source that names it.
pub(crate) fn measurements<'a>(
    cx: &'a Context,
    database: Option<&'a str>,
    from: &'a [ast::Measurement],
    purpose: Purpose,
) -> BoxFuture<'a, Result<Vec<Measurement>>> {
    Box::pin(async move {
        cx.engine.await_metadata().await?;
        if from.is_empty() {
            return in_catalog(cx, cx.database_or(database)?, None, None, purpose);
        }
        let is_select = purpose == Purpose::Select;
        let (mut all, mut checked) = (BTreeMap::new(), BTreeSet::new());
        for (index, source) in from.iter().enumerate() {
            let database = cx.database_or(source.database.as_deref().or(database))?;
            let unnamed = is_select.then(|| cx.policy.as_deref().unwrap_or(""));
            let policy = source.policy.as_deref().or(unnamed).map(|name| stored_in(cx, database, name));
            let found = matching(cx, database, policy.as_deref(), &source.name, purpose)?;
            tokio::task::coop::consume_budget().await;
            if let Some(policy) = &policy
                && let Some(name) = unstored(cx, database, policy)
                && checked.insert((database, policy.clone()))
                && !has_series(cx, database, policy, &found).await?
            {
                return Err(policy_not_found(&name));
            }
            let copy = if is_select { index } else { 0 };
            for measurement in found {
                all.insert((measurement.name.clone(), copy, database, policy.clone()), measurement);
            }
            if is_select {
                check_count(all.len())?;
            }
        }
        let all: Vec<Measurement> = all.into_values().collect();
        if is_select {
            for measurement in &all {
                warn_of_merged_series(cx, measurement).await?;
            }
        }
        Ok(all)
    })
}

/// Fails if a SELECT, with its subqueries, reads too many measurements.
pub(crate) fn check_count(count: usize) -> Result<()> {
    if count <= MEASUREMENTS_MAX {
        return Ok(());
    }
    let detail = format!("the statement reads more than {MEASUREMENTS_MAX} measurements");
    Err(Error::with(Code::RequestTooLarge, detail).hint("name fewer measurements in FROM"))
}

/// Call it when a read has found nothing. A write can start any policy, so the user may take another for the default one.
pub(super) async fn warn_of_named_policies(cx: &Context, measurement: &Measurement) -> Result<()> {
    let options = &measurement.database.options;
    if measurement.policy.as_deref() != Some("") || options.policies.default.is_some() {
        return Ok(());
    }
    let mut policies = policies_of(cx, measurement, Some("")).await?;
    if policies.contains("") || policies.contains(options.untagged_policy_name()) {
        return Ok(());
    }
    policies.retain(|name| options.policies.get(name).is_none());
    if !policies.is_empty() {
        let names = Vec::from_iter(policies.into_iter().take(NAMED_MAX)).join(", ");
        cx.warn(format!(
            "measurement {} has no series in the default retention policy, only in: {names}; name the policy in \
             FROM or with the parameter rp, or run ALTER RETENTION POLICY .. DEFAULT",
            measurement.name
        ));
    }
    Ok(())
}

/// A series can have two tables in the untagged policy, if that was given the name of another one.
async fn warn_of_merged_series(cx: &Context, measurement: &Measurement) -> Result<()> {
    let (Some(tag), Some("")) = (measurement.policy_tag(), measurement.policy.as_deref()) else {
        return Ok(());
    };
    let default = measurement.database.options.untagged_policy_name();
    let named = tree::in_list(tree::column(tag), &mut std::iter::once(default), false);
    if has_table(cx, measurement, Some(named)).await?
        && has_table(cx, measurement, Some(tree::is_null(tree::column(tag), false))).await?
    {
        cx.warn(format!(
            "measurement {} has series that were written to {default} before DEFAULT_POLICY had that \
             name: a point that was written both with and without the name counts twice; in SQL, the tag _rp tells \
             them apart, and another ALTER DATABASE .. DEFAULT_POLICY separates them",
            measurement.name
        ));
    }
    Ok(())
}

/// Whether a child table passes a condition on tags.
pub(super) async fn has_table(
    cx: &Context,
    measurement: &Measurement,
    condition: Option<Expr>,
) -> Result<bool> {
    let select = tree::select(measurement, vec![tree::pseudo_column("tbname")], Vec::from_iter(condition));
    let query = tree::query(Select { tags_only: true, ..select }, Vec::new(), false, Some(1));
    let mut batches = Batches::start(cx, measurement, query).await?;
    Ok(batches.next_batch().await?.is_some())
}

/// The `_rp` of a policy. A missing database is left to [`in_catalog`], which checks the user's privileges first.
fn stored_in(cx: &Context, database: &str, policy: &str) -> String {
    let metadata = cx.engine.metadata();
    let found = metadata.catalog().database(database);
    found.map_or(policy, |found| stored_policy(&found.info.options, policy)).to_owned()
}

/// The name of the policy with this `_rp`, if only its series can show that it exists. A user who does not see all series
/// is told of no missing policy.
fn unstored(cx: &Context, database: &str, policy: &str) -> Option<String> {
    let metadata = cx.engine.metadata();
    let options = &metadata.catalog().database(database).ok()?.info.options;
    let name = if policy.is_empty() { options.untagged_policy_name() } else { policy };
    let is_known = name == options.default_policy_name() || options.policies.get(name).is_some();
    (!is_known && !cx.engine.read_scope(&cx.session, database).ok()?.is_restricted()).then(|| name.to_owned())
}

fn matching(
    cx: &Context,
    database: &str,
    policy: Option<&str>,
    name: &MeasurementName,
    purpose: Purpose,
) -> Result<Vec<Measurement>> {
    let regex = match name {
        MeasurementName::Exact(name) => {
            return in_catalog(cx, database, policy, Some(name.as_str()), purpose);
        }
        MeasurementName::Regex(regex) => cx.compile(regex)?,
    };
    let mut found = Vec::new();
    for measurement in in_catalog(cx, database, policy, None, purpose)? {
        if regex.matches(&measurement.name)? {
            found.push(measurement);
        }
    }
    Ok(found)
}

/// The measurement called `name`, or all, if they can have series in `policy`.
pub(super) fn in_catalog(
    cx: &Context,
    database: &str,
    policy: Option<&str>,
    name: Option<&str>,
    purpose: Purpose,
) -> Result<Vec<Measurement>> {
    let found = match purpose {
        Purpose::Select | Purpose::Show => {
            cx.engine.read_scope(&cx.session, database).map(|scope| Arc::clone(scope.database()))
        }
        Purpose::Delete => cx.engine.require_write(&cx.session, database).and_then(|()| {
            let mut writable = cx.engine.visible_databases(&cx.session, |access| access.write).into_iter();
            writable
                .find(|found| found.info.name == database)
                .ok_or_else(|| Error::of(Code::DatabaseNotExist))
        }),
    };
    let catalog = found.map_err(|error| cx.engine.retry_if_stale(database_error(error, database)))?;
    let measurement = |name: &str, stable: FoundStable| in_policy(name, &catalog.info, stable, policy);
    if let Some(name) = name {
        return Ok(Vec::from_iter(
            engine::find_stable(&catalog, name).and_then(|found| measurement(name, found)),
        ));
    }
    let of_stable = |stable: &Arc<StableInfo>| {
        measurement(
            &stable.name,
            FoundStable { info: Arc::clone(stable), folds_names: catalog.folds_names(stable) },
        )
    };
    let mut all: Vec<_> = catalog.stables.values().filter_map(of_stable).collect();
    all.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(all)
}

fn in_policy(
    name: &str,
    database: &Arc<DatabaseInfo>,
    stable: FoundStable,
    policy: Option<&str>,
) -> Option<Measurement> {
    let measurement = Measurement {
        name: name.to_owned(),
        database: Arc::clone(database),
        stable: stable.info,
        policy: policy.map(str::to_owned),
    };
    if measurement.policy_tag().is_some() || policy.is_none_or(str::is_empty) {
        return Some(measurement);
    }
    // A table of an earlier release takes the writes of every policy.
    stable.folds_names.then_some(Measurement { policy: None, ..measurement })
}

/// A database on which the user has WRITE.
pub(crate) fn writable(cx: &Context, database: &str) -> Result<Arc<DatabaseInfo>> {
    let found = cx.engine.require_write(&cx.session, database).and_then(|()| {
        cx.engine.metadata().catalog().database(database).map(|found| Arc::clone(&found.info))
    });
    found.map_err(|error| cx.engine.retry_if_stale(database_error(error, database)))
}

fn database_error(error: Error, database: &str) -> Error {
    if error.code() != Code::DatabaseNotExist {
        return error;
    }
    Error::text(Code::DatabaseNotExist, format!("database not found: {database}")).hint(error.help())
}

/// Fails if the policy was neither created nor begun by a write.
pub(crate) async fn require_policy(cx: &Context, database: &str, policy: &str) -> Result<()> {
    let policy = stored_in(cx, database, policy);
    match unstored(cx, database, &policy) {
        Some(name) if !has_series(cx, database, &policy, &[]).await? => Err(policy_not_found(&name)),
        _ => Ok(()),
    }
}

fn policy_not_found(name: &str) -> Error {
    Error::text(Code::InvalidParameters, format!("retention policy not found: {name}"))
        .hint("create it with CREATE RETENTION POLICY; SHOW RETENTION POLICIES lists the others")
}

/// Whether a series of the database has the policy. `likely` are searched first.
async fn has_series(cx: &Context, database: &str, policy: &str, likely: &[Measurement]) -> Result<bool> {
    for measurement in likely {
        if measurement.policy.is_none()
            || has_table(cx, measurement, condition::in_policy(measurement)).await?
        {
            return Ok(true);
        }
    }
    for measurement in in_catalog(cx, database, Some(policy), None, Purpose::Show)? {
        if measurement.policy.is_some()
            && has_table(cx, &measurement, condition::in_policy(&measurement)).await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The policies of a measurement's series, with `''` for the untagged one. The search ends early if it finds `wanted`.
pub(super) async fn policies_of(
    cx: &Context,
    measurement: &Measurement,
    wanted: Option<&str>,
) -> Result<BTreeSet<String>> {
    let mut policies = BTreeSet::new();
    let Some(tag) = measurement.policy_tag() else { return Ok(policies) };
    let select = Select { tags_only: true, ..tree::select(measurement, vec![tree::column(tag)], Vec::new()) };
    let mut batches = Batches::start(cx, measurement, tree::query(select, Vec::new(), false, None)).await?;
    let mut memory = cx.memory().await?;
    while let Some(batch) = batches.next_batch().await? {
        let cells = Cells::new(batch.columns().first().invariant("a result has a column")?)?;
        for policy in (0..batch.num_rows()).map(|row| cells.text(row)) {
            if !policies.contains(&*policy) {
                memory.grow(2 * size_of::<String>() + policy.len())?;
                policies.insert(policy.into_owned());
            }
        }
        if wanted.is_some_and(|wanted| policies.contains(wanted)) {
            break;
        }
    }
    Ok(policies)
}
