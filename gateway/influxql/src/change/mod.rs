//! The statements that change something. Each runs as statements of the dialect, with their privileges and guards.

mod database;
mod delete;
mod duration;
mod import;
mod retention;

use std::sync::Arc;

use engine::Outcome;
use futures::future::BoxFuture;
use model::{DatabaseInfo, Result, Zone, invariant};
use query::ast::Statement as DialectStatement;

pub(crate) use self::import::import_policy;
use crate::context::Context;
use crate::syntax::ast::Statement;

/// Runs a CREATE, ALTER, DELETE or DROP statement.
pub(crate) fn run<'a>(cx: &'a Context, statement: &'a Statement) -> BoxFuture<'a, Result<()>> {
    match statement {
        Statement::CreateDatabase { name, policy } => Box::pin(database::create(cx, name, policy)),
        Statement::CreateRetentionPolicy { database, policy } => {
            Box::pin(retention::create(cx, database, policy))
        }
        Statement::AlterRetentionPolicy { database, policy } => {
            Box::pin(retention::alter(cx, database, policy))
        }
        Statement::DropRetentionPolicy { database, name } => Box::pin(retention::drop(cx, database, name)),
        Statement::DropDatabase { name } => Box::pin(database::drop(cx, name)),
        Statement::DropMeasurement { name } => Box::pin(delete::drop_measurement(cx, name)),
        Statement::DropSeries(deletion) => Box::pin(delete::drop_series(cx, deletion)),
        Statement::Delete(deletion) => Box::pin(delete::delete(cx, deletion)),
        _ => Box::pin(async { Err(invariant::broken("the statement changes something")) }),
    }
}

/// Runs a statement of the dialect. Its notes, such as those about harmed topics, become warnings.
async fn execute(cx: &Context, statement: DialectStatement) -> Result<()> {
    if let Outcome::Noted(note) | Outcome::Warned { note, .. } = cx.execute(statement, Zone::UTC).await? {
        note.lines().for_each(|line| cx.warn(line.to_owned()));
    }
    Ok(())
}

/// Fails unless the user may alter and drop the database.
fn owned(cx: &Context, database: &str) -> Result<Arc<DatabaseInfo>> {
    let metadata = cx.engine.metadata();
    let privileges = metadata.privileges(&cx.session.user);
    let database = privileges.database(database)?;
    privileges.require_owner(&database.creator)?;
    Ok(Arc::clone(&database.info))
}
