//! The retention policies of a database: those that it stores, and those that writes have begun.

use std::collections::BTreeSet;

use model::{DatabaseOptions, Result, RetentionPolicy};

use super::lookup::{in_catalog, policies_of};
use super::measurement::{Measurement, Purpose};
use super::stored::has_rows;
use crate::context::Context;
use crate::plan::TimeRange;

/// The stored policies, in the order of their creation. A database that stores none has the untagged one.
pub(crate) fn stored_policies(options: &DatabaseOptions) -> Vec<RetentionPolicy> {
    match options.policies.list.as_slice() {
        [] => vec![RetentionPolicy::new(options.untagged_policy_name())],
        list => list.to_vec(),
    }
}

/// The measurements with their series that have `policy` in `_rp`, which is `''` for the untagged policy.
///
/// The tables of release 0.2.0, which take the writes of every policy, count as the untagged policy's.
pub(crate) fn in_stored_policy(cx: &Context, database: &str, policy: &str) -> Result<Vec<Measurement>> {
    let mut found = in_catalog(cx, database, Some(policy), None, Purpose::Show)?;
    found.retain(|measurement| measurement.policy.is_some());
    Ok(found)
}

/// Whether a database has a point with `policy` in `_rp`.
pub(crate) async fn has_points(cx: &Context, database: &str, policy: &str) -> Result<bool> {
    cx.engine.await_metadata().await?;
    for measurement in in_stored_policy(cx, database, policy)? {
        if has_rows(cx, &measurement, TimeRange::ALL).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The values of `_rp` that the series of a database have.
pub(crate) async fn policies(cx: &Context, database: &str) -> Result<BTreeSet<String>> {
    cx.engine.await_metadata().await?;
    let mut policies = BTreeSet::new();
    for measurement in in_catalog(cx, database, None, None, Purpose::Show)? {
        policies.append(&mut policies_of(cx, &measurement, None).await?);
    }
    policies.remove("");
    Ok(policies)
}

/// The stored policies, and then those that have series. A restricted user gets the default one, and those of her series.
pub(crate) async fn listed_policies(cx: &Context, database: &str) -> Result<Vec<RetentionPolicy>> {
    let mut written = policies(cx, database).await?;
    let scope = cx.engine.read_scope(&cx.session, database)?;
    let options = &scope.info().options;
    let (mut listed, untagged) = (stored_policies(options), options.untagged_policy_name());
    if written.contains(untagged) {
        cx.warn(format!(
            "retention policy {untagged} includes series that were written to that name before DEFAULT_POLICY had it: a \
             point that was written both with and without the name counts twice"
        ));
    }
    if scope.is_restricted() {
        listed
            .retain(|policy| policy.name == options.default_policy_name() || written.contains(&policy.name));
    }
    if listed.iter().all(|policy| policy.name != untagged) && has_points(cx, database, "").await? {
        written.insert(untagged.to_owned());
    }
    written.retain(|name| listed.iter().all(|policy| policy.name != *name));
    let begun =
        |name: &String| options.policies.get(name).cloned().unwrap_or_else(|| RetentionPolicy::new(name));
    listed.extend(written.iter().map(begun));
    Ok(listed)
}
