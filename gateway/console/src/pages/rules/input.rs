//! How messages reach a chain: the root chain of a queue, and the topics that are bound to it.

use std::sync::Arc;

use maud::{Html, html};
use model::rules::{Chain, MAIN, POST_TELEMETRY, Queue};
use query::ast::{AlterQueue, RuleStatement, Statement};

use super::catalog::{Catalog, change};
use super::layout::{chain_href, links, queue_href, topic_href};
use crate::internal;
use crate::ui::{self, Action, Section};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const SET_ROOT: &str = "/console/chain/root";
pub(super) const BIND: &str = "/console/queue/bind";
pub(super) const UNBIND: &str = "/console/queue/unbind";
/// The topics that the form suggests. Any other can be typed.
const SUGGESTIONS_MAX: usize = 500;

/// Where the messages of a chain come from. It opens the form for the next step towards a flow of messages.
pub(super) fn of_chain(operator: &Operator, catalog: &Catalog, chain: &Chain) -> Html {
    let queues = Vec::from_iter(catalog.queues_into(chain.id).cloned());
    let callers = Vec::from_iter(catalog.callers(chain.id));
    let is_unused = queues.is_empty() && callers.is_empty();
    let has_topics = queues.iter().any(|queue| !queue.bindings.is_empty());
    html! {
        section.card.stack.rules-input {
            h2 { "Input" }
            div #chain-input data-live {
                @if is_unused { p { "No messages enter this chain until it is the root chain of a queue." } }
                @for queue in &queues {
                    p {
                        "Queue " a href=(queue_href(&queue.name)) { (queue.name) }
                        @if catalog.is_admin && queue.bindings.is_empty() {
                            span.muted { " has no bound topic" }
                        } @else if catalog.is_admin {
                            " reads " (links(queue.bindings.iter().map(|binding| binding.topic.as_str()), topic_href))
                        }
                    }
                }
                @if !callers.is_empty() { p { "Entered from " (links(callers, chain_href)) } }
            }
            @if catalog.is_admin {
                @if !queues.is_empty() { (bind_form(operator, &queues, Some(&chain.name), !has_topics)) }
                (root_form(catalog, chain, is_unused))
            } @else {
                p.muted { "Only a super user can set root chains and bind topics." }
            }
        }
    }
}

/// What another root chain means for a queue.
pub(super) fn root_effect(catalog: &Catalog, queue: &Queue) -> String {
    let others = if queue.name == MAIN { " and of all queues without their own root chain" } else { "" };
    let effect = match catalog.root_of(queue) {
        Some(root) => format!("no longer enter {}", root.name),
        None => "are no longer skipped".to_owned(),
    };
    format!("The messages of queue {}{others} {effect}.", queue.name)
}

fn root_form(catalog: &Catalog, chain: &Chain, is_open: bool) -> Html {
    let is_other = |queue: &&Arc<Queue>| catalog.root_of(queue).is_none_or(|root| root.id != chain.id);
    let queues = Vec::from_iter(catalog.queues().iter().filter(is_other));
    let question = |queue: &Queue| {
        format!("Make {} the root chain of {}? {}", chain.name, queue.name, root_effect(catalog, queue))
    };
    html! {
        @if let Some(first) = queues.first() {
            details open[is_open] {
                summary { "Make it the root chain of a queue" }
                form #root .stack method="post" action=(SET_ROOT) data-confirm=(question(first)) {
                    input type="hidden" name="name" value=(chain.name);
                    div.rules-fields {
                        label {
                            "Root chain of"
                            select name="queue" {
                                @for queue in &queues { option data-confirm=(question(queue)) { (queue.name) } }
                            }
                        }
                        button.primary { "Make root" }
                    }
                    div data-output {}
                }
            }
        }
    }
}

