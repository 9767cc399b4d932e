//! The page of one series: its last reading, charts, alarms and rejected values.

use axum::response::Response;
use maud::{Html, html};
use model::Result;
use model::rules::Alarm;
use services::{AlarmFilter, ListedAlarm};

use super::alarms::ACTIVE;
use super::charts::{self, Period};
use super::readings::{self, Reading};
use super::tables::{Series, Table, pairs};
use crate::pages::alerts::alarm_table;
use crate::pages::devices::layout::{self, Tab, clip};
use crate::pages::devices::registered::{self, Registry};
use crate::pages::devices::statements;
use crate::pages::rejected;
use crate::pages::rules::in_time;
use crate::ui::{self, Section, format};
use crate::web::Operator;

/// The first period covers this many readings.
const FIRST_READINGS: usize = 20;
/// Of the active alarms, and of the cleared ones.
const ALARMS_MAX: usize = 20;
const VALUES_MAX: usize = 24;

pub(super) async fn page(operator: Operator) -> Response {
    let found = async {
        let (database, name) = (operator.params.required("database")?, operator.params.required("table")?);
        Table::of_series(&operator, database, name).await
    };
    match found.await {
        Ok((table, series)) => {
            let content = Box::pin(content(&operator, &table, &series)).await;
            operator.page(Section::Devices, &series.label, content)
        }
        Err(error) => operator.page(Section::Devices, "Device", Err(error)),
    }
}

async fn content(operator: &Operator, table: &Table, series: &Series) -> Result<Html> {
    let (database, name) = (table.database(), series.name.as_str());
    let chosen = operator.params.parse("period", "1h, 1d, 7d, 30d or 365d", |text| {
        Period::ALL.into_iter().find(|period| period.name == text)
    })?;
    let newest = readings::newest(operator, table, name, FIRST_READINGS).await?;
    let [last_ms, earlier_ms] = [newest.first(), newest.last()].map(|it| it.and_then(|it| it.time_ms));
    let span_ms = last_ms.zip(earlier_ms).map_or(0, |(last, earlier)| last.saturating_sub(earlier));
    let period = chosen.unwrap_or_else(|| Period::covering(span_ms));
    let charts = match last_ms {
        Some(last_ms) => charts::draw(operator, table, name, period, last_ms).await,
        None => Ok(ui::empty("No readings", "This table has no rows.")),
    };
    let registry = Registry::of(operator).ok();
    let device = registry.as_ref().and_then(|it| Some((it, it.device_of(database, name, &series.tags)?)));
    let alarms = alarms(operator, database, name).await;
    let stable = table.is_super.then_some(table.name.as_str());
    let rejected = match table.scope.is_restricted() {
        true => None,
        false => Some(rejected::of_table(operator, database, name, stable, &series.tags).await),
    };
    let select =
        format!("SELECT * FROM {} ORDER BY _rowts DESC LIMIT 100", statements::name(&[database, name]));
    let live = if period.is_live() { "" } else { "after-actions" };
    let or_error = |part: Result<Html>| part.unwrap_or_else(|error| ui::error(&error));
    Ok(html! {
        (Tab::Devices.breadcrumb())
        div.heading {
            h1 { (series.label) }
            div.actions #series-actions data-live=(live) {
                a.button href=(layout::query_href(&select)) { "Open in Query" }
                @if let Some((_, device)) = &device { (registered::actions(device)) }
            }
        }
        div #series data-live=(live) {
            p.series-facts {
                @if let Some((registry, device)) = &device { (registry.state(device)) " " }
                span.pair { span.muted { "Table " } (table.path()) } " " (pairs(&series.tags))
            }
            (last_reading(operator, newest.first()))
            section.card {
                div.heading { h2 { "Readings" } (periods(database, name, period)) }
                (or_error(charts))
            }
            section.card { h2 { "Alarms" } (or_error(alarms)) }
            @if let Some(rejected) = rejected { section.card { h2 { "Rejected values" } (or_error(rejected)) } }
        }
    })
}

fn last_reading(operator: &Operator, reading: Option<&Reading>) -> Html {
    let Some(Reading { time_ms, values }) = reading else { return html! {} };
    let time = time_ms.map(|ms| format::time(ms, operator.zone)).unwrap_or_default();
    html! {
        div.stats.series-values {
            (ui::stat("Last reading", layout::ago(operator, *time_ms), time))
            @for (name, value) in values.iter().take(VALUES_MAX) { (ui::stat(name, clip(value, 40), "")) }
        }
    }
}

fn periods(database: &str, table: &str, current: Period) -> Html {
    html! {
        nav.actions.series-periods aria-label="Period" {
            @for period in Period::ALL {
                a href={ (super::href(database, table)) "&period=" (period.name) }
                    aria-current=[(period == current).then_some("true")] { (period.label) }
            }
        }
    }
}

/// The newest active alarms, and then the newest cleared ones.
async fn alarms(operator: &Operator, database: &str, table: &str) -> Result<Html> {
    let cleared = Vec::from_iter(Alarm::STATUSES.into_iter().filter(|status| !ACTIVE.contains(status)));
    let (tables, mut all, mut is_cut) = ([(database, table)], Vec::new(), false);
    for statuses in [ACTIVE, &cleared] {
        let filter = AlarmFilter { statuses, severity: None, kind: None, search: "", tables: &tables };
        let listed = operator.services.rules.list_alarms(&operator.session, filter, 0..ALARMS_MAX + 1);
        let mut listed = in_time(listed).await?;
        is_cut |= listed.len() > ALARMS_MAX;
        listed.truncate(ALARMS_MAX);
        // An alarm that was cleared between the two reads is in both lists.
        all.retain(|known: &ListedAlarm| listed.iter().all(|it| it.alarm.id != known.alarm.id));
        all.extend(listed);
    }
    Ok(html! {
        @if all.is_empty() { p.muted { "This device has no alarms." } } @else { (alarm_table(&all, operator.zone)) }
        @if is_cut { p.muted.table-note { "Only the newest " (ALARMS_MAX) " active and cleared alarms are shown." } }
    })
}
