//! The page of one queue. Only a super user sees more than its counters.

use std::cmp::Reverse;

use axum::response::Response;
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::rules::QueueSettings;
use model::{Code, Error, Result, quote_name};
use query::ast::ShowRules;
use serde_json::Value;

use super::catalog::{Catalog, show};
use super::layout::{self, Tab, UNKNOWN, expandable, number, query_href};
use super::queues::Status;
use super::{input, skip};
use crate::rows::{Row, Rows};
use crate::ui::{self, Action, Pager, Section, Tone, format};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const RETRY: &str = "/console/queue/retry";
/// The errors and the dead letters that the page shows.
const NEWEST: u64 = 10;
/// Holds the events. SHOW would create it, and viewing a page must not.
const EVENT_DATABASE: &str = "_executor";

pub(super) async fn page(operator: Operator) -> Response {
    let content = Box::pin(content(&operator)).await;
    operator.page(Section::Rules, operator.params.get("name").unwrap_or("Queue"), content)
}

async fn content(operator: &Operator) -> Result<Html> {
    let (catalog, name) = (Catalog::read(operator), operator.params.required("name")?);
    if !catalog.may_import {
        return Ok(html! { h1 { (name) } (layout::needs_privilege(operator, "see the queues")) });
    }
    let queue = catalog.queue(name).ok_or_else(|| {
        Error::text(Code::RuleNotExist, format!("queue {name:.64} does not exist"))
            .hint("the tab Queues lists them")
    })?;
    let has_events =
        catalog.is_admin && operator.engine.metadata().catalog().database(EVENT_DATABASE).is_ok();
    let (name, limit) = (|| queue.name.clone(), Some(NEWEST));
    let (queues, partitions, errors, dead_letters) = tokio::join!(
        rows_if(operator, true, ShowRules::Queues { like: Some(name()) }),
        rows_if(operator, catalog.is_admin, ShowRules::Partitions(name())),
        rows_if(
            operator,
            has_events,
            ShowRules::Events { queue: name(), kind: Some("ERROR".to_owned()), limit }
        ),
        rows_if(operator, has_events, ShowRules::DeadLetters { queue: name(), limit }),
    );
    let status = Status::find(queue, queues.as_deref().unwrap_or_default());
    let fields = [("queue", queue.name.as_str())];
    let retry = Action { label: "Retry all", path: RETRY, fields: &fields, confirm: None };
    let retry = dead_letters.as_ref().is_ok_and(|rows| !rows.is_empty()).then_some(retry);
    let or_error = |content: Result<Html>| content.unwrap_or_else(|error| ui::error(&error));
    Ok(html! {
        (Tab::Queues.breadcrumb(&queue.name))
        div #queue-status data-live {
            (summary(&catalog, &status))
            @if let Err(error) = &queues { (ui::error(error)) }
        }
        div.columns.rules-columns {
            section #queue-properties .card data-live { h2 { "Properties" } (properties(&catalog, &status)) }
            @if catalog.is_admin {
                section.card.stack.rules-input {
                    h2 { "Bound topics" }
                    div #queue-topics data-live { (input::bindings(queue)) }
                    (input::bind_form(operator, std::slice::from_ref(queue), None, queue.bindings.is_empty()))
                }
            }
        }
        @if catalog.is_admin {
            section.card {
                h2 { "Partitions" }
                div #queue-partitions data-live { (or_error(partitions.map(|rows| partition_table(operator, rows)))) }
                @if !queue.topics().is_empty() { (skip::form(&queue.name)) }
            }
            div #queue-details data-live {
                section.card {
                    (heading("Newest errors", &events_sql(&queue.name), None))
                    (or_error(errors.map(|rows| error_table(&rows))))
                }
                section.card {
                    (heading("Newest dead letters", &dead_letters_sql(&queue.name), retry))
                    (or_error(dead_letters.map(|rows| dead_letter_table(&rows))))
                }
            }
        } @else {
            (ui::notice(Tone::Neutral, "Only root sees a queue's topics, partitions, errors and dead letters."))
        }
    })
}

