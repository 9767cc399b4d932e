//! Lists and drops alerts.

use axum::response::Response;
use maud::{Html, html};
use model::alert::{HoldKind, duration_text};
use model::cold::ColdSort as _;
use model::{Result, Zone};
use query::ast::{RuleStatement, Statement};
use services::ListedAlert;

use super::form::{EDIT, NEW};
use super::hold;
use super::layout::{Tab, severity_label, time_of_day};
use crate::pages::rules::{change, in_time};
use crate::ui::{self, Action, Pager, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const DROP: &str = "/console/alert/drop";
/// A shorter lag is the normal delay of evaluation.
const SHOWN_LAG_MS: u64 = 10_000;

pub(super) async fn page(operator: Operator) -> Response {
    let list = list(&operator).await;
    let content = html! {
        section.card {
            div.heading {
                h2 { "Alerts" }
                form.actions.alerts-search method="get" role="search" {
                    input type="search" name="filter" value=[operator.params.get("filter")]
                        aria-label="Filter by name or table" placeholder="Name or table";
                    button { "Filter" }
                    a.button.primary href=(NEW) { "New alert" }
                }
            }
            div #alerts data-live { (list.unwrap_or_else(|error| ui::error(&error))) }
        }
    };
    Tab::Alerts.page(&operator, &content)
}

async fn list(operator: &Operator) -> Result<Html> {
    let mut alerts = in_time(operator.services.rules.list_alerts(&operator.session)).await?;
    if alerts.is_empty() {
        let next_step = html! {
            "An alert raises an alarm for each device whose rows meet a condition or stop arriving, or that a query returns. "
            a href=(NEW) { "Create the first one" } "."
        };
        return Ok(ui::empty("No alerts", next_step));
    }
    let part = operator.params.get("filter").unwrap_or_default().trim().to_lowercase();
    alerts.retain(|alert| {
        format!("{}\n{}.{}", alert.name, alert.database, alert.table).to_lowercase().contains(&part)
    });
    if alerts.is_empty() {
        return Ok(ui::empty("No alert matches", "Change or empty the filter."));
    }
    alerts.cold_sort_by_key(|alert| (state(alert).0 != Tone::Bad, alert.name.to_lowercase()));
    let is_super = operator.engine.metadata().privileges(&operator.session.user).is_super();
    let pager = Pager::new(&operator.params, "page", alerts.len());
    let (user, zone) = (&operator.session.user, operator.zone);
    let rows = html! { @for alert in pager.select(&alerts) { (row(alert, user, is_super, zone)) } };
    let headings = ["Name", "State", "Table", "When", "Severity", "Notifies", "#Actions"];
    Ok(html! { (ui::table("Alerts", &headings, rows)) (pager.links()) })
}

fn state(alert: &ListedAlert) -> (Tone, &'static str) {
    match (alert.state, alert.active_alarms, alert.pending) {
        ("Failed", ..) => (Tone::Bad, "Failed"),
        ("Paused", ..) => (Tone::Warning, "Paused"),
        ("Silenced", ..) => (Tone::Warning, "Silenced"),
        ("Active", Some(1..), _) => (Tone::Bad, "Firing"),
        ("Active", _, Some(1..)) => (Tone::Warning, "Waiting"),
        ("Active", Some(0), _) => (Tone::Good, "OK"),
        ("Active", None, _) => (Tone::Neutral, "Unknown"),
        _ => (Tone::Neutral, "Pending"),
    }
}

fn row(alert: &ListedAlert, user: &str, is_super: bool, zone: Zone) -> Html {
    let (name, (tone, state)) = (alert.name.as_str(), state(alert));
    let question = format!("Drop the alert {name}? Its active alarms are cleared.");
    let drop = Action { label: "Drop", path: DROP, fields: &[("name", name)], confirm: Some(&question) };
    let resume = Action { label: "Resume", path: hold::RESUME, fields: &[("name", name)], confirm: None };
    let alarms = |status| ui::href(Tab::Alarms.path(), &[("type", name), ("status", status)]);
    html! {
        tr data-key=(name) {
            td {
                a href=(alarms("all")) title="Show its alarms" { (name) }
                @if alert.owner != user { div.muted { "by " (alert.owner) } }
            }
            td {
                (ui::badge(tone, state))
                @if let Some(count @ 1..) = alert.active_alarms {
                    " " a.nowrap href=(alarms("active")) { (counted(count, "alarm")) }
                }
                @if let Some(count @ 1..) = alert.pending {
                    div.muted { (counted(count, if alert.query.is_some() { "key" } else { "table" })) " within the duration" }
                }
                @if let Some(hold) = alert.hold {
                    div.muted {
                        @if hold.kind == HoldKind::Silenced && alert.state != "Silenced" { "silenced " }
                        "until " (hold.until_ms.map_or_else(|| "it is resumed".to_owned(), |ms| format::time(ms, zone)))
                    }
                }
                // In these states, the reason has the counts.
                @if !matches!(alert.state, "Active" | "Silenced") {
                    @if let Some(count @ 1..) = alert.ignored_rows { div.muted { (counted(count, "ignored row")) } }
                    @if let Some(count @ 1..) = alert.future_rows { div.muted { (counted(count, "future row")) } }
                }
                @if let Some(lag_ms @ SHOWN_LAG_MS..) = alert.lag_ms { div.muted { (format::duration(lag_ms)) " behind" } }
                @if let Some(unread) = alert.unread.filter(|unread| unread.held_bytes > 0) {
                    (ui::held_line(unread.held_bytes))
                    @if let Some(time_ns) = unread.expires_ns {
                        div.muted { "until " (format::time(time_ns / 1_000_000, zone)) }
                    }
                }
                @if let Some(reason) = &alert.reason { div.muted.alerts-text { (reason) } }
            }
            td { span.muted { (alert.database) "." } wbr; (alert.table) }
            td.alerts-text { (when(alert)) }
            td { (severity_label(alert.severity).1) }
            td {
                @if let Some(notify) = &alert.notify {
                    a href=(ui::href("/console/integration", &[("name", notify.as_str())])) { (notify) }
                } @else {
                    span.muted { "–" }
                }
            }
            td.number {
                @if is_super || alert.owner == user {
                    div.actions.alerts-actions {
                        a.button href=(ui::href(EDIT, &[("name", name)])) { "Edit" }
                        a.button href=(ui::href(hold::PATH, &[("name", name)])) { "Silence or pause" }
                        @if alert.hold.is_some() { span data-key="resume" { (resume) } }
                        span data-key="drop" { (drop) }
                    }
                }
            }
        }
    }
}

/// What raises its alarms.
fn when(alert: &ListedAlert) -> Html {
    html! {
        @match (&alert.query, &alert.condition) {
            (Some(query), _) => {
                code.alerts-query { (query.sql) }
                @if let Some(condition) = &alert.condition { span.muted { "when " } code { (condition) } " " }
                span.muted.nowrap { "every " (duration_text(query.every_ms)) }
            }
            (None, Some(condition)) => { code { (condition) } }
            (None, None) => { "No data" @if let Some(column) = &alert.column { " in " code { (column) } } }
        }
        @if alert.duration_ms > 0 { " " span.muted.nowrap { "for " (duration_text(alert.duration_ms)) } }
        @if let Some(query) = alert.query.as_ref().filter(|query| !query.key.is_empty()) {
            div.muted { "one alarm for each " (query.key.join(", ")) }
        }
        @if let Some(clear) = &alert.clear_condition { div { span.muted { "clears when " } code { (clear) } } }
        @if let Some(filter) = &alert.tag_filter { div { span.muted { "where " } code { (filter) } } }
        @if let Some(hours) = &alert.hours {
            div.muted { (time_of_day(hours.start_minute)) " to " (time_of_day(hours.end_minute)) ", " (hours.zone) }
        }
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", format::count(count), if count == 1 { "" } else { "s" })
}

pub(super) async fn drop(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?;
    let statement = Statement::Rules(RuleStatement::DropAlert { if_exists: false, name: name.to_owned() });
    Ok(navigate(None, &change(&operator, statement, &format!("Dropped the alert {name}.")).await?))
}
