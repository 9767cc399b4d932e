//! The schema tree. Each request returns the `li` elements of one branch, which `assets/query-tree.js` inserts.

use std::time::Duration;

use engine::{TablePage, TableSearch, TableSet, TableType};
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::{Code, Error, Result, SqlDialect};
use query::ast::{ObjectName, Statement};

use super::names::qualified;
use crate::internal;
use crate::pages::labels::{self, Labels};
use crate::rows::Row;
use crate::ui::{self, Tone, format};
use crate::web::{Operator, Reply, fragment};

pub(super) const PATH: &str = "/console/query/schema";
const SYSTEM_DATABASES: [&str; 2] = ["information_schema", "performance_schema"];
const PAGE_NAMES: usize = 100;
/// A search stops after this many databases with matches.
const SEARCH_DATABASES_MAX: usize = 10;
const SAMPLE_ROWS: usize = 1_000;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The user's databases, and then those of the system.
pub(super) fn database_names(operator: &Operator) -> Vec<String> {
    let mut names = operator.engine.database_names(&operator.session);
    names.cold_sort_by_key(|name| internal::is_database(name));
    names.extend(SYSTEM_DATABASES.map(str::to_owned));
    names
}

pub(super) async fn branch(operator: Operator) -> Reply {
    let items = tokio::time::timeout(TIMEOUT, Box::pin(items(&operator))).await.map_err(|_| {
        Error::text(Code::Unreachable, "the tables could not be listed in time")
            .hint("look for offline nodes on the Overview, and reload")
    })?;
    Ok(fragment(items?))
}

async fn items(operator: &Operator) -> Result<Html> {
    let [database, list, table, search, after] = ["database", "list", "table", "search", "after"]
        .map(|name| operator.params.get(name).unwrap_or_default());
    let set = match list {
        "" if search.is_empty() => return Ok(databases(operator)),
        "" => return matches(operator, search).await,
        "columns" | "stable" => return columns(operator, database, table, list == "stable").await,
        "catalog" => TableSet::Catalog,
        "normal" => TableSet::Normal,
        "children" => TableSet::ChildrenOf(table),
        "all" => TableSet::All,
        _ => {
            return Err(Error::with(Code::InvalidParameters, format!("list={list}")).hint("reload the page"));
        }
    };
    let search = TableSearch { database, set, contains: search, after, limit: PAGE_NAMES };
    let page = operator.engine.search_tables(&operator.session, search).await?;
    let listed = tables(operator, &search, &page).await;
    let is_empty = page.tables.is_empty() && page.missing_vgroups.is_empty() && after.is_empty();
    Ok(html! {
        (listed)
        @match set {
            // Normal tables are found by asking every vgroup, so they follow in a request of their own.
            TableSet::Catalog if after.is_empty() => {
                @let has_names = if is_empty { "" } else { "true" };
                li.muted data-load=(link(database, "normal", &[("continued", has_names)])) { "Loading…" }
            }
            TableSet::Normal if is_empty && operator.params.get("continued").is_none() => {
                li.muted { "No tables. Run CREATE STABLE or CREATE TABLE." }
            }
            TableSet::ChildrenOf(_) if is_empty => {
                li.muted { "No child tables. INSERT INTO .. USING creates one." }
            }
            _ => {}
        }
    })
}

fn databases(operator: &Operator) -> Html {
    let (system, own): (Vec<_>, Vec<_>) =
        database_names(operator).into_iter().partition(|name| internal::is_database(name));
    let items = |names: &[String]| {
        html! {
            @for name in names {
                li { div.node { (toggle(name, &link(name, "catalog", &[]))) (name_button(&[name])) } }
            }
        }
    };
    html! {
        @if own.is_empty() { li.muted { "No databases. Run CREATE DATABASE, upload a file, or ask root for READ on one." } }
        (items(&own))
        li.system { (ui::internal_fold("internal-databases", system.len(), "database", html! { ul { (items(&system)) } })) }
    }
}

/// The tables of all databases whose names contain `text`, or whose tags do if the name is a hash.
async fn matches(operator: &Operator, text: &str) -> Result<Html> {
    let mut found = Vec::new();
    for database in &database_names(operator) {
        if found.len() == SEARCH_DATABASES_MAX {
            found.push(html! { li.muted { "Further databases were not searched. Type more of the name." } });
            break;
        }
        let search =
            TableSearch { database, set: TableSet::All, contains: text, after: "", limit: PAGE_NAMES };
        let page = operator.engine.search_tables(&operator.session, search).await?;
        let items =
            html! { (tables(operator, &search, &page).await) (tagged(operator, database, text).await) };
        if !items.clone().into_string().is_empty() {
            found.push(html! { li { div.node { (name_button(&[database])) } ul { (items) } } });
        }
    }
    Ok(html! {
        @for database in &found { (database) }
        @if found.is_empty() { li.muted { "No table's name contains this text. Try a shorter one." } }
    })
}