pub(super) async fn retry(operator: Operator, form: Form) -> Reply {
    let retry =
        operator.services.rules.retry_dead_letters(&operator.session, form.required("queue")?).await?;
    Ok(navigate(None, &format!("Retry: {retry}.")))
}

async fn rows_if(operator: &Operator, is_wanted: bool, what: ShowRules) -> Result<Vec<Row>> {
    Ok(if is_wanted { show(operator, what).await? } else { Rows::default() }.rows)
}

fn events_sql(queue: &str) -> String {
    format!("SHOW QUEUE {} EVENTS", quote_name(queue))
}

fn dead_letters_sql(queue: &str) -> String {
    format!("SHOW DEAD LETTERS FROM QUEUE {}", quote_name(queue))
}

/// An example of ALTER QUEUE. Running it as it is must not stop the queue.
fn alter_sql(queue: &str, settings: &QueueSettings) -> String {
    let example = if settings.is_disabled {
        "'enabled' = true".to_owned()
    } else {
        format!("'packProcessingTimeout' = {}", settings.pack_timeout_ms)
    };
    format!("ALTER QUEUE {} SET ({example})", quote_name(queue))
}

fn heading(title: &str, sql: &str, action: Option<Action<'_>>) -> Html {
    html! {
        div.heading {
            h2 { (title) }
            div.actions { @if let Some(action) = action { (action) } a href=(query_href(sql)) { "Query all" } }
        }
    }
}

fn summary(catalog: &Catalog, status: &Status<'_>) -> Html {
    let ((tone, state), error) = (status.state(), status.text("last_error"));
    let counter = |columns: &[&str]| number(status.counters(columns));
    let backlog = match (status.count("lag_versions"), status.oldest()) {
        (None, _) => "unknown: a vgroup or the mnode does not answer".to_owned(),
        (_, Some(age)) => format!("writes, the oldest {age} old"),
        (_, None) => "writes".to_owned(),
    };
    let timeouts = |column| format!("{} after a timeout", counter(&[column]));
    html! {
        div.heading {
            h1 { (status.queue.name) }
            (ui::badge(tone, state))
            span { span.muted { "Root chain: " } (status.root_chain(catalog)) }
        }
        @if !error.is_empty() { (ui::notice(tone.min(Tone::Warning), html! { strong { "Last error: " } (error) })) }
        div.stats {
            (ui::stat("Lag", number(status.count("lag_versions")), backlog))
            (ui::stat("Attempts", counter(&["total"]), "since the last restart"))
            (ui::stat("Succeeded", counter(&["successful"]), format!("{} without a chain", counter(&["unrouted"]))))
            (ui::stat("Retried", counter(&["tmp_failed", "tmp_timeout"]), timeouts("tmp_timeout")))
            (ui::stat("Given up", counter(&["failed", "timeout"]), timeouts("timeout")))
        }
    }
}

fn properties(catalog: &Catalog, status: &Status<'_>) -> Html {
    let settings = &status.queue.settings;
    let retries = if settings.retries == 0 { "No limit".to_owned() } else { settings.retries.to_string() };
    let timeout = format::duration(settings.pack_timeout_ms.into());
    let processing = status.text("processing_strategy");
    let entries = [
        ("Submit strategy", status.text("submit_strategy")),
        ("Processing strategy", processing),
        ("Retries", if processing.starts_with("RETRY") { retries.as_str() } else { "" }),
        ("Timeout", timeout.as_str()),
        ("Executors (partitions)", status.text("executors")),
        ("Slowest node", status.text("slowest_node")),
    ];
    let sql = alter_sql(&status.queue.name, settings);
    html! {
        dl.rules-facts {
            @for (name, value) in entries { @if !value.is_empty() { dt { (name) } dd { (value) } } }
        }
        @if catalog.is_admin { p.muted { "Change them with " a href=(query_href(&sql)) { "ALTER QUEUE" } "." } }
    }
}

