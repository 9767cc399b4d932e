//! The table of consumer groups, worst first.

use engine::GroupStatus;
use maud::{Markup, html};

use super::lag::{Lag, state};
use super::links;
use crate::console::history::History;
use crate::console::ui::chart::sparkline;
use crate::console::ui::{Pager, Tone, badge, table};
use crate::http::Params;

/// One page of `groups`. The URL parameter `groups` selects it.
pub(super) fn render(
    groups: &[&GroupStatus],
    shows_topic: bool,
    history: &History,
    params: &Params,
) -> Markup {
    let mut groups = Vec::from_iter(groups.iter().map(|&group| (Lag::of(&group.vgroups), group)));
    groups.sort_by_key(|(lag, group)| (lag.rank(), group.manager.is_some()));
    let pager = Pager::new(params, "groups", groups.len());
    let mut headings = vec!["Group", "Topic", "State", "#Members", "#Lag (versions)", "Recent lag"];
    headings.retain(|heading| shows_topic || *heading != "Topic");
    let rows = html! {
        @for (lag, group) in pager.select(&groups) {
            @let link = links::group(&group.topic, &group.name);
            tr data-key=(link) {
                td {
                    a href=(link) { (group.name) }
                    @if let Some(manager) = &group.manager {
                        div.muted { (badge(Tone::Neutral, "Internal")) " " (links::manager(manager)) }
                    }
                }
                @if shows_topic { td { a href=(links::topic(&group.topic)) { (group.topic) } } }
                td { (state(group, *lag)) }
                td.number { (group.members.len()) }
                td.number { (lag) }
                td { (sparkline(&history.lag(&group.topic, &group.name))) }
            }
        }
    };
    html! { (table("Consumer groups", &headings, rows)) (pager.links()) }
}
