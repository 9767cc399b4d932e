//! The dashboard at which a reader starts.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::response::Redirect;
use model::Result;
use model::cold::ColdSort as _;
use model::document::Document;
use query::ast::{ObjectName, relations_named};

use super::definition::{Definition, Kind};
use super::slots::Slots;
use super::stored::{KIND, link};
use super::tables::Table;
use super::{VIEW, filter, panel};
use crate::ui::Section;
use crate::web::Operator;

/// Leads to the user's dashboard, or else to the list.
pub(super) async fn redirect(operator: &Operator, slots: &Slots) -> Redirect {
    // The list reports what keeps the dashboards from being read.
    match slots.run(operator, Box::pin(find(operator))).await {
        Ok(Some(document)) => Redirect::to(&link(VIEW, &document, &[])),
        Ok(None) | Err(_) => Redirect::to(Section::Dashboards.path()),
    }
}

/// The first dashboard by name whose tables she can all read. Her own come first.
async fn find(operator: &Operator) -> Result<Option<Arc<Document>>> {
    let mut documents = operator.engine.documents(&operator.session, KIND).await?;
    documents.cold_sort_by_key(|document| {
        (document.owner != *operator.session.user, document.name.to_lowercase())
    });
    let mut known = BTreeMap::new();
    for document in documents {
        let tables = tables(operator, &document).unwrap_or_default();
        let mut is_hers = !tables.is_empty();
        for table in tables {
            if !known.contains_key(&table) {
                let name = ObjectName::new(Some(&table.0), table.1.as_str());
                let is_readable = Table::describe(operator, &operator.context(), name).await.is_ok();
                known.insert(table.clone(), is_readable);
            }
            if known.get(&table) != Some(&true) {
                is_hers = false;
                break;
            }
        }
        if is_hers {
            return Ok(Some(document));
        }
        // The time limit and other requests get their turn.
        tokio::task::yield_now().await;
    }
    Ok(None)
}

/// The databases and names of the tables that its panels read, without system tables. `None` if any part is invalid.
fn tables(operator: &Operator, document: &Document) -> Option<Vec<(String, String)>> {
    let (definition, mut tables) = (Definition::parse(&document.body).ok()?, Vec::new());
    let interval = definition.range.period(0, operator.zone).interval();
    for panel in definition.panels.iter().filter(|panel| panel.kind != Kind::Alarms) {
        let cx = panel::context(operator, panel);
        for name in relations_named(&filter::parse(&panel.sql, panel.dialect, interval).ok()?) {
            tables.push((cx.database_of(&name).ok()?.to_owned(), name.name.clone()));
        }
    }
    tables.retain(|(database, _)| !query::parser::is_system_database(database));
    Some(tables)
}
