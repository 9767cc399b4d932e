//! The note that names the views which a DROP statement breaks.

use std::collections::BTreeSet;

use mnode::ViewSource;
use model::cold::ColdCollect as _;
use query::ast::Statement;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};
use crate::system::sees_sources;

/// Views that the note names. The others are counted.
const NAMES_MAX: usize = 20;

impl Engine {
    /// The views whose text names a table, view or database that `statement` drops, if the user may read that text.
    pub(super) fn dependent_views(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: &Statement,
    ) -> Vec<String> {
        let (names, dropped_database) = match statement {
            Statement::DropTables(tables) => (Vec::from_iter(tables.iter().map(|table| &table.name)), None),
            Statement::DropStable { name, .. } | Statement::DropView { name, .. } => (vec![name], None),
            Statement::DropDatabase { name, .. } => (Vec::new(), Some(name)),
            _ => return Vec::new(),
        };
        let dropped: BTreeSet<(&str, &str)> = names
            .into_iter()
            .filter_map(|name| Some((cx.database_of(name).ok()?, name.name.as_str())))
            .cold_collect();
        let is_dropped = |source: &ViewSource| {
            Some(&source.database) == dropped_database
                || dropped.contains(&(source.database.as_str(), source.name.as_str()))
        };
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        let mut dependents = Vec::new();
        for database in self.visible_databases(session, |access| access.read) {
            for (name, view) in
                database.views.iter().filter(|_| Some(&database.info.name) != dropped_database)
            {
                if view.definition.sources.iter().any(is_dropped) && sees_sources(privileges, view) {
                    dependents.push(format!("{}.{name}", database.info.name));
                }
            }
        }
        dependents
    }
}

/// Adds the note about `views` to the outcome of the DROP statement.
pub(super) fn with_view_note(outcome: Outcome, views: &[String]) -> Outcome {
    if views.is_empty() {
        return outcome;
    }
    let (named, others) = views.split_at(views.len().min(NAMES_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let note = format!(
        "these views read what was dropped, and fail while it is missing: {}{more}",
        named.join(", ")
    );
    outcome.with_note(&note)
}
