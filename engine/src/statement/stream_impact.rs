//! Notes that name the streams whose windows a new KEEP cannot hold.

use model::DatabaseChange;
use query::ast::{AlterTable, Statement};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;

impl Engine {
    /// The notes that apply before the statement. `None` if it sets no KEEP.
    pub(super) fn keep_notes_before(&self, session: &Session, statement: &Statement) -> Option<Vec<String>> {
        let sets_keep = match statement {
            Statement::AlterDatabase { changes, .. } => changes.iter().any(|change| {
                matches!(change, DatabaseChange::KeepMinutes(_) | DatabaseChange::SetPolicy(_))
            }),
            Statement::AlterTable { change: AlterTable::Options(options), .. } => {
                options.keep_minutes.is_some()
            }
            _ => false,
        };
        sets_keep.then(|| self.short_keep_notes(session))
    }

    /// Adds the notes that did not apply `before`.
    pub(super) fn with_keep_notes(&self, session: &Session, before: &[String], outcome: Outcome) -> Outcome {
        let notes = self.short_keep_notes(session);
        notes
            .iter()
            .filter(|line| !before.contains(line))
            .fold(outcome, |outcome, line| outcome.with_note(line))
    }

    fn short_keep_notes(&self, session: &Session) -> Vec<String> {
        self.hooks.get().map(|hooks| hooks.short_keep_notes(session)).unwrap_or_default()
    }
}
