//! The list of queues, and the state of one.

use std::cmp::Reverse;

use axum::response::Response;
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::rules::Queue;
use query::ast::ShowRules;

use super::catalog::{Catalog, show};
use super::layout::{self, Tab, chain_href, number, query_href, queue_href};
use crate::rows::Row;
use crate::ui::{self, Pager, Tone, format};
use crate::web::Operator;

/// A queue with its row of SHOW QUEUES, if that could be read.
pub(super) struct Status<'a> {
    pub queue: &'a Queue,
    row: Option<&'a Row>,
}

impl<'a> Status<'a> {
    pub fn find(queue: &'a Queue, rows: &'a [Row]) -> Self {
        Self { queue, row: rows.iter().find(|row| row.text("name") == queue.name) }
    }

    pub fn state(&self) -> (Tone, &'static str) {
        // `executors` has the partitions of each, such as `a:5, b:0`.
        let is_assigned =
            self.text("executors").split(", ").any(|share| !share.is_empty() && !share.ends_with(":0"));
        match self.row {
            _ if self.queue.settings.is_disabled => (Tone::Warning, "Disabled"),
            _ if self.queue.topics().is_empty() => (Tone::Neutral, "Unused"),
            None => (Tone::Warning, "Unknown"),
            Some(_) if self.count("stuck").is_some_and(|stuck| stuck > 0) => (Tone::Bad, "Stuck"),
            Some(_) if self.count("lag_versions").is_none() => (Tone::Bad, "Vgroup offline"),
            Some(_) if !is_assigned => (Tone::Warning, "Not running"),
            Some(_) => (Tone::Good, "Running"),
        }
    }

    pub fn text(&self, column: &str) -> &'a str {
        self.row.map_or("", |row| row.text(column))
    }

    pub fn count(&self, column: &str) -> Option<u64> {
        self.row?.count(column)
    }

    /// The sum of counters. They are unknown while no executor has the queue.
    pub fn counters(&self, columns: &[&str]) -> Option<u64> {
        let sum = columns.iter().try_fold(0_u64, |sum, column| Some(sum.saturating_add(self.count(column)?)));
        sum.filter(|_| !self.text("executors").is_empty())
    }

    /// The age of the oldest waiting message.
    pub fn oldest(&self) -> Option<String> {
        self.count("lag_versions").filter(|lag| *lag > 0).and(self.count("oldest_ms")).map(format::duration)
    }

    pub fn root_chain(&self, catalog: &Catalog) -> Html {
        html! {
            @match catalog.root_of(self.queue) {
                Some(chain) => { a href=(chain_href(&chain.name)) { (chain.name) } }
                None => { span.muted { "None of yours" } }
            }
        }
    }
}

pub(super) async fn page(operator: Operator) -> Response {
    let catalog = Catalog::read(&operator);
    if !catalog.may_import {
        return Tab::Queues.page(&operator, layout::needs_privilege(&operator, "see the queues"));
    }
    let rows = show(&operator, ShowRules::Queues { like: None }).await.map(|rows| rows.rows);
    let content = html! {
        section.card {
            div.heading { h2 { "Queues" } (layout::name_filter(&operator)) }
            p.muted {
                "A queue feeds the rows of its bound topics to its root chain. "
                @if catalog.is_admin {
                    "Open one to bind a topic, or " a href=(query_href("CREATE QUEUE alerts")) { "create a queue" } "."
                }
            }
            div #queues data-live {
                @if let Err(error) = &rows { (ui::error(error)) }
                (list(&operator, &catalog, rows.as_deref().unwrap_or_default()))
            }
        }
    };
    Tab::Queues.page(&operator, content)
}

fn list(operator: &Operator, catalog: &Catalog, rows: &[Row]) -> Html {
    let queues = catalog.queues().iter().filter(|queue| layout::matches_filter(operator, &queue.name));
    let mut queues = Vec::from_iter(queues.map(|queue| Status::find(queue, rows)));
    if queues.is_empty() {
        return layout::no_match();
    }
    // Problems come first, and unused queues last.
    queues.cold_sort_by_key(|status| (status.state().0.min(Tone::Neutral), Reverse(status.state().0)));
    let pager = Pager::new(&operator.params, "page", queues.len());
    let rows = html! {
        @for status in pager.select(&queues) {
            @let ((tone, state), name) = (status.state(), &status.queue.name);
            @let given_up = status.counters(&["failed", "timeout"]);
            tr data-key=(name) {
                td { a href=(queue_href(name)) { (name) } }
                td { (ui::badge(tone, state)) }
                td { (status.root_chain(catalog)) }
                td.number { (number(status.count("lag_versions"))) }
                td.number { (status.oldest().unwrap_or_default()) }
                td.number { (number(status.counters(&["successful"]))) }
                td.number { (number(status.counters(&["tmp_failed", "tmp_timeout"]))) }
                td.number.rules-bad[given_up.is_some_and(|count| count > 0)] { (number(given_up)) }
                td.rules-text { (layout::expandable(status.text("last_error"))) }
            }
        }
    };
    let headings = [
        "Name",
        "State",
        "Root chain",
        "#Lag (writes)",
        "#Oldest",
        "#Succeeded",
        "#Retried",
        "#Given up",
        "Last error",
    ];
    html! { (ui::table("Queues", &headings, rows)) (pager.links()) }
}
