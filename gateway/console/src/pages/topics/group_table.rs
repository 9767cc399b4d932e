//! The table of consumer groups, worst first.

use gateway_http::Params;
use maud::{Html, html};
use model::cold::ColdSort as _;

use super::links;
use super::state::Judged;
use crate::history::History;
use crate::ui::chart::sparklines;
use crate::ui::{Pager, Tone, badge, format, held_line, internal_fold, rows_line, table};

/// The groups, and in a fold the internal ones that have no problem.
pub(super) fn render(
    mut groups: Vec<&Judged>,
    shows_topic: bool,
    history: &History,
    params: &Params,
) -> Html {
    groups.cold_sort_by_key(|judged| judged.rank());
    let (internal, own): (Vec<&Judged>, Vec<&Judged>) =
        groups.into_iter().partition(|judged| judged.is_folded());
    let page = |label: &str, param: &str, groups: &[&Judged]| {
        page(label, groups, &Pager::new(params, param, groups.len()), shows_topic, history)
    };
    html! {
        div { @if !own.is_empty() { (page("Consumer groups", "groups", &own)) } }
        (internal_fold("internal-groups", internal.len(), "group", page("Internal groups", "internal-groups", &internal)))
    }
}

fn page(label: &str, groups: &[&Judged], pager: &Pager<'_>, shows_topic: bool, history: &History) -> Html {
    let shown = pager.select(groups);
    let trends = sparklines(shown.iter().map(|of| history.lag(&of.group.topic, &of.group.name)));
    let mut headings =
        vec!["Group", "Topic", "State", "#Lag (writes)", "#Oldest unread", "#Members", "Recent lag"];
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
                td.number {
                    (judged.oldest_ms.map_or_else(|| "–".to_owned(), format::duration))
                    (held_line(judged.unread.held_bytes))
                }
                td.number { (group.members.len()) }
                td { (trend) }
            }
        }
    };
    html! { (table(label, &headings, rows)) (pager.links()) }
}
