//! Lists the consumer groups that are most behind.

use std::cmp::Reverse;

use maud::{Html, html};
use model::cold::ColdSort as _;

use super::facts::{Facts, counted};
use crate::health::{Group, Verdict};
use crate::history::History;
use crate::ui::chart::sparklines;
use crate::ui::{self, Section, Tone, format};

const GROUPS_SHOWN: usize = 5;

/// The groups by severity, then by lag.
pub(super) fn worst_first(groups: &[Group]) -> Vec<(Verdict, &Group)> {
    let mut judged = Vec::from_iter(groups.iter().map(|group| (Verdict::of(group), group)));
    judged.cold_sort_by_key(|(verdict, group)| {
        (verdict.tone().min(Tone::Neutral), Reverse(group.backlog.versions))
    });
    judged
}

pub(super) fn href(group: &Group) -> String {
    ui::href("/console/group", &[("topic", &group.backlog.topic), ("name", &group.backlog.group)])
}

pub(super) fn card(facts: &Facts, history: &History) -> Html {
    let topics = Section::Topics.path();
    html! {
        section #groups .card aria-label="Consumer groups" {
            div.heading {
                h2 { "Consumer groups, most behind first" }
                @if let Some(groups) = facts.groups.as_ref().filter(|groups| !groups.is_empty()) {
                    div.actions { a href=(topics) { (counted(groups.len() as u64, "group")) } }
                }
            }
            @match facts.groups.as_deref() {
                None => (ui::empty("Unknown", "The groups appear when the catalog (mnode) answers again.")),
                Some([]) => (ui::empty("No consumer groups", html! {
                    a href=(topics) { "Create a topic" }
                    ", then read it with " code { "tidemark subscribe" } " or the SDK."
                })),
                Some(groups) => (ui::table("Groups that are most behind", &HEADINGS, html! {
                    @let shown = Vec::from_iter(worst_first(groups).into_iter().take(GROUPS_SHOWN));
                    @let lags = shown.iter().map(|(_, of)| history.lag(&of.backlog.topic, &of.backlog.group));
                    @for ((verdict, group), trend) in shown.iter().zip(sparklines(lags)) {
                        (row(*verdict, group, &trend))
                    }
                })),
            }
        }
    }
}

const HEADINGS: [&str; 5] = ["Group and topic", "State", "#Lag (writes)", "#Oldest unread", "Trend"];

fn row(verdict: Verdict, group: &Group, trend: &Html) -> Html {
    let backlog = &group.backlog;
    let versions = format::count(backlog.versions);
    let has_all_rows = backlog.has_position && backlog.vgroups_unknown == 0 && !backlog.has_uncounted_rows;
    html! {
        tr data-key=(href(group)) {
            td.name {
                a href=(href(group)) title=(backlog.group) { (backlog.group) }
                div.muted title=(backlog.topic) { (backlog.topic) }
            }
            td { (verdict) }
            td.number {
                @match (backlog.vgroups_unknown, backlog.versions) {
                    (0, _) if backlog.has_position => (versions),
                    (_, 0) => "–",
                    _ => { "at least " (versions) },
                }
                (ui::rows_line(format::sum(backlog.rows, has_all_rows)))
            }
            td.number {
                (backlog.oldest_ms.map_or_else(|| "–".to_owned(), format::duration))
                (ui::held_line(backlog.held_bytes))
            }
            td { (trend) }
        }
    }
}