/// Binds a topic to one of `queues`, and then shows `chain` or else that queue. Only for a super user.
pub(super) fn bind_form(
    operator: &Operator,
    queues: &[Arc<Queue>],
    chain: Option<&str>,
    is_open: bool,
) -> Html {
    let metadata = operator.engine.metadata();
    let topics = metadata.catalog().topics().map(|topic| topic.name.as_str());
    let topics = Vec::from_iter(topics.filter(|name| !internal::is_topic_name(name)).take(SUGGESTIONS_MAX));
    html! {
        details open[is_open] {
            summary { "Bind a topic" }
            form.stack method="post" action=(BIND) {
                p.muted {
                    "Each row of a bound topic becomes a message. "
                    @if topics.is_empty() {
                        "There is no topic yet: create one under " a href=(Section::Topics.path()) { "Topics" } "."
                    }
                }
                input type="hidden" name="chain" value=[chain];
                datalist #topic-names { @for topic in &topics { option value=(topic) {} } }
                div.rules-fields {
                    label { "Topic" input name="topic" list="topic-names" required autocomplete="off"; }
                    label hidden[queues.len() == 1] {
                        "Queue"
                        select name="queue" { @for queue in queues { option { (queue.name) } } }
                    }
                    label {
                        "Start with"
                        select name="earliest" {
                            option value="false" { "New rows" }
                            option value="true" { "The oldest retained row" }
                        }
                    }
                    label { "Message type" input name="type" placeholder=(POST_TELEMETRY); }
                    button.primary { "Bind" }
                }
                div data-output {}
            }
        }
    }
}

/// The bound topics of a queue. Only for a super user.
pub(super) fn bindings(queue: &Queue) -> Html {
    if queue.bindings.is_empty() {
        return html! { p { "No topic is bound." } };
    }
    let rows = html! {
        @for binding in &queue.bindings {
            @let question = format!(
                "Unbind {} from queue {}? Rows that it has not processed yet are skipped.", binding.topic, queue.name
            );
            @let fields = [("queue", queue.name.as_str()), ("topic", binding.topic.as_str())];
            @let unbind = Action { label: "Unbind", path: UNBIND, fields: &fields, confirm: Some(&question) };
            tr data-key=(binding.topic) {
                td { a href=(topic_href(&binding.topic)) { (binding.topic) } }
                td.mono { (binding.kind) }
                td.number { (unbind) }
            }
        }
    };
    ui::table("Bound topics", &["Topic", "Message type", "#Actions"], rows)
}

pub(super) async fn set_root(operator: Operator, form: Form) -> Reply {
    let (name, queue) = (form.required("name")?, form.required("queue")?);
    let statement = RuleStatement::SetRoot { name: name.to_owned(), queue: Some(queue.to_owned()) };
    let done = format!("{name} is the root chain of {queue}.");
    Ok(navigate(Some(&chain_href(name)), &change(&operator, Statement::Rules(statement), &done).await?))
}

pub(super) async fn bind(operator: Operator, form: Form) -> Reply {
    let (queue, topic) = (form.required("queue")?, form.required("topic")?);
    let (kind, from_earliest) = (form.get("type").map(str::to_owned), form.flag("earliest")?);
    let statement = alter(queue, AlterQueue::Bind { topic: topic.to_owned(), kind, from_earliest });
    let notice = change(&operator, statement, &format!("Queue {queue} reads {topic}.")).await?;
    Ok(navigate(Some(&form.get("chain").map_or_else(|| queue_href(queue), chain_href)), &notice))
}

pub(super) async fn unbind(operator: Operator, form: Form) -> Reply {
    let (queue, topic) = (form.required("queue")?, form.required("topic")?);
    let statement = alter(queue, AlterQueue::Unbind(topic.to_owned()));
    Ok(navigate(
        None,
        &change(&operator, statement, &format!("Queue {queue} no longer reads {topic}.")).await?,
    ))
}

fn alter(queue: &str, change: AlterQueue) -> Statement {
    Statement::Rules(RuleStatement::AlterQueue { name: queue.to_owned(), change })
}
