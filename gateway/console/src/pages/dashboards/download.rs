//! All rows of a panel as CSV.

use std::sync::Arc;

use axum::Extension;
use axum::response::{IntoResponse as _, Response};
use engine::{Outcome, ResultStream};
use gateway_http::status_of;
use maud::html;
use model::{Error, Result, Zone};

use super::definition::{Kind, Panel};
use super::labelling::Labeller;
use super::selection::Selection;
use super::slots::Slots;
use super::stored::{self, Stored, check_revision};
use super::{invalid, panel};
use crate::pages::labels::Labels;
use crate::pages::query::csv_file;
use crate::ui::{self, Section};
use crate::web::Operator;

/// The panel's note on a join. It is in the file's name, because a line of text would break the programs that read CSV.
const JOIN_SUFFIX: &str = " (joined only rows within the time range)";

/// A plain link requests it, so a refusal is a whole page.
pub(super) async fn csv(operator: Operator, Extension(slots): Extension<Arc<Slots>>) -> Response {
    let started = match slots.for_download(&operator.session.user).await {
        Ok(slot) => slots.run(&operator, Box::pin(start(&operator))).await.map(|file| (slot, file)),
        Err(error) => Err(error),
    };
    match started {
        Ok((slot, (rows, labels, name, zone))) => csv_file(operator, rows, labels, &name, zone, slot),
        Err(error) => {
            let title = "Download CSV";
            let content = html! { (stored::breadcrumb(None, &[])) h1 { (title) } (ui::error(&error)) };
            (status_of(&error), operator.page(Section::Dashboards, title, Ok(content))).into_response()
        }
    }
}

/// Returns the rows, the labels of their tables, the name of their file and the zone of their times.
async fn start(operator: &Operator) -> Result<(ResultStream, Labels, String, Zone)> {
    let params = &operator.params;
    let stored = Stored::find(operator, params).await?;
    check_revision(&stored.document, params)
        .map_err(|error| error.hint("open the dashboard again, and repeat the download"))?;
    let panel = stored.panel_index(params)?.and_then(|index| stored.definition.panels.get(index));
    let panel = panel.ok_or_else(|| invalid("panel is missing", "reload the page"))?;
    let selection = Selection::of(params, &stored.definition, operator.zone)?;
    let name = if panel.title.is_empty() { &stored.document.name } else { &panel.title };
    let (rows, labels, suffix) = rows(operator, panel, &selection).await?;
    Ok((rows, labels, format!("{name}{suffix}"), selection.zone))
}

/// Also returns the suffix of the file's name.
async fn rows(
    operator: &Operator,
    panel: &Panel,
    selection: &Selection,
) -> Result<(ResultStream, Labels, &'static str)> {
    if panel.kind != Kind::Alarms {
        let panel::Running { result, shape, tables, .. } =
            panel::run(operator, panel, Some(panel.kind), selection).await?;
        // The file names the series as the panel does.
        let has_text = result.query.columns.iter().any(|column| column.data_type.is_string());
        let labels = if has_text && panel.kind != Kind::Table {
            Box::pin(Labeller::new(operator, &tables).into_labels()).await
        } else {
            Labels::default()
        };
        let suffix = if shape.limited_in_join(&tables).is_some() { JOIN_SUFFIX } else { "" };
        return Ok((result, labels, suffix));
    }
    match operator.execute(query::parser::parse("SHOW ALARMS")?).await? {
        Outcome::Rows(rows) => Ok((rows, Labels::default(), "")),
        _ => Err(Error::internal("SHOW ALARMS returned no result")),
    }
}
