//! The databases that agents create.

use engine::Engine;
use model::{Code, DatabaseOptions, Error, ErrorKind, Precision, Result, WalOptions, Zone, quote_name};
use query::ast::Statement;
use query::parser::is_system_database;

use super::AgentRequest;

/// Creates a database unless it exists. Like InfluxDB's, it keeps everything. It also stores nanoseconds, because with a
/// coarser precision, points would overwrite each other.
pub(crate) fn create_database(name: String, replica: u8) -> Result<Statement> {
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

impl AgentRequest {
    /// For protocols whose clients have no request that creates a database. If the user may not create it, the write
    /// reports that it is missing.
    pub async fn create_missing_database(&self, name: &str) -> Result<()> {
        let engine = &self.gateway.engine;
        if engine.metadata().catalog().database(name).is_ok() {
            return Ok(());
        }
        let statement = create_database(name.to_owned(), engine.default_replicas())?;
        let created = engine.execute_parsed(&self.session, &engine.context(None, Zone::UTC), statement).await;
        match created.map_err(|error| engine.retry_if_stale(error)) {
            Ok(_) => drop(self.warn_if_unreplicated(name)),
            Err(error) if error.code().kind() == ErrorKind::Denied => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Logs and returns a warning if the database has one replica although there are several nodes.
    pub fn warn_if_unreplicated(&self, database: &str) -> Option<String> {
        if !is_unreplicated(&self.gateway.engine, database) {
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
}

fn is_unreplicated(engine: &Engine, name: &str) -> bool {
    engine.dnodes().len() > 1
        && engine.metadata().catalog().database(name).is_ok_and(|database| database.info.options.replica == 1)
}
