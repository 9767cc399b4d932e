//! The Events tab: lifecycle events, statistics and errors, newest first.

use maud::{Html, html};
use model::{Result, Zone};
use serde_json::Value;
use services::EventFilter;

use super::stored::Stored;
use crate::ui::{self, Pager, Tone, format};
use crate::web::Operator;

const KINDS: [(&str, &str); 4] =
    [("", "All"), ("LC_EVENT", "Lifecycle"), ("STATS", "Statistics"), ("ERROR", "Errors")];

/// An error stays inside the tab, because the events' vgroup can be offline while the integration runs.
pub(super) async fn tab(operator: &Operator, stored: &Stored) -> Html {
    let chosen = operator.params.get("kind").unwrap_or_default();
    let list = Box::pin(list(operator, stored)).await.unwrap_or_else(|error| ui::error(&error));
    html! {
        section #events .card data-live {
            nav.tabs aria-label="Event types" {
                @for (kind, label) in KINDS {
                    a href=(stored.href(&[("tab", "events"), ("kind", kind)]))
                        aria-current=[(kind == chosen).then_some("true")] { (label) }
                }
            }
            (list)
        }
    }
}

async fn list(operator: &Operator, stored: &Stored) -> Result<Html> {
    let kind = operator.params.get("kind");
    let read = |offset: usize, limit: usize| {
        let (kind, offset, limit) = (kind.map(str::to_owned), offset as u64, limit as u64);
        let filter = EventFilter { kind, offset, limit, ..EventFilter::default() };
        operator.services.integrations.integration_events(&operator.session, stored.id, filter)
    };
    let total = usize::try_from(read(0, 0).await?.total).unwrap_or(usize::MAX);
    if total == 0 {
        let reason = match kind {
            Some("STATS") => "Statistics are recorded every hour, and at each stop.",
            Some("ERROR") => "A message that fails appears here with its cause.",
            _ => "Each change, start and stop appears here for 30 days.",
        };
        return Ok(ui::empty("No events", reason));
    }
    let pager = Pager::new(&operator.params, "page", total);
    let events = read(pager.range().start, pager.range().len()).await?.events;
    let rows = html! { @for event in &events { (entry(event, operator.zone)) } };
    Ok(html! { (ui::table("Events", &["Time", "Event", "Details", "Server"], rows)) (pager.links()) })
}

fn entry(event: &Value, zone: Zone) -> Html {
    let text = |pointer| event.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let count = |pointer| format::count(event.pointer(pointer).and_then(Value::as_u64).unwrap_or_default());
    let time_ms = event.get("createdTime").and_then(Value::as_i64).unwrap_or_default();
    let error = text("/body/error");
    let (tone, label) = match (text("/type"), text("/body/event")) {
        ("STATS", _) => (Tone::Neutral, "STATISTICS"),
        ("ERROR", _) => (Tone::Bad, "ERROR"),
        (_, name) if !error.is_empty() => (Tone::Bad, name),
        (_, name @ "BACKLOG_DROPPED") => (Tone::Warning, name),
        (_, name @ "STARTED") => (Tone::Good, name),
        (_, name) => (Tone::Neutral, name),
    };
    html! {
        tr data-key={ (time_ms) (label) } {
            td.nowrap { (format::time(time_ms, zone)) }
            td { (ui::badge(tone, label)) }
            td.integration-text {
                @if text("/type") == "STATS" {
                    (count("/body/messagesProcessed")) " processed, " (count("/body/errorsOccurred")) " failed"
                } @else { (error) }
            }
            td.muted.nowrap { (text("/body/server")) }
        }
    }
}
