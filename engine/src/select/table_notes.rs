//! Notes on a query of one table that is valid, but probably selects other rows than its author expects.

use model::{POLICY_TAG, TableSchema};
use query::ast::{Mentions, Query};
use query::plan::{Relations, is_counter};
use query::source::{Relation, RelationKind};

pub(super) fn table_notes(query: &Query, relations: &Relations) -> Vec<String> {
    let [(_, relation)] = relations.known.as_slice() else { return Vec::new() };
    let Some(schema) = relation.schema() else { return Vec::new() };
    let all = query.mentions();
    let mut notes = Vec::from_iter(policies_note(query, &all, relation));
    if all.calls.iter().any(|(function, _)| is_counter(function)) {
        notes.extend(skipped_readings_note(&all, &query.mentions_in_conditions(), schema));
    }
    notes
}

/// InfluxQL reads one retention policy, and a rollup often has the names of its source.
fn policies_note(query: &Query, all: &Mentions, relation: &Relation) -> Option<String> {
    let RelationKind::Stable(stable) = &relation.kind else { return None };
    let options = &relation.database.options;
    stable.schema.tag(POLICY_TAG)?;
    let untagged = options.default_policy_name();
    let fault = if query.word_compared_with(POLICY_TAG).is_some_and(|name| name == untagged) {
        format!("no row has {POLICY_TAG} = '{untagged}'")
    } else if options.policies.list.len() > 1 && !all.calls.is_empty() && !all.columns.contains(POLICY_TAG) {
        "the query reads all retention policies together".to_owned()
    } else {
        return None;
    };
    Some(format!(
        "{fault}: select the policy {untagged} with {POLICY_TAG} IS NULL, and another with {POLICY_TAG} = 'name'"
    ))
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
