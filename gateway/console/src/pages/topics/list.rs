//! The lists of topics and of consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Extension;
use axum::response::Response;
use engine::TopicStatus;
use maud::{Html, html};
use model::cold::ColdSort as _;

use super::lag::Lag;
use super::state::{self, Judged};
use super::{definition, group_table, links};
use crate::history::History;
use crate::internal;
use crate::ui::{self, Pager, Section, Tone, empty, notice, rows_line, table};
use crate::web::Operator;

const DEFINITION_CHARS_MAX: usize = 160;

pub(super) async fn page(operator: Operator, Extension(history): Extension<Arc<History>>) -> Response {
    let groups = state::list(&operator, None, &history).await;
    let topics = operator.engine.topics(&operator.session);
    let filter = operator.params.get("filter").unwrap_or_default();
    let wanted = filter.trim().to_lowercase();
    let matches = |name: &str| name.to_lowercase().contains(&wanted);
    let shown_topics = topics.iter().filter(|of| matches(&of.info.name) || matches(&of.info.database_name));
    let shown_topics = Vec::from_iter(shown_topics);
    let topic_names = BTreeSet::from_iter(shown_topics.iter().map(|topic| &topic.info.name));
    let is_shown = |of: &&Judged| matches(&of.group.name) || topic_names.contains(&of.group.topic);
    let shown_groups = Vec::from_iter(groups.iter().flatten().filter(is_shown));
    // The user who types a name wants to see it.
    let is_folded = |topic: &&TopicStatus| wanted.is_empty() && internal::is_topic(topic);
    let (folded, own): (Vec<&TopicStatus>, Vec<&TopicStatus>) =
        shown_topics.iter().copied().partition(is_folded);
    let known = groups.as_deref().ok();
    let content = html! {
        div.heading {
            h1 { "Topics" }
            div.actions {
                form.actions method="get" role="search" {
                    input type="search" name="filter" value=(filter) aria-label="Filter by name"
                        placeholder="Topic, database or group" size="26";
                    button { "Filter" }
                }
                a.button.primary href=(links::CREATE) { "Create topic" }
            }
        }
        section.card #topics data-live {
            @if own.is_empty() && wanted.is_empty() {
                (empty("No topics", html! {
                    "A topic delivers a database's writes to consumers. "
                    a href=(links::CREATE) { "Create one" }
                    ", or ask a topic's owner to grant you SUBSCRIBE."
                }))
            } @else if own.is_empty() {
                (no_match("No topic matches the filter"))
            } @else {
                (topic_table("Topics", "page", &operator, &own, known))
            }
            @let listed = topic_table("Internal topics", "internal", &operator, &folded, known);
            (ui::internal_fold("internal-topics", folded.len(), "topic", listed))
        }
        section.card #groups data-live {
            h2 { "Consumer groups" }
            @match &groups {
                Err(error) => {
                    (notice(Tone::Warning, "Consumer groups are unknown while the catalog (mnode) does not answer."))
                    (ui::error(error))
                }
                Ok(all) if all.is_empty() => {
                    (empty("No consumer groups", html! {
                        "A group appears when its first consumer subscribes:"
                        pre { "tidemark subscribe TOPIC --group NAME" }
                    }))
                }
                Ok(_) if shown_groups.is_empty() => { (no_match("No group matches the filter")) }
                Ok(_) => { (group_table::render(shown_groups, true, &history, &operator.params)) }
            }
        }
    };
    operator.page(Section::Topics, "Topics", Ok(content))
}

fn no_match(title: &str) -> Html {
    empty(title, html! { a href=(Section::Topics.path()) { "Clear the filter" } })
}

/// The URL parameter `param` selects the page. `groups` is `None` if they are unknown.
fn topic_table(
    label: &str,
    param: &str,
    operator: &Operator,
    topics: &[&TopicStatus],
    groups: Option<&[Judged]>,
) -> Html {
    let mut lags = BTreeMap::<&str, Vec<Lag>>::new();
    for Judged { group, lag, .. } in groups.unwrap_or_default() {
        lags.entry(&group.topic).or_default().push(*lag);
    }
    let mut topics = Vec::from_iter(topics.iter().map(|topic| {
        let lags = lags.remove(topic.info.name.as_str()).unwrap_or_default();
        (&topic.info, lags.len(), lags.into_iter().min_by_key(|lag| lag.rank()))
    }));
    topics.cold_sort_by_key(|(_, _, worst)| worst.unwrap_or_default().rank());
    let pager = Pager::new(&operator.params, param, topics.len());
    let rows = html! {
        @for (topic, count, worst) in pager.select(&topics) {
            tr data-key=(topic.name) {
                td { a href=(links::topic(&topic.name)) { (topic.name) } }
                td { (topic.database_name) }
                td.nowrap { (definition::kind(&topic.kind, topic.meta)) }
                td.definition { code { (definition::source(&topic.sql, DEFINITION_CHARS_MAX)) } }
                td.number { @if groups.is_some() { (count) } @else { "unknown" } }
                td.number {
                    @if let Some(worst) = worst {
                        (worst) (rows_line(worst.rows_text()))
                    } @else { span.muted { "–" } }
                }
            }
        }
    };
    let headings = ["Topic", "Database", "Kind", "Definition", "#Groups", "#Worst lag (writes)"];
    html! { (table(label, &headings, rows)) (pager.links()) }
}
