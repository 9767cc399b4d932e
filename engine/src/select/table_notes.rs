//! Notes on a query of one table that is valid, but probably selects other rows than its author expects.

use model::{POLICY_TAG, TableSchema};
use query::ast::{Mentions, Query};
use query::plan::{Relations, is_counter};
use query::source::{Relation, RelationKind};

pub(super) fn table_notes(query: &Query, relations: &Relations) -> Vec<String> {
    let [(_, relation)] = relations.known.as_slice() else { return Vec::new() };
    let Some(schema) = relation.schema() else { return Vec::new() };
    let all = query.mentions();
    let mut notes = Vec::from_iter(policy_name_note(query, relation));
    if all.calls.iter().any(|(function, _)| is_counter(function)) {
        notes.extend(skipped_readings_note(&all, &query.mentions_in_conditions(), schema));
    }
    notes
}

fn policy_name_note(query: &Query, relation: &Relation) -> Option<String> {
    let RelationKind::Stable(stable) = &relation.kind else { return None };
    stable.schema.policy_tag()?;
    let untagged = relation.database.options.untagged_policy_name();
    (query.word_compared_with(POLICY_TAG)? == untagged).then(|| {
        format!("no row has {POLICY_TAG} = '{untagged}': select that policy with {POLICY_TAG} IS NULL")
    })
}

fn skipped_readings_note(all: &Mentions, conditions: &Mentions, schema: &TableSchema) -> Option<String> {
    let is_counted = |name: &str| {
        all.calls.iter().any(|(function, column)| is_counter(function) && column.as_deref() == Some(name))
    };
    let mut names = schema.columns.iter().skip(1).map(|column| column.name.as_str());
    names.find(|name| conditions.columns.contains(*name) && !is_counted(name)).map(|name| {
        format!(
            "the condition on {name} only skips readings, so the counter's rise during them still counts; \
             for the rise at each value, use GROUP BY {name}"
        )
    })
}
