//! Tells the streams what SET TAG has changed, for their note on final results.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{DatabaseId, SqlDialect, TableInfo};
use query::ast::{AlterTable, Statement};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};

/// Tables with the tags that they had before the statement.
#[derive(Default)]
pub(super) struct OldTags(BTreeMap<DatabaseId, Vec<Arc<TableInfo>>>);

impl OldTags {
    /// Those of the tables that a stream may read. A failed lookup only omits the note.
    pub(super) async fn of(engine: &Engine, session: &Session, mut names: Vec<(DatabaseId, &str)>) -> Self {
        let metadata = engine.cache.metadata();
        let sources = metadata.streams().filter_map(|stream| {
            metadata.catalog().database(&stream.source_database).ok().map(|database| database.info.id)
        });
        let sources = Vec::from_iter(sources);
        names.retain(|(database, _)| sources.contains(database));
        let mut old = Self::default();
        if !names.is_empty() && !session.is_automatic() {
            let found = engine.lookup_tables(&names).await.unwrap_or_default();
            for ((database, _), table) in names.iter().zip(found) {
                old.0.entry(*database).or_default().extend(table);
            }
        }
        old
    }

    /// That of the table, if `statement` is SET TAG of a single one.
    pub(super) async fn of_statement(
        engine: &Engine,
        session: &Session,
        cx: &StatementContext,
        statement: &Statement,
    ) -> Self {
        let Statement::AlterTable { name, change: AlterTable::SetTags(_), .. } = statement else {
            return Self::default();
        };
        let id = |database: &str| engine.cache.catalog().database(database).map(|database| database.info.id);
        let Ok(database) = cx.database_of(name).and_then(id) else { return Self::default() };
        Self::of(engine, session, vec![(database, name.name.as_str())]).await
    }

    /// Adds the note to the `outcome` of the statement.
    pub(super) async fn report(
        self,
        engine: &Engine,
        session: &Session,
        dialect: SqlDialect,
        mut outcome: Outcome,
    ) -> Outcome {
        for (database, before) in &self.0 {
            let Ok(hooks) = engine.hooks.get() else { break };
            for line in hooks.retag_notes(session, dialect, *database, before).await {
                outcome = outcome.with_note(&line);
            }
        }
        outcome
    }
}
