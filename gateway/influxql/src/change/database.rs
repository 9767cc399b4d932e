//! CREATE and DROP DATABASE.

use std::sync::Arc;

use gateway_http::agent;
use model::{Code, DatabaseChange, DatabaseInfo, DatabaseOptions, Error, Result, RetentionPolicy, invariant};
use query::ast::Statement;

use super::duration::{self, alter_hint, asked_minutes, granted_minutes, keep_minutes};
use super::{execute, owned, retention};
use crate::context::Context;
use crate::syntax::ast::Policy;

/// Never changes a database that exists. As in InfluxDB, the policy must then be its default one. `influx -import` names
/// each policy of an export: it prints the conflicts, and goes on.
pub(super) async fn create(cx: &Context, name: &str, policy: &Policy) -> Result<()> {
    if name.contains('.') {
        return Err(Error::with(Code::InvalidIdentifier, name).hint(
            "a database name cannot contain a dot: use _ in its place, also in the programs that write",
        ));
    }
    let mut statement = agent::create_database(name.to_owned(), cx.engine.default_replicas())?;
    let Statement::CreateDatabase { options, .. } = &mut statement else {
        return Err(invariant::broken("an agent's database is created by CREATE DATABASE"));
    };
    let default = policy.name.as_deref().filter(|name| !name.is_empty()).unwrap_or(DatabaseOptions::AUTOGEN);
    let has_policy = *policy != Policy::default();
    duration::set_keep(options, policy)?;
    DatabaseChange::DefaultPolicy(default.to_owned()).apply(options);
    if has_policy {
        // KEEP is its duration.
        DatabaseChange::SetPolicy(RetentionPolicy {
            duration_ns: None,
            ..duration::defined(default, policy)
        })
        .apply(options);
    }
    execute(cx, statement).await?;
    if let Some(warning) = agent::warn_if_unreplicated(&cx.engine, name) {
        cx.warn(warning);
    }
    if !has_policy {
        return Ok(());
    }
    let database = Arc::clone(&cx.engine.metadata().privileges(&cx.session.user).database(name)?.info);
    check_default_policy(cx, &database, default, policy).await?;
    duration::warn_of_differences(cx, &database, default, policy)
}

/// A longer duration is no conflict if the policy has points, as after an import.
async fn check_default_policy(
    cx: &Context,
    database: &DatabaseInfo,
    name: &str,
    policy: &Policy,
) -> Result<()> {
    let options = &database.options;
    if name != options.default_policy_name() {
        return Err(retention::other_default(database, name));
    }
    let Some(asked) = asked_minutes(policy)? else { return Ok(()) };
    let (kept, granted) = (options.policy_keep_minutes(name), granted_minutes(options, asked));
    if kept == granted || kept == keep_minutes(options, asked) {
        return Ok(());
    }
    // Without READ, the user must not learn whether there are points.
    if granted < kept
        && (cx.engine.require_read(&cx.session, &database.name).is_err()
            || retention::has_points(cx, database, name).await?)
    {
        return Ok(());
    }
    Err(duration::conflict(duration::CONFLICT, database, name).hint(alter_hint(database, name, granted)))
}

/// IF EXISTS alone would report success for a database that the user does not see, and leave it.
pub(super) async fn drop(cx: &Context, name: &str) -> Result<()> {
    match owned(cx, name) {
        Err(error) if error.code() != Code::DatabaseNotExist => Err(error),
        _ => execute(cx, Statement::DropDatabase { if_exists: true, name: name.to_owned() }).await,
    }
}
