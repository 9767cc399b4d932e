//! The tail's panel, and the updates that `assets/topic-tail.js` applies to it.

use engine::TopicStatus;
use maud::{Html, html};
use model::{Error, Precision, VgroupId, Zone, format_timestamp};

use super::cursor::Cursor;
use super::entry::{Content, Entries, Entry, NULL, TABLE_COLUMN};
use crate::pages::topics::lag::counted;
use crate::pages::topics::links;
use crate::ui::{Tone, badge, empty, href, notice};

const STARTS: [(u32, &str); 5] =
    [(0, "Now"), (60, "1 minute ago"), (900, "15 minutes ago"), (3_600, "1 hour ago"), (86_400, "1 day ago")];
const DEFAULT_START_S: u32 = 900;
const NAMED_FAILURES_MAX: usize = 5;

pub(in crate::pages::topics) fn panel(topic: &TopicStatus) -> Html {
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
            input #tail-search type="search" aria-label="Search the tail" placeholder="Search: words or column=value"
                maxlength="200" autocomplete="off" spellcheck="false";
            div #tail-problems {}
            div.scroll.tail-rows role="region" aria-label="Tail rows" tabindex="0" hidden {
                table { thead {} tbody {} }
            }
            div #tail-empty {
                (empty("Waiting for writes", "Write to the topic's source, or start earlier. No group's offsets move."))
            }
            div #tail-no-match hidden { (empty("No row matches", "Change the search, or start earlier.")) }
        }
    }
}

/// The result of one poll.
pub(super) struct Update {
    pub cursor: Cursor,
    pub entries: Entries,
    pub jumped_versions: u64,
    pub has_gap: bool,
    pub failures: Vec<(VgroupId, Error)>,
}

impl Update {
    /// The rows are newest first. The script puts each value into the column that its cell names.
    pub fn render(&self, zone: Zone) -> Html {
        let Entries { kept, omitted } = &self.entries;
        let note = |text: String| html! { tr.tail-note { td data-is-wide { (text) } } };
        html! {
            div data-cursor=(self.cursor.to_string()) data-has-skipped[*omitted > 0 || self.jumped_versions > 0] {
                div #tail-problems { (self.problems()) }
                table {
                    tbody {
                        @if self.jumped_versions > 0 {
                            @let count = usize::try_from(self.jumped_versions).unwrap_or(usize::MAX);
                            (note(format!("Skipped {} to keep up.", counted(count, "write"))))
                        }
                        @for entry in kept.iter().rev() { (row(entry, zone)) }
                        @if *omitted > 0 { (note(format!("Skipped {} to keep up.", counted(*omitted, "older row")))) }
                        @if self.has_gap { (note("Some older writes are no longer retained.".to_owned())) }
                    }
                }
            }
        }
    }

    fn problems(&self) -> Html {
        let more = self.failures.len().saturating_sub(NAMED_FAILURES_MAX);
        html! {
            @for (vgroup, error) in self.failures.iter().take(NAMED_FAILURES_MAX) {
                (notice(Tone::Warning, format!("Vgroup {vgroup} is missing from the tail until it answers: {error}")))
            }
            @if more > 0 { (notice(Tone::Warning, format!("Also missing: {}.", counted(more, "other vgroup")))) }
        }
    }
}

fn row(entry: &Entry, zone: Zone) -> Html {
    let received =
        entry.received_ns.map(|time_ns| format_timestamp(time_ns / 1_000_000, Precision::Ms, zone));
    // `2026-03-01T08:00:00.000`, without the zone's offset.
    let received = received.as_deref().map(|time| time.get(..23).unwrap_or(time).replace('T', " "));
    html! {
        tr {
            td.tail-meta { (received.as_deref().unwrap_or("–")) }
            @match &entry.content {
                Content::Event(json) => { td data-is-wide { (badge(Tone::Neutral, "Event")) " " code { (json) } } }
                Content::Row { table, columns, values } => {
                    @if !table.is_empty() { td data-column=(TABLE_COLUMN) { (table) } }
                    @for (name, value) in columns.names.iter().zip(values) {
                        td.muted[value.is_none()] data-column=(name) { (value.as_deref().unwrap_or(NULL)) }
                    }
                    @if columns.omitted > 0 { td.muted data-column="…" { (counted(columns.omitted, "more column")) } }
                }
            }
            td.tail-meta.number { (entry.vgroup.0) }
            td.tail-meta.number { (entry.version.0) }
        }
    }
}
