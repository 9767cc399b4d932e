//! The page of one topic.

use std::sync::Arc;

use axum::Extension;
use axum::response::Response;
use engine::{GroupManager, TopicStatus};
use maud::{Html, html};
use model::Result;

use super::lag::counted;
use super::{definition, group_table, links, removal, state, tail};
use crate::history::History;
use crate::ui::{self, Section, Tone, badge, empty, format, notice};
use crate::web::Operator;

const DEFINITION_CHARS_MAX: usize = 10_000;

pub(super) async fn page(operator: Operator, Extension(history): Extension<Arc<History>>) -> Response {
    let content = Box::pin(content(&operator, &history)).await;
    operator.page(Section::Topics, operator.params.get("name").unwrap_or("Topic"), content)
}

async fn content(operator: &Operator, history: &History) -> Result<Html> {
    let Operator { engine, session, params, .. } = operator;
    let name = params.required("name")?;
    let topic = engine.topic(session, name)?;
    let (groups, warning) =
        tokio::join!(state::list(operator, Some(name), history), engine.topic_warning(&topic));
    let readers = engine.topic_readers(session, &topic);
    Ok(html! {
        (links::breadcrumb(None))
        div #topic data-live {
            div.heading {
                h1 { (name) }
                (badge(Tone::Neutral, &definition::kind(&topic.info.kind, topic.info.meta)))
                @if let (Ok(groups), true) = (&groups, topic.may_drop && readers.is_empty()) {
                    div.actions { (removal::topic_button(name, groups)) }
                }
            }
            @if let Some(warning) = warning { (notice(Tone::Warning, html! { "Warning: " (warning) "." })) }
            (summary(operator, &topic, &readers))
        }
        section.card #groups data-live {
            h2 { "Consumer groups" }
            @match &groups {
                Err(error) => { (ui::error(error)) }
                Ok(groups) if groups.is_empty() => {
                    (empty("No consumer groups", html! {
                        "A group appears when its first consumer subscribes:"
                        pre { "tidemark subscribe " (shell_word(name)) " --group NAME" }
                    }))
                }
                Ok(groups) => { (group_table::render(Vec::from_iter(groups), false, history, params)) }
            }
        }
        (tail::panel(&topic))
    })
}

fn summary(operator: &Operator, topic: &TopicStatus, readers: &[GroupManager]) -> Html {
    let info = &topic.info;
    html! {
        section.card.stack aria-label="Definition" {
            pre.topic-sql tabindex="0" { (definition::clip(&info.sql, DEFINITION_CHARS_MAX)) }
            div.muted {
                "Database " (info.database_name) " · " (counted(topic.database.vgroups.len(), "vgroup"))
                " · Created by " (info.creator) " at " (format::time(info.create_time_ns / 1_000_000, operator.zone))
            }
            @if !readers.is_empty() {
                div {
                    "Read by "
                    @for (index, reader) in readers.iter().enumerate() {
                        @if index > 0 { ", " }
                        (links::manager(reader))
                    }
                    ". "
                    @if topic.may_drop {
                        "The topic cannot be dropped while an integration or a queue reads it."
                    }
                }
            }
        }
    }
}

/// `name` as one argument of a command that the user may copy.
fn shell_word(name: &str) -> String {
    if name.chars().all(|c| c.is_alphanumeric() || c == '_') {
        name.to_owned()
    } else {
        format!("'{}'", name.replace('\'', r"'\''"))
    }
}
