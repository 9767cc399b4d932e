//! The page of an integration or a source: its state and counters, above one of three tabs.

use std::sync::Arc;

use axum::Extension;
use axum::http::HeaderMap;
use axum::response::Response;
use maud::{Html, html};
use model::Result;
use model::integration::Direction;
use model::mqtt::MESSAGES_TOPIC;
use serde_json::Value;

use super::form::Source;
use super::status::{self, State};
use super::stored::Stored;
use super::{CHECK, DELETE, Pages, RESTART, SKIP, breadcrumb, configuration, dead_letters, events};
use crate::History;
use crate::rows::Row;
use crate::ui::chart::{Chart, SERIES_MAX, Series};
use crate::ui::{self, Action, Section, Tone, format};
use crate::web::{CSRF_HEADER, Operator};

const TABS: [(&str, &str); 3] =
    [("overview", "Overview"), ("events", "Events"), ("dead-letters", "Dead letters")];

pub(super) async fn page(
    operator: Operator,
    Extension(direction): Extension<Direction>,
    Extension(history): Extension<Arc<History>>,
    headers: HeaderMap,
) -> Response {
    let content = Box::pin(content(&operator, direction, &history, headers.contains_key(CSRF_HEADER))).await;
    let pages = Pages::of(direction);
    operator.page(pages.section, operator.params.get("name").unwrap_or(pages.title), content)
}

async fn content(
    operator: &Operator,
    direction: Direction,
    history: &History,
    is_refresh: bool,
) -> Result<Html> {
    let stored = Stored::read(operator, direction, operator.params.required("name")?).await?;
    let (all, id) = (operator.show(Pages::of(direction).list_sql).await?.rows, stored.id.to_string());
    let row = all.iter().find(|row| row.text("id") == id);
    let row = row.ok_or_else(|| direction.missing(&stored.name))?;
    let (tab, body) = match operator.params.get("tab") {
        Some(tab @ "events") => (tab, events::tab(operator, &stored).await),
        Some(tab @ "dead-letters") => (tab, dead_letters::tab(operator, &stored, is_refresh).await),
        _ if direction == Direction::Source => ("overview", source_overview(operator, &stored, row)),
        _ => ("overview", overview(operator, history, &stored, row)),
    };
    Ok(html! {
        (breadcrumb(direction))
        div #integration data-live {
            div.heading { h1 { (stored.name) } (State::of(row).badge()) (buttons(operator, direction, row)) }
            (notices(direction, row))
            (counters(direction, row))
        }
        nav.tabs aria-label="Details" {
            @for (key, label) in TABS {
                a href=(stored.href(&[("tab", key)]))
                    aria-current=[(key == tab).then_some("page")] { (label) }
            }
        }
        (body)
    })
}

fn buttons(operator: &Operator, direction: Direction, row: &Row) -> Html {
    let name = row.text("name");
    let fields = [("name", name)];
    let action = |label, path| Action { label, path, fields: &fields, confirm: None };
    let loss = match direction {
        Direction::Sink => {
            "Its configuration and offsets are deleted, and waiting messages are not delivered."
        }
        Direction::Source => "It stops reading, and its dead letters are deleted. Its tables stay.",
    };
    let question = format!("Delete the {} {name}? {loss} This cannot be undone.", direction.noun());
    html! {
        div.actions {
            @if operator.engine.require_create_integration(&operator.session).is_ok() {
                a.button href=(ui::href(Pages::of(direction).edit, &fields)) { "Edit" }
                (action("Check connection", CHECK))
            }
            @if State::of(row) != State::Disabled { (action("Restart", RESTART)) }
            (status::switch(direction, row))
            (Action { label: "Delete", path: DELETE, fields: &fields, confirm: Some(&question) })
        }
    }
}

fn notices(direction: Direction, row: &Row) -> Html {
    let (state, reason) = (State::of(row), row.text("reason"));
    let expiry = if direction == Direction::Sink { row.text("backlog_expires") } else { "" };
    html! {
        div {
            @if !reason.is_empty() {
                (ui::notice(state.tone().min(Tone::Warning), html! {
                    (reason)
                    @if state == State::Failed {
                        div.muted { "The executor tries again within 5 minutes. Restart tries at once." }
                    }
                }))
            }
            @if state == State::Disabled {
                (ui::notice(Tone::Neutral, html! {
                    "Disabled since " (format::short_time(row.text("disabled_since"))) "."
                    @if !expiry.is_empty() { " Its backlog is kept until " (format::short_time(expiry)) "." }
                }))
            }
        }
    }
}

