//! Lists, searches, acknowledges and clears alarms.

use axum::response::Response;
use futures::future::join_all;
use maud::{Html, html};
use model::alert::Details;
use model::rules::{Alarm, Severity};
use model::{Code, Error, Result, Zone};
use query::ast::{RuleStatement, Statement};
use serde_json::Value;
use services::{AlarmCount, AlarmFilter, ListedAlarm};

use super::layout::{Tab, series_label, severity_label, severity_options};
use crate::pages::rules::{change, in_time};
use crate::ui::{self, Action, Pager, Section, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const ACKNOWLEDGE: &str = "/console/alarms/acknowledge";
pub(super) const ACKNOWLEDGE_PAGE: &str = "/console/alarms/acknowledge-page";
pub(super) const CLEAR: &str = "/console/alarms/clear";

/// The alarms that one request can acknowledge, which is a page of the list.
const ACKNOWLEDGED_MAX: usize = 50;
/// A longer condition with its values is shown only in the details.
const READING_BYTES_MAX: usize = 200;
const ACTIVE: &[&str] = &["ACTIVE_UNACK", "ACTIVE_ACK"];
/// The value, label and statuses of each choice of the filter. The first is the default.
const STATUS_CHOICES: [(&str, &str, &[&str]); 5] = [
    ("active", "Active", ACTIVE),
    ("unacknowledged", "Active, not acknowledged", &["ACTIVE_UNACK"]),
    ("acknowledged", "Active, acknowledged", &["ACTIVE_ACK"]),
    ("cleared", "Cleared", &["CLEARED_UNACK", "CLEARED_ACK"]),
    ("all", "All", &Alarm::STATUSES),
];

pub(super) async fn page(operator: Operator) -> Response {
    let counts = in_time(operator.services.rules.count_alarms(&operator.session)).await;
    let list = match &counts {
        Ok(counts) => list(&operator, counts).await,
        Err(error) => Err(error.clone()),
    };
    let content = html! {
        div #alarm-counts .stats data-live {
            @if let Ok(counts) = &counts { @for severity in Severity::ALL { (active_count(counts, severity)) } }
        }
        section.card {
            div.heading { h2 { "Alarms" } (filter_form(&operator)) }
            @if let Some(kind) = operator.params.get("type") {
                p.alarm-type { "Only those of " strong { (kind) } ". " a href=(Tab::Alarms.path()) { "Show all types" } }
            }
            div #alarms data-live { (list.unwrap_or_else(|error| ui::error(&error))) }
        }
    };
    Tab::Alarms.page(&operator, &content)
}

fn total(counts: &[AlarmCount], statuses: &[&str], severity: Option<Severity>) -> u64 {
    let selected = counts.iter().filter(|count| {
        statuses.contains(&count.status.as_str()) && severity.is_none_or(|own| own == count.severity)
    });
    selected.map(|count| count.count).sum()
}

fn active_count(counts: &[AlarmCount], severity: Severity) -> Html {
    let count = |statuses| format::count(total(counts, statuses, Some(severity)));
    let link = ui::href(Tab::Alarms.path(), &[("severity", severity.name())]);
    let detail = format!("active, {} not acknowledged", count(&["ACTIVE_UNACK"]));
    ui::stat(severity_label(severity).1, html! { a href=(link) { (count(ACTIVE)) } }, detail)
}

fn filter_form(operator: &Operator) -> Html {
    let (status, severity) =
        (operator.params.get("status"), operator.params.get("severity").and_then(Severity::named));
    html! {
        form.actions.alerts-search method="get" role="search" {
            @if let Some(kind) = operator.params.get("type") { input type="hidden" name="type" value=(kind); }
            input type="search" name="search" value=[operator.params.get("search")]
                aria-label="Search in originator, tags and type" placeholder="Originator, tag or type";
            select name="status" aria-label="Status" {
                @for (value, text, _) in STATUS_CHOICES {
                    option value=(value) selected[status == Some(value)] { (text) }
                }
            }
            select name="severity" aria-label="Severity" {
                option value="" { "Any severity" }
                (severity_options(severity))
            }
            button { "Search" }
        }
    }
}

