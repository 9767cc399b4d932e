//! The databases that agents create.

use engine::Engine;
use model::{Code, DatabaseOptions, Error, Precision, Result, WalOptions, quote_name};
use query::ast::Statement;
use query::parser::is_system_database;

/// Creates a database unless it exists. Like InfluxDB's, it keeps everything. It also stores nanoseconds, because with a
/// coarser precision, points would overwrite each other.
pub fn create_database(name: String, replica: u8) -> Result<Statement> {
    if is_system_database(&name) {
        return Err(
            Error::with(Code::DatabaseExists, name).hint("this is a system database: choose another name")
        );
    }
    let mut options = DatabaseOptions { precision: Precision::Ns, replica, ..DatabaseOptions::default() };
    options.keep_minutes = [options.keep_minutes_max(); 3];
    Ok(Statement::CreateDatabase {
        if_not_exists: true,
        name,
        options: Box::new(options),
        implied_unread_period_s: Some(WalOptions::UNREAD_PERIOD_S_NEW),
    })
}

/// Logs and returns a warning if the database has one replica although there are several nodes.
pub fn warn_if_unreplicated(engine: &Engine, database: &str) -> Option<String> {
    if !is_unreplicated(engine, database) {
        return None;
    }
    let text = format!(
        "the database has REPLICA 1, so the loss of one node loses data: with three nodes online, \
         run ALTER DATABASE {} REPLICA 3 in SQL",
        quote_name(database)
    );
    // Agents do not show the warnings of a result.
    tracing::warn!(database, "CREATE DATABASE by an agent: {text}");
    Some(text)
}

fn is_unreplicated(engine: &Engine, name: &str) -> bool {
    engine.dnodes().len() > 1
        && engine.metadata().catalog().database(name).is_ok_and(|database| database.info.options.replica == 1)
}
