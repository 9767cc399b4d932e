//! The alarm panel: the alarms that the viewer may read, the active ones first.

use maud::{Html, html};
use model::alert::Details;
use model::{Result, Zone};
use services::{AlarmFilter, ListedAlarm};

use crate::pages::alerts::{ALARMS_PATH, series_label, severity_label};
use crate::ui::{self, Tone, format};
use crate::web::Operator;

const ACTIVE_MAX: usize = 100;
const CLEARED_MAX: usize = 20;

pub(super) async fn show(operator: &Operator, zone: Zone) -> Result<Html> {
    // One more shows that the list is cut.
    let active = newest(operator, &["ACTIVE_UNACK", "ACTIVE_ACK"], ACTIVE_MAX + 1).await?;
    let cleared = newest(operator, &["CLEARED_UNACK", "CLEARED_ACK"], CLEARED_MAX + 1).await?;
    Ok(render(&active, &cleared, zone))
}

async fn newest(operator: &Operator, statuses: &[&str], count: usize) -> Result<Vec<ListedAlarm>> {
    let filter = AlarmFilter { statuses, severity: None, kind: None, search: "", tables: &[] };
    operator.services.rules.list_alarms(&operator.session, filter, 0..count).await
}

fn render(active: &[ListedAlarm], cleared: &[ListedAlarm], zone: Zone) -> Html {
    if active.is_empty() && cleared.is_empty() {
        return ui::empty("No alarms", "You see those of the tables that you may read.");
    }
    // An alarm that was cleared between the two reads is in both lists.
    let is_active = |listed: &&ListedAlarm| cleared.iter().all(|other| other.alarm.id != listed.alarm.id);
    let shown = active.iter().take(ACTIVE_MAX).filter(is_active).chain(cleared.iter().take(CLEARED_MAX));
    let rows = html! { @for listed in shown { (row(listed, zone)) } };
    html! {
        @if active.is_empty() { p { (ui::badge(Tone::Good, "No active alarms")) } }
        div.panel-alarms { (ui::table("List of alarms", &["Alarm", "Series", "Status", "Started"], rows)) }
        @if active.len() > ACTIVE_MAX {
            p.panel-note.warning { "Only the newest " (ACTIVE_MAX) " active alarms are shown." }
        }
        p.panel-note {
            @if cleared.len() > CLEARED_MAX { "Only the newest " (CLEARED_MAX) " cleared alarms are shown. " }
            a href=(ui::href(ALARMS_PATH, &[("status", "all")])) { "All alarms" }
        }
    }
}

fn row(listed: &ListedAlarm, zone: Zone) -> Html {
    let alarm = &listed.alarm;
    let ((tone, severity), is_active) = (severity_label(alarm.severity), alarm.clear_ms.is_none());
    let reading = serde_json::from_str::<Details>(&alarm.details).ok().map(|details| details.text);
    html! {
        tr.muted[!is_active] data-key=(alarm.id.to_string()) {
            td title=[reading] { (ui::badge(if is_active { tone } else { Tone::Neutral }, severity)) " " (alarm.kind) }
            td { (series_label(listed)) }
            td {
                (if is_active { "Active" } else { "Cleared" })
                @if alarm.ack_ms.is_some() { span.muted { ", acknowledged" } }
            }
            td.nowrap { (format::time(alarm.start_ms, zone)) }
        }
    }
}
