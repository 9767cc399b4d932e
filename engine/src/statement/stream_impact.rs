//! Notes on a new KEEP: the streams whose windows it cannot hold, and the retention policies that it cuts short or misses.

use model::{DatabaseChange, minutes_text};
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

    /// What ALTER DATABASE .. KEEP does to the policies that have their own duration. Call it before the statement.
    pub(super) fn policy_note(&self, statement: &Statement) -> Option<String> {
        let Statement::AlterDatabase { name, changes } = statement else { return None };
        let mut keep = None;
        for change in changes {
            match change {
                DatabaseChange::KeepMinutes([.., last]) => keep = Some(*last),
                // InfluxQL has its own warnings.
                DatabaseChange::SetPolicy(_) => return None,
                _ => {}
            }
        }
        let (keep, catalog) = (keep?, self.cache.catalog());
        let options = &catalog.database(name).ok()?.info.options;
        let own = options.policies.list.iter().filter(|policy| policy.duration_ns.is_some());
        let names = own.map(|policy| policy.name.as_str());
        let cut = Vec::from_iter(names.filter(|name| options.policy_keep_minutes(name) > keep));
        let mut notes = Vec::new();
        if !cut.is_empty() {
            let (keep, names) = (minutes_text(keep), cut.join(", "));
            notes.push(format!("KEEP also shortens these retention policies to {keep}: {names}"));
        }
        if let Some(untagged) = options.policies.get(options.untagged_policy_name())
            && let Some(minutes) = untagged.minutes().filter(|minutes| *minutes < keep)
        {
            notes.push(format!(
                "the retention policy {} still keeps its rows for {}: change that with ALTER RETENTION POLICY in InfluxQL",
                untagged.name,
                minutes_text(minutes)
            ));
        }
        (!notes.is_empty()).then(|| notes.join("; "))
    }

    fn short_keep_notes(&self, session: &Session) -> Vec<String> {
        self.hooks.get().map(|hooks| hooks.short_keep_notes(session)).unwrap_or_default()
    }
}
