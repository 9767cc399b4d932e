//! The topics that have had messages. A new mapping starts from one of them.
//!
//! Unmatched messages are in `_mqtt.messages`, and each mapping keeps a sample of its own.

use std::cmp::Reverse;
use std::collections::HashMap;

use axum::response::Response;
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::mqtt::Message;
use model::{Error, Result, quote_text};
use services::{MappingStatus, is_thingsboard_topic};

use super::{EDITOR, detail_href, mapping_for};
use crate::pages::devices::layout::{self, Search, Tab};
use crate::pages::devices::statements;
use crate::ui::{self, Pager, Section, Tone};
use crate::web::Operator;

const TITLE: &str = "New mapping";
const HEADINGS: [&str; 4] = ["Topic", "Last message", "Received", "#Mapping"];
const TOPICS_MAX: usize = 2_000;
const EXCERPT_CHARS: usize = 160;

pub(super) async fn page(operator: Operator) -> Response {
    let content = content(&operator).await;
    operator.page(Section::Devices, TITLE, content)
}

async fn content(operator: &Operator) -> Result<Html> {
    let (mappings, search) = (operator.services.mqtt.mappings(&operator.session)?, Search::of(operator));
    let listeners = operator.services.mqtt.relay().listeners().await;
    let mut topics = Vec::from_iter(topics(operator, &mappings, &search).await?);
    topics.cold_sort_by_key(|(topic, ms)| {
        (mapping_for(&mappings, topic).is_some(), Reverse(*ms), topic.clone())
    });
    let pager = Pager::new(&operator.params, "page", topics.len());
    let shown = pager.select(&topics);
    let names = Vec::from_iter(shown.iter().map(|(topic, _)| topic.as_str()));
    let payloads = payloads(operator, &mappings, &names, 4 * EXCERPT_CHARS).await?;
    let is_waiting = topics.is_empty() && search.is_empty();
    let rows = html! {
        @for (topic, seen_ms) in shown {
            @let payload = payloads.get(topic).map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default();
            @let editor = ui::href(EDITOR, &[("topic", topic.as_str())]);
            tr {
                td.any-text { a href=(editor) { (layout::clip(topic, EXCERPT_CHARS)) } }
                td.any-text.excerpt { code { (layout::clip(&payload, EXCERPT_CHARS)) } }
                td { (layout::ago(operator, Some(*seen_ms))) }
                td.number {
                    @match mapping_for(&mappings, topic) {
                        Some(name) => { a href=(detail_href(name)) { (layout::clip(name, 30)) } }
                        None => { a.button.primary href=(editor) { "Map" } }
                    }
                }
            }
        }
    };
    Ok(html! {
        (Tab::Mappings.breadcrumb())
        div.heading { h1 { (TITLE) } div.actions { a.button href=(EDITOR) { "Paste a message" } } }
        // A list that moved would make its entries hard to click, so only the wait for the first is live.
        div #recent data-live[is_waiting] {
            (layout::listener_state(&listeners))
            section.card {
                @if is_waiting { (waiting(&listeners)) } @else {
                    (Search::bar(operator, topics.len(), "recent topic", "Topic"))
                    @if topics.len() >= TOPICS_MAX {
                        (ui::notice(Tone::Neutral, "Only the topics with the newest messages are listed. A search covers all."))
                    }
                    @if topics.is_empty() { (Search::no_match()) } @else {
                        p.muted { "Choose a message. One mapping covers all devices that publish in the same way." }
                        (ui::table("Recent topics", &HEADINGS, rows))
                        (pager.links())
                    }
                }
            }
        }
    })
}

fn waiting(listeners: &[String]) -> Html {
    ui::empty(
        "Waiting for a message",
        html! {
            "Point a sensor at the listener, with a user's name and password, and its topic appears here. To try it:"
            pre { (layout::publish_command(listeners, "-u root -P PASSWORD", "sensors/kitchen")) }
            small { "With store_unmatched = false no message is kept, so paste one." }
        },
    )
}

fn samples(mappings: &[MappingStatus]) -> impl Iterator<Item = &Message> {
    mappings.iter().filter_map(|mapping| mapping.counts.sample.as_deref())
}

/// Each with the time of its last known message.
async fn topics(
    operator: &Operator,
    mappings: &[MappingStatus],
    search: &Search,
) -> Result<HashMap<String, i64>> {
    let sql = format!(
        "SELECT * FROM (SELECT `topic` AS name, LAST_ROW(ts) AS seen FROM _mqtt.messages WHERE `topic` LIKE {} \
         GROUP BY `topic`) ORDER BY seen DESC LIMIT {TOPICS_MAX}",
        quote_text(&search.pattern())
    );
    let mut topics = HashMap::new();
    for row in statements::select(operator, &sql).await? {
        let seen_ms = statements::time_ms(&row, "seen").filter(|_| !is_thingsboard_topic(row.text("name")));
        topics.extend(seen_ms.map(|ms| (row.text("name").to_owned(), ms)));
    }
    for sample in samples(mappings).filter(|sample| search.finds([sample.topic.as_str()])) {
        topics.insert(sample.topic.clone(), sample.received_ns / 1_000_000);
    }
    Ok(topics)
}

/// The start of the last known payload of each topic.
pub(super) async fn payloads(
    operator: &Operator,
    mappings: &[MappingStatus],
    topics: &[&str],
    bytes_max: usize,
) -> Result<HashMap<String, Vec<u8>>> {
    let mut payloads = HashMap::new();
    if topics.is_empty() {
        return Ok(payloads);
    }
    let sql = format!(
        "SELECT `topic` AS name, SUBSTR(CAST(LAST_ROW(`payload`) AS BLOB), 1, {bytes_max}) AS body \
         FROM _mqtt.messages WHERE `topic` IN ({}) GROUP BY `topic`",
        statements::text_list(topics.iter().copied())
    );
    for row in statements::select(operator, &sql).await? {
        let body = hex::decode(row.text("body")).map_err(Error::internal)?;
        payloads.insert(row.text("name").to_owned(), body);
    }
    for sample in samples(mappings).filter(|sample| topics.contains(&sample.topic.as_str())) {
        payloads.insert(sample.topic.clone(), sample.payload.iter().copied().take(bytes_max).collect());
    }
    Ok(payloads)
}
