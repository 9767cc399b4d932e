//! The page of one mapping: its counts, the newest rows of its super table, and its statement.

use axum::response::Response;
use engine::Outcome;
use maud::{Html, ToHtml as _, html};
use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use query::ast::MqttStatement;
use serde_json::Value;
use services::MappingStatus;

use super::draft::Draft;
use super::{DROP, EDITOR};
use crate::pages::devices::layout::{self, Tab};
use crate::pages::devices::statements;
use crate::pages::rules::in_time;
use crate::ui::{self, Action, Section, format};
use crate::web::{Form, Operator, Reply, navigate};

const ROWS: usize = 10;
const COLUMNS_MAX: usize = 50;
/// The empty tag of a super table whose mapping has none.
const NO_TAG: &str = "_tag_null";

pub(super) async fn page(operator: Operator) -> Response {
    let content = content(&operator).await;
    operator.page(Section::Devices, operator.params.get("name").unwrap_or("Mapping"), content)
}

async fn content(operator: &Operator) -> Result<Html> {
    let (name, all) =
        (operator.params.required("name")?, operator.services.mqtt.mappings(&operator.session)?);
    let mapping = all.into_iter().find(|mapping| mapping.definition.name == name);
    let mapping = mapping.ok_or_else(|| Error::with(Code::MqttNotExist, name))?;
    let (draft, counts) = (Draft::of_definition(mapping.definition.clone()), &mapping.counts);
    let select = format!("SELECT * FROM {} ORDER BY _rowts DESC", draft.target());
    let rows = in_time(newest_rows(operator, &draft, &format!("{select} LIMIT {ROWS}")))
        .await
        .unwrap_or_else(|error| Some(ui::error(&error)));
    Ok(html! {
        (Tab::Mappings.breadcrumb())
        div.heading { h1 { (name) } div.actions { a.button href=(ui::href(EDITOR, &[("copy", name)])) { "Copy" } (drop_button(name)) } }
        div #mapping data-live {
            div.stats {
                (ui::stat("Messages", format::count(counts.messages), "On this node since it started"))
                (ui::stat("Without a row", format::count(counts.without_rows), "They count as unmatched"))
                (ui::stat("Rejected values", rejected(&mapping), "Not stored as they were sent"))
                (ui::stat("Last message", layout::ago(operator, counts.last_ns.map(|ns| ns / 1_000_000)), ""))
            }
            section.card {
                div.heading {
                    h2 { "Newest rows of " (draft.database) "." (draft.stable) }
                    @if rows.is_some() {
                        div.actions { a.button href=(layout::query_href(&format!("{select} LIMIT 1000"))) { "Open in Query" } }
                    }
                }
                @if let Some(rows) = &rows { (rows) } @else {
                    (ui::empty("Waiting for the next message", html! {
                        "A mapping stores what arrives on " code { (draft.filter) } " from now on."
                    }))
                }
            }
        }
        section.card { h2 { "Definition" } pre { (draft.sql()) ";" } }
    })
}

/// `None` if the table has none.
async fn newest_rows(operator: &Operator, draft: &Draft, sql: &str) -> Result<Option<Html>> {
    let Some(Outcome::Rows(result)) = statements::query(operator, sql).await? else { return Ok(None) };
    let mut names = Vec::from_iter(result.query.columns.iter().map(|column| column.name.clone()));
    names.retain(|name| name != NO_TAG);
    // The tags say which device a row is from, so they follow its time.
    if let Some((_, later)) = names.split_first_mut() {
        later.cold_sort_by_key(|name| draft.tags.iter().all(|(tag, _)| tag != name));
    }
    names.truncate(COLUMNS_MAX);
    let rows = operator.collect(Outcome::Rows(result), operator.zone).await?.rows;
    Ok((!rows.is_empty()).then(|| {
        html! {
            div.scroll role="region" aria-label="Newest rows" tabindex="0" {
                table.newest-rows {
                    thead { tr { @for name in &names { th scope="col" { (layout::clip(name, 60)) } } } }
                    tbody {
                        @for row in &rows { tr {
                            @for (index, name) in names.iter().enumerate() { td {
                                @match row.get(name) {
                                    Value::Null => { span.muted { "NULL" } }
                                    Value::String(time) if index == 0 => { (format::short_time(time)) }
                                    Value::String(text) => { (layout::clip(text, 60)) }
                                    other => { (layout::clip(&other.to_string(), 60)) }
                                }
                            } }
                        } }
                    }
                }
            }
        }
    }))
}

/// The count, with a link to the values.
pub(super) fn rejected(mapping: &MappingStatus) -> Html {
    let database = mapping.definition.stable.database.as_deref().unwrap_or_default();
    let href = ui::href(Tab::Rejected.path(), &[("column", "db_name"), ("text", database)]);
    let count = format::count(mapping.counts.rejected);
    html! { @if mapping.counts.rejected > 0 { a href=(href) { (count) } } @else { (count) } }
}

pub(super) fn drop_button(name: &str) -> Html {
    let question = format!("Drop the mapping {name}? Its topics no longer give rows. The stored rows stay.");
    Action { label: "Drop", path: DROP, fields: &[("name", name)], confirm: Some(&question) }.to_html()
}

pub(super) async fn drop_mapping(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    statements::execute(&operator, MqttStatement::DropMapping { if_exists: false, name: name.to_owned() })
        .await?;
    Ok(navigate(Some(Tab::Mappings.path()), &format!("Dropped the mapping {name}.")))
}
