//! Shows the rows that a draft makes of a message, and its statement.

use gateway_http::Params;
use maud::{Html, html};
use model::mqtt::Message;
use model::{Code, Error, Precision, Result, Value, Zone, format_timestamp};
use services::MappingPreview;

use super::draft::Draft;
use super::{detail_href, mapping_for};
use crate::pages::devices::{layout, statements};
use crate::ui::{self, Tone, format};
use crate::web::{Form, Operator, Reply, fragment};

pub(super) const SAMPLE_BYTES_MAX: usize = 256 << 10;
const COLUMNS_MAX: usize = 200;
const REJECTED_MAX: usize = 10;
const VALUE_CHARS: usize = 120;
const NO_VALUE: &str = "This message gives no row, because no column gets a value. Words such as nan and unavailable \
    count as no value: if the payload has only those, type a reading into it. Otherwise check the columns.";

/// The topic and the payload of the form's message.
pub(super) fn sample(form: &Params) -> Result<(&str, &str)> {
    let (topic, payload) = (form.get("topic").unwrap_or_default(), form.get("payload").unwrap_or_default());
    if topic.len() + payload.len() > 2 * SAMPLE_BYTES_MAX {
        let limit = format::bytes(2 * SAMPLE_BYTES_MAX as u64);
        return Err(Error::with(
            Code::RequestTooLarge,
            format_args!("a message to preview has at most {limit}"),
        )
        .hint("paste a shorter one"));
    }
    Ok((topic, payload))
}

pub(super) async fn submit(operator: Operator, form: Form) -> Reply {
    operator.services.mqtt.require_mqtt_admin(&operator.session)?;
    let (topic, payload) = sample(&form)?;
    Ok(fragment(render(&operator, &Draft::of_form(&form)?, topic, payload)))
}

pub(super) fn render(operator: &Operator, draft: &Draft, topic: &str, payload: &str) -> Html {
    let is_new = operator.engine.metadata().catalog().database(&draft.database).is_err();
    let result =
        result(operator, draft, topic, payload).unwrap_or_else(|error| ui::error(&error.with_place(None)));
    html! {
        (result)
        h3 { "The same in SQL" }
        pre #mapping-sql {
            @if is_new { "CREATE DATABASE " (statements::name(&[draft.database.as_str()])) ";\n" }
            (draft.sql()) ";"
        }
    }
}

fn result(operator: &Operator, draft: &Draft, topic: &str, payload: &str) -> Result<Html> {
    let (mqtt, definition) = (&operator.services.mqtt, draft.definition()?);
    if topic.is_empty() {
        mqtt.check_mapping(&operator.session, definition)?;
        return Ok(ui::empty("No message", "Enter a topic and a payload to see their rows."));
    }
    let is_matched = definition.filter.matches(topic);
    let message = Message {
        topic: topic.to_owned(),
        payload: payload.into(),
        client_id: "client-id".into(),
        received_ns: operator.context().now_ns,
        ..Message::default()
    };
    let preview = mqtt.preview_mapping(&operator.session, definition, &message)?;
    if !is_matched {
        return Ok(ui::notice(Tone::Warning, "The topic filter does not match this message's topic."));
    }
    let mappings = mqtt.mappings(&operator.session)?;
    Ok(html! {
        @if let Some(other) = mapping_for(&mappings, topic) {
            (ui::notice(Tone::Warning, html! {
                "The mapping " a href=(detail_href(other)) { (other) } " also matches this topic, and the first in name order applies. "
                @if other <= draft.name.as_str() { "The new one would not get this message." } @else { "The new one would take it over." }
            }))
        }
        @if preview.rows.is_empty() {
            (ui::notice(Tone::Warning, if preview.rejected.is_empty() { NO_VALUE } else { "This message gives no row." }))
        } @else {
            (rows(&preview, operator.zone))
        }
        @for value in preview.rejected.iter().take(REJECTED_MAX) {
            (ui::notice(Tone::Warning, html! {
                "Rejected: "
                code { @if !value.key.is_empty() { (value.key) " = " } (layout::clip(&String::from_utf8_lossy(&value.value), VALUE_CHARS)) }
                div { (value.reason.to_string()) }
            }))
        }
        @if preview.rejected.len() > REJECTED_MAX { p.muted { "More values are rejected." } }
    })
}

/// A line for each column and a column for each row, because most messages have many keys and one row.
fn rows(preview: &MappingPreview, zone: Zone) -> Html {
    let (count, shown) = (preview.row_count, preview.rows.len());
    html! {
        p.muted {
            (format::count(count as u64)) @if count == 1 { " row" } @else { " rows" }
            @if shown < count { ", of which these are the first " (shown) }
            ". Nothing is written yet."
        }
        div.scroll.preview-rows role="region" aria-label="Rows" tabindex="0" {
            table {
                thead { tr {
                    th scope="col" { "Column" } th scope="col" { "Type" }
                    @for number in 1..=shown { th scope="col" { @if shown == 1 { "Value" } @else { "Row " (number) } } }
                } }
                tbody {
                    tr { td.muted { "Child table" } td {} @for row in &preview.rows { td.any-text { (row.table) } } }
                    @for (index, column) in preview.columns.iter().enumerate().take(COLUMNS_MAX) {
                        tr {
                            td.any-text { (column.name) @if column.is_tag { " " (ui::badge(Tone::Neutral, "Tag")) } }
                            td.muted.nowrap { (column.data_type.to_string()) }
                            @for row in &preview.rows {
                                td.any-text {
                                    @match row.values.get(index).filter(|value| !value.is_null()) {
                                        Some(value) => { (layout::clip(&text(value, preview.precision, zone), VALUE_CHARS)) }
                                        None => { span.muted { @if index == 0 { "Receive time" } @else { "NULL" } } }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
        @if preview.columns.len() > COLUMNS_MAX {
            p.muted { "These are the first " (COLUMNS_MAX) " of " (preview.columns.len()) " columns." }
        }
    }
}

fn text(value: &Value, precision: Precision, zone: Zone) -> String {
    match value {
        Value::Timestamp(ticks) => format_timestamp(*ticks, precision, zone).replace('T', " "),
        Value::Float(number) => number.to_string(),
        Value::Double(number) => number.to_string(),
        other => other.to_string(),
    }
}
