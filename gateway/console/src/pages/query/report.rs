//! What each statement of a script did.

use std::time::Duration;

use maud::{Html, html};
use model::Error;

use super::script::{Script, Step};
use super::table::{self, clip, rows_text};
use crate::ui::{self, Tone, format};

const PREVIEW_CHARS: usize = 120;
/// The characters of an excerpt on each side of the error.
const EXCERPT_CHARS: usize = 50;

/// A statement that has succeeded.
pub(super) struct Finished {
    pub output: Output,
    pub elapsed: Duration,
}

pub(super) enum Output {
    /// A kept result.
    Rows {
        id: u64,
        count: usize,
        is_cut: bool,
        note: String,
    },
    Affected(u64, String),
    /// With a note, which is usually empty.
    Done(String),
}

/// What became of the statement after the finished ones.
pub(super) enum Ending {
    Complete,
    Cancelled,
    Failed(Error),
}

/// The page loads the table of the last button with `data-view` into `#result`.
pub(super) fn render(script: &Script, finished: &[Finished], ending: &Ending) -> Html {
    let progress = format!("{} of {} statements finished.", finished.len(), script.count);
    html! {
        @if !finished.is_empty() {
            ol.statements aria-label="Statements" {
                @for (step, finished) in script.steps.iter().zip(finished) { (statement(script, step, finished)) }
            }
        }
        @match (ending, script.steps.get(finished.len())) {
            (Ending::Failed(error), Some(step)) => {
                (failure(script, step, error))
                @if script.count > 1 { p.muted { "The script stopped at this error. " (progress) } }
            }
            (Ending::Cancelled, _) => {
                (ui::notice(Tone::Warning, html! { "Cancelled. " @if script.count > 1 { (progress) } }))
            }
            _ => {}
        }
        div #result {}
    }
}

fn statement(script: &Script, step: &Step, finished: &Finished) -> Html {
    let (summary, note) = match &finished.output {
        Output::Rows { count, is_cut: false, note, .. } => (rows_text(*count as u64), note.as_str()),
        Output::Rows { count, note, .. } => (format!("First {}", rows_text(*count as u64)), note.as_str()),
        Output::Affected(count, note) => (format!("{} affected", rows_text(*count)), note.as_str()),
        Output::Done(note) => ("Done".to_owned(), note.as_str()),
    };
    let time = match u64::try_from(finished.elapsed.as_millis()).unwrap_or(u64::MAX) {
        1_000..60_000 => format!("{:.2} s", finished.elapsed.as_secs_f64()),
        ms => format::duration(ms),
    };
    let sql = script.sql(step);
    // The first word says enough about a statement that may hold a secret.
    let shown = if script.is_secret {
        sql.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default()
    } else {
        sql
    };
    let shown = clip(shown, PREVIEW_CHARS);
    html! {
        li {
            code { (shown) @if shown.len() < sql.len() { " …" } }
            span.summary { (summary) span.muted { " in " (time) } }
            @if let (Output::Rows { id, .. }, 2..) = (&finished.output, script.count) {
                button type="button" data-view=(table::link(*id)) aria-pressed="false" { "Show" }
            } @else if let Output::Rows { id, .. } = &finished.output {
                button type="button" data-view=(table::link(*id)) hidden {}
            }
            @if !note.is_empty() { (ui::notice(Tone::Warning, note)) }
        }
    }
}

fn failure(script: &Script, step: &Step, error: &Error) -> Html {
    let offset = script.offset_of(step, error.place());
    let place = script.place_of(offset);
    let (before, after) = script.text.split_at_checked(offset).unwrap_or_default();
    let before = before.rsplit(['\n', '\r']).next().unwrap_or_default();
    let start = before.char_indices().nth_back(EXCERPT_CHARS - 1).map_or(0, |(start, _)| start);
    let gap = if start > 0 { "…" } else { "" };
    let before = format!("{} | {gap}{}", place.line, before.get(start..).unwrap_or_default());
    let rest = after.split(['\n', '\r']).next().unwrap_or_default();
    let after = clip(rest, EXCERPT_CHARS);
    // An error without a place, such as an offline node, gets one only to tell the statements apart.
    let has_place = error.place().is_some() || script.count > 1;
    html! {
        (ui::error(&if has_place { error.clone().at(place) } else { error.clone() }))
        @if has_place && !script.is_secret {
            pre.excerpt {
                (before) (after) @if after.len() < rest.len() { "…" } "\n"
                // Invisible text puts the caret in its place, whatever the widths of the characters are.
                span.indent { (before) } b { "^" }
            }
        }
    }
}