/// The tables whose names are hashes, and whose tags contain `text`.
async fn tagged(operator: &Operator, database: &str, text: &str) -> Html {
    if internal::is_database(database) || operator.engine.read_scope(&operator.session, database).is_err() {
        return html! {};
    }
    let Ok(names) = labels::search(operator, database, text, PAGE_NAMES + 1).await else {
        return html! { li.muted { "Only names were searched, because the tags could not be read." } };
    };
    let shown = Vec::from_iter(names.iter().take(PAGE_NAMES).map(|name| (name.as_str(), TableType::Child)));
    let listed = labelled(operator, database, &shown).await;
    html! {
        (listed)
        @if names.len() > PAGE_NAMES { li.muted { "More tables have such a tag. Type more of it." } }
    }
}

async fn labelled(operator: &Operator, database: &str, tables: &[(&str, TableType)]) -> Html {
    let mut labels = Labels::default();
    for (name, _) in tables {
        labels.look_up(operator, Some(database), name).await;
    }
    html! { @for (name, table_type) in tables { (table(database, name, labels.get(name), *table_type)) } }
}

async fn tables(operator: &Operator, search: &TableSearch<'_>, page: &TablePage) -> Html {
    let shown = Vec::from_iter(page.tables.iter().map(|(name, table_type)| (name.as_str(), *table_type)));
    let listed = labelled(operator, search.database, &shown).await;
    let (list, parent) = match search.set {
        TableSet::Catalog => ("catalog", ""),
        TableSet::Normal => ("normal", ""),
        TableSet::ChildrenOf(parent) => ("children", parent),
        TableSet::All => ("all", ""),
    };
    let last = page.tables.keys().next_back().map_or("", String::as_str);
    let next =
        link(search.database, list, &[("table", parent), ("search", search.contains), ("after", last)]);
    let missing = Vec::from_iter(page.missing_vgroups.iter().map(ToString::to_string)).join(", ");
    html! {
        (listed)
        @if !missing.is_empty() {
            li { (ui::notice(Tone::Warning, format!("Tables may be missing. No answer from vgroup {missing}."))) }
        }
        @if page.remaining > 0 {
            li { button.more type="button" data-more=(next) { "Show more (" (format::count(page.remaining)) " left)" } }
        }
    }
}

fn table(database: &str, name: &str, label: Option<&str>, table_type: TableType) -> Html {
    let label = label.unwrap_or(name);
    let (list, kind, items) = match table_type {
        TableType::Stable => ("stable", "super table", "tbname, *"),
        TableType::View => ("columns", "view", "*"),
        TableType::Child | TableType::Normal => ("columns", "", "*"),
    };
    let sample = |dialect| {
        format!("SELECT {items} FROM {} LIMIT {SAMPLE_ROWS};", qualified(&[database, name], dialect))
    };
    html! {
        li { div.node {
            (toggle(label, &link(database, list, &[("table", name)])))
            (labelled_button(&[database, name], label))
            span.kind { (kind) }
            button.sample type="button" aria-label={ "Query " (label) }
                data-tdengine=(sample(SqlDialect::Tdengine)) data-standard=(sample(SqlDialect::Standard)) { "Query" }
        } }
    }
}

async fn columns(operator: &Operator, database: &str, table: &str, is_stable: bool) -> Result<Html> {
    let described = operator.rows(Statement::Describe(ObjectName::new(Some(database), table))).await?;
    Ok(html! {
        @for column in &described.rows {
            li { div.node.column {
                (name_button(&[column.text("field")]))
                @if column.text("note") == "TAG" { (ui::badge(Tone::Neutral, "tag")) }
                span.kind { (type_name(column)) }
            } }
        }
        @if is_stable {
            li { div.node {
                button.toggle.group type="button" aria-expanded="false"
                    data-branch=(link(database, "children", &[("table", table)])) { "Child tables" }
            } }
        }
    })
}

/// The type in a row of DESCRIBE.
pub(super) fn type_name(column: &Row) -> String {
    match (column.text("type"), column.count("length")) {
        (name @ ("VARCHAR" | "NCHAR" | "VARBINARY" | "GEOMETRY"), Some(length)) => {
            format!("{name}({length})")
        }
        (name, _) => name.to_owned(),
    }
}

fn link(database: &str, list: &str, more: &[(&str, &str)]) -> String {
    ui::href(PATH, &[&[("database", database), ("list", list)], more].concat())
}

fn toggle(name: &str, branch: &str) -> Html {
    html! { button.toggle type="button" aria-expanded="false" aria-label={ "Expand " (name) } data-branch=(branch) {} }
}

/// Shows the last of `parts`, and inserts all of them into the editor.
fn name_button(parts: &[&str]) -> Html {
    labelled_button(parts, parts.last().copied().unwrap_or_default())
}

fn labelled_button(parts: &[&str], label: &str) -> Html {
    let name = parts.last().copied().unwrap_or_default();
    html! {
        button.name type="button" title={ "Insert " (name) } data-tdengine=(qualified(parts, SqlDialect::Tdengine))
            data-standard=(qualified(parts, SqlDialect::Standard)) { (label) }
    }
}