/// Stuck partitions come first, and then offline ones.
fn partition_table(operator: &Operator, mut partitions: Vec<Row>) -> Html {
    if partitions.is_empty() {
        return ui::empty("No partitions", "Bind a topic. Each of its vgroups becomes a partition.");
    }
    let is_stuck = |row: &Row| *row.get("stuck") == Value::Bool(true);
    partitions.cold_sort_by_key(|row| Reverse((is_stuck(row), row.count("lag_versions").is_none())));
    let pager = Pager::new(&operator.params, "page", partitions.len());
    let rows = html! {
        @for row in pager.select(&partitions) {
            @let lag = row.count("lag_versions");
            tr data-key=(number(row.count("partition"))) {
                td.number { span.phone-only { "Partition " } (number(row.count("partition"))) }
                td {
                    (row.text("topic")) " "
                    @if is_stuck(row) { (ui::badge(Tone::Bad, "Stuck")) " " }
                    @if lag.is_none() { (ui::badge(Tone::Bad, "Offline")) }
                }
                td.number { (number(row.count("vgroup"))) }
                td { @match row.text("owner") { "" => { (UNKNOWN) } owner => { (owner) } } }
                td.number { (number(row.count("next_version"))) }
                td.number { (number(lag)) }
                td.number { @if lag > Some(0) { (format::duration(row.count("oldest_ms").unwrap_or(0))) } }
                td.number { (number(row.count("head_attempts"))) }
            }
        }
    };
    let headings = [
        "#Partition",
        "Topic",
        "#Vgroup",
        "Executor",
        "#Next version",
        "#Lag",
        "#Oldest",
        "#Failed attempts",
    ];
    html! {
        @if partitions.iter().any(is_stuck) {
            (ui::notice(Tone::Bad, "A message keeps failing. Correct the chain, or skip the message below."))
        }
        (ui::table("Partitions", &headings, rows))
        (pager.links())
    }
}

fn error_table(errors: &[Row]) -> Html {
    if errors.is_empty() {
        return ui::empty("No errors", "Each failed attempt of a message appears here.");
    }
    let rows = html! {
        @for row in errors {
            tr data-key=(row.text("ts")) {
                td.nowrap { (format::short_time(row.text("ts"))) }
                td.nowrap { (row.text("server")) }
                td.rules-long { (row.text("error")) }
            }
        }
    };
    ui::table("Errors", &["Time", "Executor", "Error"], rows)
}

fn dead_letter_table(dead_letters: &[Row]) -> Html {
    if dead_letters.is_empty() {
        return ui::empty("No dead letters", "A message that the queue gives up appears here.");
    }
    let rows = html! {
        @for row in dead_letters {
            tr data-key=(row.text("ts")) {
                td.nowrap { (format::short_time(row.text("ts"))) }
                td { (row.text("topic")) }
                td.number { (number(row.count("vgroup"))) }
                td.number { (number(row.count("version"))) }
                td.number { (number(row.count("attempts"))) }
                td.rules-text { (expandable(row.text("error"))) }
                td.rules-text.mono { (expandable(row.text("message"))) }
            }
        }
    };
    ui::table(
        "Dead letters",
        &["Time", "Topic", "#Vgroup", "#Version", "#Attempts", "Error", "Message"],
        rows,
    )
}

#[cfg(test)]
mod tests {
    use query::ast::{RuleStatement, Show, Statement};

    use super::*;

    #[test]
    fn suggested_statements_name_the_queue_exactly() {
        for queue in ["Main", "a`b", "a` EVENTS; --"] {
            let alter = alter_sql(queue, &QueueSettings::default());
            for sql in [events_sql(queue), dead_letters_sql(queue), alter] {
                let name = match query::parser::parse(&sql).unwrap() {
                    Statement::Show(Show::Rules(
                        ShowRules::Events { queue, .. } | ShowRules::DeadLetters { queue, .. },
                    )) => queue,
                    Statement::Rules(RuleStatement::AlterQueue { name, .. }) => name,
                    _ => panic!("{sql}"),
                };
                assert_eq!(name, queue, "{sql}");
            }
        }
    }
}
