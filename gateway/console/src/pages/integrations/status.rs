//! The rows of SHOW INTEGRATIONS and SHOW SOURCES, as the lists and the pages show them.

use maud::{Html, html};
use model::integration::Direction;

use crate::rows::Row;
use crate::ui::{self, Action, Tone, format};

/// An integration's state and health in one word, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Failed,
    /// Active, but its sink fails or a vgroup of its source is offline.
    Degraded,
    Pending,
    Active,
    Disabled,
}

impl State {
    pub const ALL: [Self; 5] = [Self::Failed, Self::Degraded, Self::Pending, Self::Active, Self::Disabled];

    pub fn of(row: &Row) -> Self {
        match (row.text("state"), row.text("health")) {
            ("Failed", _) => Self::Failed,
            ("Active", "degraded") => Self::Degraded,
            ("Active", _) => Self::Active,
            ("Disabled", _) => Self::Disabled,
            _ => Self::Pending,
        }
    }

    pub const fn label(self) -> &'static str {
        match self {
            Self::Failed => "Failed",
            Self::Degraded => "Degraded",
            Self::Pending => "Pending",
            Self::Active => "Active",
            Self::Disabled => "Disabled",
        }
    }

    pub const fn tone(self) -> Tone {
        match self {
            Self::Failed => Tone::Bad,
            Self::Degraded | Self::Pending => Tone::Warning,
            Self::Active => Tone::Good,
            Self::Disabled => Tone::Neutral,
        }
    }

    pub fn badge(self) -> Html {
        ui::badge(self.tone(), self.label())
    }
}

/// A counter of the executor. There is none while no executor runs the integration.
pub(super) fn counter(row: &Row, column: &str) -> Html {
    html! {
        @match row.count(column) {
            Some(count) => (format::count(count)),
            None => span.muted title="No executor runs it" { "–" },
        }
    }
}

pub(super) fn lag(row: &Row) -> Html {
    html! {
        @match row.count("lag_versions") {
            Some(versions) => (format::count(versions)),
            None => span.muted title=(UNKNOWN_LAG) { "unknown" },
        }
    }
}

/// The records that a source has still to read.
pub(super) fn lag_records(row: &Row) -> Html {
    html! {
        @match row.count("lag_records") {
            Some(records) => (format::count(records)),
            None => span.muted title=(UNKNOWN_RECORDS) { "–" },
        }
    }
}

pub(super) const UNKNOWN_RECORDS: &str = "Known only while a Kafka source runs";
pub(super) const UNKNOWN_LAG: &str = "A vgroup is offline, or the backlog was dropped";

/// The age of the oldest WAL record that an integration has still to read, if there is one.
pub(super) fn lag_age(row: &Row) -> Option<String> {
    row.count("lag_versions")
        .filter(|versions| *versions > 0)
        .and(row.count("oldest_ms"))
        .map(format::duration)
}

/// The button that enables or disables the integration.
pub(super) fn switch(direction: Direction, row: &Row) -> Html {
    let name = row.text("name");
    let fields = [("name", name)];
    if State::of(row) == State::Disabled {
        return html! { (Action { label: "Enable", path: super::ENABLE, fields: &fields, confirm: None }) };
    }
    let question = match direction {
        Direction::Sink => format!(
            "Disable the integration {name}? It stops delivering and keeps its offsets. Messages that outlast the \
             database's WAL_UNREAD_PERIOD and WAL_RETENTION_PERIOD are never delivered."
        ),
        Direction::Source => format!(
            "Disable the source {name}? It stops reading. Messages that the broker drops in the meantime are never stored."
        ),
    };
    html! { (Action { label: "Disable", path: super::DISABLE, fields: &fields, confirm: Some(&question) }) }
}

/// The first `chars` characters of `text`, with an ellipsis if there are more.
pub(super) fn shorten(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars).and_then(|(end, _)| text.get(..end)) {
        Some(start) => format!("{start}…"),
        None => text.to_owned(),
    }
}
