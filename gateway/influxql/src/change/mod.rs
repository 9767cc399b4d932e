//! The statements that change something. Each runs as statements of the dialect, with their privileges and guards.

mod delete;
mod retention;

use engine::Outcome;
use futures::future::BoxFuture;
use model::{Code, Result, Zone, invariant};
use query::ast::Statement as DialectStatement;

use crate::context::Context;
use crate::syntax::ast::Statement;

/// Runs a CREATE, ALTER, DELETE or DROP statement.
pub(crate) fn run<'a>(cx: &'a Context, statement: &'a Statement) -> BoxFuture<'a, Result<()>> {
    match statement {
        Statement::CreateDatabase { name, policy } => Box::pin(retention::create_database(cx, name, policy)),
        Statement::CreateRetentionPolicy { database, policy } => {
            Box::pin(retention::create_policy(cx, database, policy))
        }
        Statement::AlterRetentionPolicy { database, policy } => {
            Box::pin(retention::alter_policy(cx, database, policy))
        }
        Statement::DropDatabase { name } => Box::pin(drop_database(cx, name)),
        Statement::DropMeasurement { name } => Box::pin(delete::drop_measurement(cx, name)),
        Statement::DropSeries(deletion) => Box::pin(delete::drop_series(cx, deletion)),
        Statement::Delete(deletion) => Box::pin(delete::delete(cx, deletion)),
        _ => Box::pin(async { Err(invariant::broken("the statement changes something")) }),
    }
}

/// IF EXISTS alone would report success for a database that the user does not see, and leave it.
async fn drop_database(cx: &Context, name: &str) -> Result<()> {
    match retention::owned(cx, name) {
        Err(error) if error.code() != Code::DatabaseNotExist => Err(error),
        _ => execute(cx, DialectStatement::DropDatabase { if_exists: true, name: name.to_owned() }).await,
    }
}

/// Runs a statement of the dialect. Its notes, such as those about harmed topics, become warnings.
async fn execute(cx: &Context, statement: DialectStatement) -> Result<()> {
    if let Outcome::Noted(note) | Outcome::Warned { note, .. } = cx.execute(statement, Zone::UTC).await? {
        note.lines().for_each(|line| cx.warn(line.to_owned()));
    }
    Ok(())
}
