//! The table of consumer groups, worst first.

use gateway_http::Params;
use maud::{Markup, html};

use super::links;
use super::state::Judged;
use crate::history::History;
use crate::ui::chart::sparklines;
use crate::ui::{Pager, Tone, badge, format, rows_line, table};

/// One page of `groups`. The URL parameter `groups` selects it.
pub(super) fn render(
    mut groups: Vec<&Judged>,
    shows_topic: bool,
    history: &History,
    params: &Params,
) -> Markup {
    groups.sort_by_key(|judged| judged.rank());
    let pager = Pager::new(params, "groups", groups.len());
    let shown = pager.select(&groups);
    let trends = sparklines(shown.iter().map(|of| history.lag(&of.group.topic, &of.group.name)));
    let mut headings =
        vec!["Group", "Topic", "State", "#Lag (versions)", "#Oldest unread", "#Members", "Recent lag"];
    headings.retain(|heading| shows_topic || *heading != "Topic");
    let rows = html! {
        @for (judged, trend) in shown.iter().zip(trends) {
            @let group = &judged.group;
            @let link = links::group(&group.topic, &group.name);
            tr data-key=(link) {
                td {
                    a href=(link) { (group.name) }
                    @if let Some(manager) = &group.manager {
                        div.muted { (badge(Tone::Neutral, "Internal")) " " (links::manager(manager)) }
                    }
                }
                @if shows_topic { td { a href=(links::topic(&group.topic)) { (group.topic) } } }
                td { (judged) }
                td.number { (judged.lag) (rows_line(judged.lag.rows_text())) }
                td.number { (judged.oldest_ms.map_or_else(|| "–".to_owned(), format::duration)) }
                td.number { (group.members.len()) }
                td { (trend) }
            }
        }
    };
    html! { div.group-table { (table("Consumer groups", &headings, rows)) } (pager.links()) }
}