async fn list(operator: &Operator, counts: &[AlarmCount]) -> Result<Html> {
    let statuses =
        operator.params.parse("status", "active, unacknowledged, acknowledged, cleared or all", |text| {
            STATUS_CHOICES.into_iter().find(|choice| choice.0 == text).map(|choice| choice.2)
        })?;
    let expected = "CRITICAL, MAJOR, MINOR, WARNING or INDETERMINATE";
    let severity = operator.params.parse("severity", expected, Severity::named)?;
    let (kind, search) = (operator.params.get("type"), operator.params.get("search").unwrap_or_default());
    let filter = AlarmFilter { statuses: statuses.unwrap_or(ACTIVE), severity, kind, search, tables: &[] };
    let selected = match (kind, search) {
        (None, "") => total(counts, filter.statuses, severity),
        _ => in_time(operator.services.rules.count_selected_alarms(&operator.session, filter)).await?,
    };
    let pager = Pager::new(&operator.params, "page", usize::try_from(selected).unwrap_or(usize::MAX));
    let alarms =
        in_time(operator.services.rules.list_alarms(&operator.session, filter, pager.range())).await?;
    if counts.is_empty() {
        let next_step = html! {
            a href=(Tab::Alerts.path()) { "Alerts" } " and " a href=(Section::Rules.path()) { "rule chains" } " raise them. "
            "You see those of the tables that you may read."
        };
        return Ok(ui::empty("No alarms", next_step));
    }
    if alarms.is_empty() {
        return Ok(no_match(filter));
    }
    Ok(html! { (table(&alarms, operator.zone)) (pager.links()) (page_actions(&alarms)) })
}

/// Alarms with their details and actions.
pub(in crate::pages) fn table(alarms: &[ListedAlarm], zone: Zone) -> Html {
    let headings = ["Type", "Severity", "Originator", "Status", "Started", "Updated", "#Actions"];
    ui::table("Alarms", &headings, html! { @for alarm in alarms { (row(alarm, zone)) } })
}

/// Offers the next wider search.
fn no_match(filter: AlarmFilter<'_>) -> Html {
    let is_narrowed = filter.severity.is_some() || filter.statuses != Alarm::STATUSES;
    let mut params = vec![("status", "all")];
    if is_narrowed {
        params.extend(filter.kind.map(|kind| ("type", kind)));
        params.extend((!filter.search.is_empty()).then_some(("search", filter.search)));
    }
    let text = if params.len() > 1 { "Search those of any status and severity" } else { "Show all alarms" };
    ui::empty(
        "No alarm matches the filter",
        html! { a href=(ui::href(Tab::Alarms.path(), &params)) { (text) } },
    )
}

fn page_actions(alarms: &[ListedAlarm]) -> Html {
    let open = alarms.iter().filter(|listed| listed.may_change && listed.alarm.ack_ms.is_none());
    let ids = Vec::from_iter(open.take(ACKNOWLEDGED_MAX).map(|listed| listed.alarm.id.to_string()));
    let fields = Vec::from_iter(ids.iter().map(|id| ("id", id.as_str())));
    let question = format!("Acknowledge {} alarms of this page? This cannot be undone.", ids.len());
    let acknowledge = Action {
        label: "Acknowledge this page",
        path: ACKNOWLEDGE_PAGE,
        fields: &fields,
        confirm: Some(&question),
    };
    html! {
        div.actions.alarm-footer data-key="page-actions" {
            @if ids.len() > 1 { (acknowledge) }
            a href=(ui::href(Section::Query.path(), &[("sql", "SHOW ALARMS")])) { "Download with SQL" }
        }
    }
}

