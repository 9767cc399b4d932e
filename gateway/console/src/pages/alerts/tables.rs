//! Suggests tables and columns while the form of an alert is filled in.

use engine::{TableSearch, TableSet, TableType};
use maud::{Html, html};
use model::{Result, SqlDialect};
use query::ast::{ObjectName, Statement};

use crate::pages::labels::{self, Labels};
use crate::pages::query::qualified;
use crate::pages::rules::in_time;
use crate::ui::format;
use crate::web::{Operator, Reply, fragment};

pub(super) const PATH: &str = "/console/alert/tables";
/// Of super tables, and again of other tables.
const TABLES_MAX: usize = 50;
const COLUMNS_MAX: usize = 40;

/// A `datalist` of the tables that match the typed name or tag, and a `div` with the columns of the one that has it.
pub(super) async fn suggest(operator: Operator) -> Reply {
    let (database, typed) = (operator.params.required("database")?, operator.params.get("table"));
    let dialect = operator.params.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default();
    let mut tables = Vec::new();
    // Child tables are many, and an alert on their super table covers them all, so they appear only when searched for.
    for set in [TableSet::Catalog, if typed.is_some() { TableSet::All } else { TableSet::Normal }] {
        let search =
            TableSearch { database, set, contains: typed.unwrap_or_default(), after: "", limit: TABLES_MAX };
        let found = in_time(operator.engine.search_tables(&operator.session, search)).await?.tables;
        tables.extend(found.into_iter().filter_map(|(name, kind)| match (kind, set) {
            (TableType::Stable, TableSet::Catalog) => Some((name, "super table")),
            (TableType::Child, _) => Some((name, "child table")),
            (TableType::Normal, _) => Some((name, "table")),
            (TableType::Stable | TableType::View, _) => None,
        }));
    }
    if let Some(typed) = typed.filter(|typed| tables.iter().all(|(name, _)| name != typed)) {
        let tagged = labels::search(&operator, database, typed, TABLES_MAX).await.unwrap_or_default();
        tables.extend(tagged.into_iter().map(|name| (name, "child table")));
    }
    let mut labels = Labels::default();
    for (name, _) in &tables {
        labels.look_up(&operator, Some(database), name).await;
    }
    let chosen = tables.iter().find(|(name, _)| Some(name.as_str()) == typed);
    let columns = match chosen {
        Some((table, _)) => {
            Some(columns(&operator, ObjectName::new(Some(database), table.as_str()), dialect).await?)
        }
        None => None,
    };
    Ok(fragment(html! {
        datalist { @for (name, kind) in &tables { option value=(name) { (labels.get(name).unwrap_or(*kind)) } } }
        div { @if let Some(columns) = columns { (columns) } }
    }))
}

/// A button for each column after the timestamp, and for each tag.
async fn columns(operator: &Operator, table: ObjectName, dialect: SqlDialect) -> Result<Html> {
    let rows = in_time(Box::pin(operator.rows(Statement::Describe(table)))).await?.rows;
    let hidden = rows.len().saturating_sub(1 + COLUMNS_MAX);
    Ok(html! {
        @for row in rows.iter().skip(1).take(COLUMNS_MAX) {
            button type="button" data-insert=(qualified(&[row.text("field")], dialect)) {
                (row.text("field")) " "
                span.muted { @if row.text("note") == "TAG" { "tag" } @else { (row.text("type").to_lowercase()) } }
            }
        }
        @if hidden > 0 { span.muted { "and " (format::count(hidden as u64)) " more" } }
    })
}
