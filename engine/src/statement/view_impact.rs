//! The views that a DROP statement breaks, and the notes that name them.

use std::collections::BTreeSet;

use mnode::ViewSource;
use model::cold::ColdCollect as _;
use query::ast::{ObjectName, Statement};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};

/// Views that the note names. The others are counted.
const NAMES_MAX: usize = 20;

impl Engine {
    /// The views whose text names a table, view or database that `statement` drops, if the user may read that text.
    pub(super) fn dependent_views(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: &Statement,
    ) -> Vec<ObjectName> {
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
        let mut dependents = Vec::new();
        for database in self.visible_databases(session, |access| access.read) {
            for (name, view) in
                database.views.iter().filter(|_| Some(&database.info.name) != dropped_database)
            {
                if view.definition.sources.iter().any(is_dropped) && self.sees_sources(session, view) {
                    dependents.push(ObjectName::new(Some(database.info.name.as_str()), name));
                }
            }
        }
        dependents
    }
}

/// Adds the note about `views` to the outcome of the DROP statement.
pub(super) fn with_view_note(outcome: Outcome, views: &[ObjectName]) -> Outcome {
    if views.is_empty() {
        return outcome;
    }
    let (named, others) = views.split_at(views.len().min(NAMES_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let note = format!(
        "these views read what was dropped, and fail while it is missing: {}{more}",
        Vec::from_iter(named.iter().map(ObjectName::to_string)).join(", ")
    );
    outcome.with_note(&note)
}

/// Adds that CASCADE has dropped `view`, and the notes of that DROP.
pub(super) fn with_dropped_view(outcome: Outcome, view: &ObjectName, dropped: &Outcome) -> Outcome {
    let outcome = outcome.with_note(&format!("CASCADE has dropped the view {view}"));
    match dropped {
        Outcome::Noted(note) => outcome.with_note(note),
        _ => outcome,
    }
}