fn row(listed: &ListedAlarm, zone: Zone) -> Html {
    let ListedAlarm { alarm, may_change, series } = listed;
    let ((tone, severity), id, originator) =
        (severity_label(alarm.severity), alarm.id.to_string(), &alarm.originator);
    let question = format!("Clear the alarm {} of {series}? It cannot become active again.", alarm.kind);
    let fields = [("id", id.as_str())];
    let acknowledge = Action { label: "Acknowledge", path: ACKNOWLEDGE, fields: &fields, confirm: None };
    let clear = Action { label: "Clear", path: CLEAR, fields: &fields, confirm: Some(&question) };
    let is_active = alarm.clear_ms.is_none();
    html! {
        tr data-key=(id) {
            td.alerts-text { (details(alarm, zone)) }
            td { (ui::badge(if is_active { tone } else { Tone::Neutral }, severity)) }
            td.alerts-text title=[(*series != originator.name).then_some(&originator.name)] { (series_label(listed)) }
            td.nowrap {
                @if is_active { "Active" } @else { "Cleared" }
                @if alarm.ack_ms.is_some() { span.muted { ", acknowledged" } }
            }
            td.nowrap { (format::time(alarm.start_ms, zone)) }
            td.nowrap { (format::time(alarm.end_ms, zone)) }
            td.number {
                @if *may_change {
                    span data-key="acknowledge" { @if alarm.ack_ms.is_none() { (acknowledge) } } " "
                    span data-key="clear" { @if is_active { (clear) } }
                } @else {
                    span.muted { "Needs WRITE" }
                }
            }
        }
    }
}

/// The type, which expands to all details, and the reading that has raised an alert's alarm.
fn details(alarm: &Alarm, zone: Zone) -> Html {
    let json = serde_json::from_str::<Value>(&alarm.details).ok();
    let reading =
        serde_json::from_str::<Details>(&alarm.details).map(|details| details.text).unwrap_or_default();
    html! {
        details {
            summary { (alarm.kind) }
            dl.alarm-facts {
                dt { "Id" } dd.mono { (alarm.id.to_string()) }
                @if !alarm.originator.stable.is_empty() { dt { "Super table" } dd { (alarm.originator.stable) } }
                @if let Some(ms) = alarm.ack_ms { dt { "Acknowledged" } dd { (format::time(ms, zone)) } }
                @if let Some(ms) = alarm.clear_ms { dt { "Cleared" } dd { (format::time(ms, zone)) } }
            }
            pre { (json.as_ref().map_or_else(|| alarm.details.clone(), |json| format!("{json:#}"))) }
        }
        @if (1..=READING_BYTES_MAX).contains(&reading.len()) { div.muted.alarm-reading { (reading) } }
    }
}

pub(super) async fn acknowledge(operator: Operator, form: Form) -> Reply {
    let statement = Statement::Rules(RuleStatement::AckAlarm(form.required("id")?.parse()?));
    Ok(navigate(None, &change(&operator, statement, "The alarm is acknowledged.").await?))
}

pub(super) async fn acknowledge_page(operator: Operator, form: Form) -> Reply {
    let mut statements = Vec::new();
    for (_, id) in form.pairs().filter(|(name, _)| *name == "id").take(ACKNOWLEDGED_MAX + 1) {
        statements.push(Statement::Rules(RuleStatement::AckAlarm(id.parse()?)));
    }
    let count = statements.len();
    if !(1..=ACKNOWLEDGED_MAX).contains(&count) {
        let text = format!("a request acknowledges 1 to {ACKNOWLEDGED_MAX} alarms");
        return Err(Error::with(Code::InvalidParameters, text).into());
    }
    let outcomes = join_all(statements.into_iter().map(|statement| change(&operator, statement, ""))).await;
    let done = outcomes.iter().flatten().count();
    match outcomes.into_iter().find_map(Result::err) {
        Some(error) => Err(error.about(format!("({done} of {count} alarms are acknowledged)")).into()),
        None => Ok(navigate(None, &format!("Acknowledged {count} alarms."))),
    }
}

pub(super) async fn clear(operator: Operator, form: Form) -> Reply {
    let statement = Statement::Rules(RuleStatement::ClearAlarm(form.required("id")?.parse()?));
    Ok(navigate(None, &change(&operator, statement, "The alarm is cleared.").await?))
}
