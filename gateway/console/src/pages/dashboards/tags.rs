//! The tag selector: the tags of the tables that the panels read, and the values of one of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Extension;
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::{Result, quote_name};
use query::ast::{ObjectName, relations_named};
use serde_json::Value;

use super::definition::Definition;
use super::labelling::Labeller;
use super::selection::Selection;
use super::slots::Slots;
use super::stored::Stored;
use super::tables::{GROUP_TAG, Table};
use super::{filter, panel};
use crate::web::{Operator, Reply, fragment};

/// With more values, the selector becomes a text field that suggests these.
const VALUES_MAX: usize = 1_000;
const TABLES_MAX: usize = 100;

pub(super) async fn selector(operator: Operator, Extension(slots): Extension<Arc<Slots>>) -> Reply {
    let stored = Stored::find(&operator, &operator.params).await?;
    let selection = Selection::of(&operator.params, &stored.definition, operator.zone)?;
    Ok(fragment(slots.run(&operator, Box::pin(render(&operator, &stored.definition, &selection))).await?))
}

async fn render(operator: &Operator, definition: &Definition, selection: &Selection) -> Result<Html> {
    let tables = readable_tables(operator, definition).await;
    let (tag, value) = (selection.tag.as_deref(), selection.value.as_deref());
    let names = names(&tables, tag);
    let Some(tag) = tag.or(names.first().copied()) else { return Ok(html! {}) };
    let (mut found, mut failure) = (BTreeSet::new(), None);
    for table in &tables {
        match values(operator, table, tag).await {
            Ok(values) => found.extend(values),
            Err(error) => failure = Some(error),
        }
    }
    let has_more = found.len() > VALUES_MAX;
    let mut values = Vec::from_iter(found.iter().take(VALUES_MAX).map(|(_, text)| text.as_str()));
    values.extend(value.filter(|value| !values.contains(value)));
    let (mut labeller, mut options) = (Labeller::new(operator, &tables), Vec::new());
    for text in values {
        options.push((text, labeller.label(text).await));
    }
    Ok(html! {
        select #tag name="tag" aria-label="Tag" {
            @for name in &names { option value=(name) selected[*name == tag] { (name) } }
        }
        span.muted aria-hidden="true" { "=" }
        @if has_more {
            input #tag-value name="value" type="search" aria-label="Tag value" placeholder="All" value=[value] list="tag-values";
            datalist #tag-values { @for (text, label) in &options { option value=(text) { @if label.as_str() != *text { (label) } } } }
        } @else {
            select #tag-value name="value" aria-label="Tag value" {
                option value="" { "All" }
                @for (text, label) in &options { option value=(text) selected[Some(*text) == value] { (label) } }
            }
        }
        @if let Some(error) = failure { span.badge.warning title=(error) { "Values may be missing" } }
    })
}

/// The tables of all panels. One that cannot be described is left out: its panel shows the error.
pub(super) async fn readable_tables(operator: &Operator, definition: &Definition) -> Vec<Table> {
    let (mut seen, mut tables) = (BTreeSet::new(), Vec::new());
    let interval = definition.range.period(0, operator.zone).interval();
    for panel in &definition.panels {
        let Ok(query) = filter::parse(&panel.sql, panel.dialect, interval) else { continue };
        let cx = panel::context(operator, panel);
        for name in relations_named(&query) {
            let Ok(database) = cx.database_of(&name) else { continue };
            if seen.len() < TABLES_MAX && seen.insert((database.to_owned(), name.name.clone())) {
                let name = ObjectName::new(Some(database), name.name.as_str());
                tables.extend(Table::describe(operator, &cx, name).await.ok());
            }
        }
    }
    tables
}

/// The tags of `tables` in their order, and `chosen` even if no table has it. A stream's hash comes last.
pub(super) fn names<'a>(tables: &'a [Table], chosen: Option<&'a str>) -> Vec<&'a str> {
    let mut seen = BTreeSet::new();
    let names = tables.iter().flat_map(Table::selectable_tags).map(|tag| tag.name.as_str());
    let mut names = Vec::from_iter(names.chain(chosen).filter(|name| seen.insert(*name)));
    names.cold_sort_by_key(|name| *name == GROUP_TAG);
    names
}

/// Each text comes with its number, by which integers sort.
async fn values(operator: &Operator, table: &Table, tag: &str) -> Result<Vec<(Option<i128>, String)>> {
    if table.selectable_tag(tag).is_none() {
        return Ok(Vec::new());
    }
    let column = if table.is_pseudo(tag) { tag.to_owned() } else { quote_name(tag) };
    let mode = if table.is_view { "" } else { "TAGS" };
    // NULL and the empty text are not offered, and one more shows that the list is cut.
    let limit = VALUES_MAX + 3;
    let sql = format!(
        "SELECT DISTINCT v FROM (SELECT {mode} {column} AS v FROM {}) ORDER BY v LIMIT {limit}",
        table.quoted()
    );
    let rows = operator.rows(query::parser::parse(&sql)?).await?.rows;
    let texts = rows.iter().filter_map(|row| match row.get("v") {
        Value::Null => None,
        Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        other => Some(other.to_string()),
    });
    Ok(texts.map(|text| (text.parse().ok(), text)).collect())
}
