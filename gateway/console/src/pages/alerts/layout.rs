//! The tabs and small parts that these pages share.

use axum::response::Response;
use maud::{Html, html};
use model::rules::Severity;
use services::ListedAlarm;

use crate::ui::{Section, Tone};
use crate::web::{Navigation, Operator};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Alerts,
    Alarms,
}

impl Tab {
    pub const fn path(self) -> &'static str {
        match self {
            Self::Alerts => Section::Alerts.path(),
            Self::Alarms => Section::Alarms.path(),
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Alerts => "Alerts",
            Self::Alarms => "Alarms",
        }
    }

    /// The page of this tab.
    pub fn page(self, operator: &Operator, content: &Html) -> Response {
        let content = html! {
            @if self == Self::Alarms && !Navigation::of(operator).has_database { h1 { "Alarms" } } @else {
                h1 { "Alerts and alarms" }
                nav.tabs aria-label="Alerts and alarms" {
                    @for tab in [Self::Alerts, Self::Alarms] {
                        a href=(tab.path()) aria-current=[(tab == self).then_some("page")] { (tab.label()) }
                    }
                }
            }
            (content)
        };
        operator.page(Section::Alerts, self.label(), Ok(content))
    }
}

pub(in crate::pages) const fn severity_label(severity: Severity) -> (Tone, &'static str) {
    match severity {
        Severity::Critical => (Tone::Bad, "Critical"),
        Severity::Major => (Tone::Bad, "Major"),
        Severity::Minor => (Tone::Warning, "Minor"),
        Severity::Warning => (Tone::Warning, "Warning"),
        Severity::Indeterminate => (Tone::Neutral, "Indeterminate"),
    }
}

/// `plant.boiler1`, or `plant: host=a` if tags stand for the table's name.
pub(in crate::pages) fn series_label(listed: &ListedAlarm) -> Html {
    let originator = &listed.alarm.originator;
    let separator = if listed.series == originator.name { "." } else { ": " };
    html! {
        @if !originator.database.is_empty() { span.muted { (originator.database) (separator) } wbr; }
        (listed.series)
    }
}

/// `08:30`
pub(super) fn time_of_day(minute: u16) -> String {
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

/// An `option` for each severity.
pub(super) fn severity_options(selected: Option<Severity>) -> Html {
    html! {
        @for choice in Severity::ALL {
            option value=(choice.name()) selected[selected == Some(choice)] { (severity_label(choice).1) }
        }
    }
}
