//! Gives a database one of InfluxDB's retention policies, before its points are copied.

use model::{DatabaseInfo, Result, RetentionPolicy};
use proto::influx::{self, DefineResponse, PolicyDefinition};

use super::duration::{asked_minutes, duration_text, granted_minutes};
use super::retention;
use crate::context::Context;
use crate::syntax::Name;
use crate::syntax::ast::{Literal, Policy};

const UNLIMITED: i64 = 0;

/// A refusal is only a note, because the points can be copied all the same.
pub(crate) async fn import_policy(
    cx: &Context,
    database: &str,
    source: &influx::Policy,
    definition: &PolicyDefinition,
) -> Result<DefineResponse> {
    let policy = Policy {
        name: Some(source.name.clone()),
        duration_ns: Some(source.duration_ns),
        shard_duration_ns: Some(source.shard_duration_ns),
        ..Policy::default()
    };
    let before = cx.database_info(database)?;
    let granted = granted_minutes(&before.options, asked_minutes(&policy)?.unwrap_or(u64::MAX));
    let stored = store(cx, &before, policy, granted, definition).await;

    let (after, name) = (cx.database_info(database)?, Name(&source.name));
    let kept = after.options.policy_keep_minutes(&source.name);
    let mut response = DefineResponse { keep_minutes: kept, ..DefineResponse::default() };
    let is_there = kept == granted && source.name == after.options.untagged_policy_name();
    match stored {
        Err(error) if error.may_retry() => return Err(error),
        Err(error) if !is_there => {
            let cause = gateway_http::describe(&error);
            response
                .notes
                .push(format!("left behind: the retention policy {name}, but not its points: {cause}"));
            return Ok(response);
        }
        _ => {}
    }
    response.notes.push(format!("retention policy {name}: DURATION {}", duration_text(&after.options, kept)));
    if kept != granted {
        let duration = match source.duration_ns {
            UNLIMITED => "INF".to_owned(),
            duration_ns => Literal::Duration(duration_ns).to_string(),
        };
        response.statement =
            format!("ALTER RETENTION POLICY {name} ON {} DURATION {duration}", Name(database));
    }
    Ok(response)
}

/// `granted` is the duration of `policy` in minutes.
async fn store(
    cx: &Context,
    database: &DatabaseInfo,
    policy: Policy,
    granted: u64,
    definition: &PolicyDefinition,
) -> Result<()> {
    let (options, name) = (&database.options, definition.name.as_str());
    let (kept, has_old_points) = (options.policy_keep_minutes(name), definition.has_old_points);
    let is_defined = options.policies.get(name).is_some_and(|stored| *stored != RetentionPolicy::new(name));
    let is_untagged = name == options.untagged_policy_name();
    if !is_defined && !is_untagged {
        let duration_ns = if has_old_points { Some(UNLIMITED) } else { policy.duration_ns };
        return retention::create(cx, &database.name, &Policy { duration_ns, ..policy }).await;
    }
    // An application has created the policy, or the user has set its duration after an earlier copy.
    if has_old_points && kept == granted && definition.may_lengthen {
        return retention::alter(cx, &database.name, &Policy { duration_ns: Some(UNLIMITED), ..policy })
            .await;
    }
    // Somebody has chosen the policy's duration, or the database's KEEP.
    if is_defined || kept < granted {
        return Ok(());
    }
    if has_old_points {
        return retention::alter(cx, &database.name, &Policy { duration_ns: None, ..policy }).await;
    }
    retention::create(cx, &database.name, &policy).await
}
