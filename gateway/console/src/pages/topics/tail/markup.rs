//! The tail's panel, and the updates that `assets/topic-tail.js` applies to it.

use engine::TopicStatus;
use maud::{Markup, html};
use model::{Error, Precision, VgroupId, Zone, format_timestamp};

use super::cursor::Cursor;
use super::entry::{Columns, Content, Entries, Entry};
use crate::pages::topics::lag::counted;
use crate::pages::topics::links;
use crate::ui::{Tone, badge, empty, href, notice};

const STARTS: [(u32, &str); 5] =
    [(0, "Now"), (60, "1 minute ago"), (900, "15 minutes ago"), (3_600, "1 hour ago"), (86_400, "1 day ago")];
const DEFAULT_START_S: u32 = 900;
const NAMED_FAILURES_MAX: usize = 5;
/// Received, vgroup and version.
const POSITION_COLUMNS: usize = 3;

pub(in crate::pages::topics) fn panel(topic: &TopicStatus) -> Markup {
    if !topic.may_subscribe {
        let next_step = html! { "Ask its owner, " (topic.info.creator) ", to grant it." };
        let refusal = empty("The tail needs SUBSCRIBE on this topic", next_step);
        return html! { section.card { h2 { "Live tail" } (refusal) } };
    }
    html! {
        section.card #tail data-source=(href(links::TAIL, &[("name", &topic.info.name)])) {
            div.heading {
                h2 { "Live tail" }
                span.muted #tail-state {}
                div.actions {
                    label.tail-start {
                        "Start"
                        select #tail-start {
                            @for (back_s, label) in STARTS {
                                option value=(back_s) selected[back_s == DEFAULT_START_S] { (label) }
                            }
                        }
                    }
                    button #tail-pause type="button" { "Pause tail" }
                    button #tail-clear type="button" { "Clear" }
                }
            }
            div #tail-problems {}
            div.scroll.tail-rows role="region" aria-label="Tail rows" tabindex="0" hidden {
                table { thead {} tbody {} }
            }
            (empty("Waiting for writes", "Write to the topic's source, or start earlier. No group's offsets move."))
        }
    }
}

/// The result of one poll.
pub(super) struct Update {
    pub cursor: Cursor,
    /// Whether all rows have the same columns, as in a query topic until it is reloaded.
    pub has_fixed_columns: bool,
    pub entries: Entries,
    pub jumped_versions: u64,
    pub has_gap: bool,
    pub failures: Vec<(VgroupId, Error)>,
}

impl Update {
    /// The rows are newest first. There are headings only with entries, because only they tell the columns.
    pub fn render(&self, zone: Zone) -> Markup {
        let Entries { kept, omitted } = &self.entries;
        let fixed = match kept.last().map(|entry| &entry.content) {
            Some(Content::Row { columns, .. }) if self.has_fixed_columns => Some(&**columns),
            _ => None,
        };
        let width = fixed.map_or(2, |columns| columns.names.len() + usize::from(columns.omitted > 0));
        let note = |text: String| html! { tr.tail-note { td colspan=(POSITION_COLUMNS + width) { (text) } } };
        html! {
            div data-cursor=(self.cursor.to_string()) data-has-skipped[*omitted > 0 || self.jumped_versions > 0] {
                div #tail-problems { (self.problems()) }
                table {
                    thead { @if !kept.is_empty() { (headings(fixed)) } }
                    tbody {
                        @if self.jumped_versions > 0 {
                            @let count = usize::try_from(self.jumped_versions).unwrap_or(usize::MAX);
                            (note(format!("Skipped {} to keep up.", counted(count, "WAL version"))))
                        }
                        @for entry in kept.iter().rev() { (row(entry, fixed, width, zone)) }
                        @if *omitted > 0 { (note(format!("Skipped {} to keep up.", counted(*omitted, "older row")))) }
                        @if self.has_gap { (note("Some older records are no longer in the WAL.".to_owned())) }
                    }
                }
            }
        }
    }

    fn problems(&self) -> Markup {
        let more = self.failures.len().saturating_sub(NAMED_FAILURES_MAX);
        html! {
            @for (vgroup, error) in self.failures.iter().take(NAMED_FAILURES_MAX) {
                (notice(Tone::Warning, format!("Vgroup {vgroup} is missing from the tail until it answers: {error}")))
            }
            @if more > 0 { (notice(Tone::Warning, format!("Also missing: {}.", counted(more, "other vgroup")))) }
        }
    }
}

fn headings(fixed: Option<&Columns>) -> Markup {
    html! {
        tr {
            th scope="col" { "Received" }
            th.number scope="col" { "Vgroup" }
            th.number scope="col" { "Version" }
            @if let Some(columns) = fixed {
                @for name in &columns.names { th scope="col" { (name) } }
                @if columns.omitted > 0 { th scope="col" { (counted(columns.omitted, "more column")) } }
            } @else {
                th scope="col" { "Table" }
                th scope="col" { "Values" }
            }
        }
    }
}

fn row(entry: &Entry, fixed: Option<&Columns>, width: usize, zone: Zone) -> Markup {
    let received =
        entry.received_ns.map(|time_ns| format_timestamp(time_ns / 1_000_000, Precision::Ms, zone));
    // `2026-03-01T08:00:00.000`, without the zone's offset.
    let received = received.as_deref().map(|time| time.get(..23).unwrap_or(time).replace('T', " "));
    html! {
        tr {
            td.nowrap.muted { (received.as_deref().unwrap_or("–")) }
            td.number.muted { (entry.vgroup.0) }
            td.number.muted { (entry.version.0) }
            @match &entry.content {
                Content::Event(json) => { td { (badge(Tone::Neutral, "Event")) } td.tail-values { (json) } }
                Content::Row { columns, values, .. } if fixed == Some(&**columns) => {
                    @for cell in values { td.tail-value { (value(cell.as_deref())) } }
                }
                Content::Row { table, columns, values } => {
                    @if fixed.is_none() { td { (table) } }
                    td.tail-values colspan=[fixed.map(|_| width)] {
                        @for (name, cell) in columns.names.iter().zip(values) {
                            span { span.muted { (name) "=" } (value(cell.as_deref())) } " "
                        }
                        @if columns.omitted > 0 { span.muted { "and " (counted(columns.omitted, "more column")) } }
                    }
                }
            }
        }
    }
}

fn value(text: Option<&str>) -> Markup {
    html! { @if let Some(text) = text { (text) } @else { i.muted { "NULL" } } }
}