fn counters(direction: Direction, row: &Row) -> Html {
    let since = if row.count("processed").is_some() { "since it last started" } else { "not running" };
    let (lag, backlog) = match direction {
        Direction::Source => {
            let unit = if row.count("lag_records").is_some() { "records" } else { status::UNKNOWN_RECORDS };
            (status::lag_records(row), unit.to_owned())
        }
        Direction::Sink => match (row.count("lag_versions"), status::lag_age(row)) {
            (None, _) => (status::lag(row), status::UNKNOWN_LAG.to_owned()),
            (_, Some(age)) => (status::lag(row), format!("writes, the oldest {age} old")),
            (_, None) => (status::lag(row), "writes".to_owned()),
        },
    };
    html! {
        div.stats {
            (ui::stat("Processed", status::counter(row, "processed"), since))
            (ui::stat("Dead letters", status::counter(row, "errors"), since))
            (ui::stat("Retries", status::counter(row, "retries"), since))
            (ui::stat("Lag", lag, backlog))
        }
    }
}

fn overview(operator: &Operator, history: &History, stored: &Stored, row: &Row) -> Html {
    let (source, group) = (Source::of(&stored.entity), stored.id.group());
    let topics = match (source.is_mqtt, source.is_alerts) {
        (true, _) => vec![MESSAGES_TOPIC],
        (_, true) => vec![model::alert::EVENTS_TOPIC],
        _ => source.names.clone(),
    };
    let series = |topic: &&str| Series { name: (*topic).to_owned(), points: history.lag(topic, &group) };
    let series: Vec<_> = topics.iter().take(SERIES_MAX).map(series).collect();
    // The consumer group exists once the integration has run.
    let has_group = matches!(State::of(row), State::Active | State::Degraded)
        || series.iter().any(|series| !series.points.is_empty());
    html! {
        div #overview data-live {
            div.columns {
                section.card { h2 { "Details" } (details(operator, stored, row, &inputs(stored, has_group))) }
                section.card {
                    h2 { "Lag in writes" }
                    @if has_group { (Chart::new("Lag in writes", &series, operator.zone)) } @else {
                        (ui::empty("No samples", "The chart starts once the integration is active."))
                    }
                    @if topics.len() > SERIES_MAX { p.muted { "The chart shows the first " (SERIES_MAX) " topics." } }
                }
            }
            section.card { h2 { "Configuration" } (configuration::render(stored)) }
        }
        (skip_form(&stored.name))
    }
}

fn source_overview(operator: &Operator, stored: &Stored, row: &Row) -> Html {
    let flow = html! {
        dt { "Reads" } dd { code { (row.text("reads")) } }
        dt { "Writes to" } dd { code { (row.text("target")) } }
        dt { "Bad values" } dd { a href=(Section::Rejected.path()) { "Rejected values" } }
    };
    html! {
        div #overview data-live {
            section.card { h2 { "Details" } (details(operator, stored, row, &flow)) }
            section.card { h2 { "Configuration" } (configuration::render(stored)) }
        }
    }
}

fn inputs(stored: &Stored, has_group: bool) -> Html {
    let (source, group) = (Source::of(&stored.entity), stored.id.group());
    html! {
        dt { @if source.is_mqtt { "MQTT filters" } @else if source.is_alerts { "Source" } @else { "Topics" } }
        dd {
            @if source.is_alerts { a href=(Section::Alerts.path()) { "Alerts" } }
            @for &name in &source.names {
                div {
                    @if source.is_mqtt { code { (name) } } @else {
                        a href=(ui::href("/console/topic", &[("name", name)])) { (name) }
                        @if has_group {
                            " · "
                            a href=(ui::href("/console/group", &[("topic", name), ("name", &group)])) { "offsets" }
                        }
                    }
                }
            }
        }
    }
}

/// `flow` are the entries that say what it reads and writes.
fn details(operator: &Operator, stored: &Stored, row: &Row, flow: &Html) -> Html {
    let executors = row.text("executors");
    let created_ms = stored.entity.get("createdTime").and_then(Value::as_i64);
    html! {
        dl.integration-details {
            dt { "Type" } dd { (stored.form().label) }
            (flow)
            dt { "Executor" } dd { @if executors.is_empty() { "none" } @else { (executors.replace(',', ", ")) } }
            dt { "Owner" } dd { (row.text("owner")) }
            dt { "Created" } dd { @if let Some(ms) = created_ms { (format::time(ms, operator.zone)) } }
            dt { "Id" } dd { code { (row.text("id")) } }
        }
    }
}

fn skip_form(name: &str) -> Html {
    let question = format!(
        "Skip waiting messages of the integration {name}? They are never delivered and do not become dead letters."
    );
    html! {
        details.card {
            summary { "Skip messages" }
            form.stack.integration-skip method="post" action=(SKIP) data-confirm=(question) {
                p.muted { "With unlimited retries, a message that the sink always refuses blocks its vgroup." }
                input type="hidden" name="name" value=(name);
                div.actions {
                    label { "Vgroup" input name="vgroup" inputmode="numeric" placeholder="All"; }
                    label { "Continue at version" input name="version" inputmode="numeric" placeholder="Latest"; }
                    button.danger { "Skip" }
                }
                div data-output {}
            }
        }
    }
}
