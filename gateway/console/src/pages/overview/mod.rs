//! The Overview page: problems first, then figures, charts, nodes and vgroups.

mod cluster;
mod facts;
mod figures;
mod groups;
mod ingest;
mod problems;
mod tiering;

use std::sync::Arc;

use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use axum::{Extension, Router};
use gateway_http::{Gateway, Params};
use maud::{Html, html};

use self::facts::Facts;
use self::ingest::Ingest;
use self::problems::Problem;
use crate::history::History;
use crate::ui::{self, Pager, Section, Tone, format};
use crate::web::Operator;

/// More would push the figures off the screen.
const PROBLEMS_SHOWN: usize = 5;

pub(super) fn routes() -> Router<Gateway> {
    Router::new().route(Section::Overview.path(), get(page))
}

async fn page(operator: Operator, Extension(history): Extension<Arc<History>>) -> Response {
    if operator.engine.require_sysinfo(&operator.session).is_err() {
        return Redirect::to(Section::Dashboards.path()).into_response();
    }
    history.watch();
    let facts = Box::pin(Facts::gather(&operator, &history)).await;
    let samples = history.loads();
    let ingest = Ingest::new(&samples, &facts);
    let content = html! {
        h1.visually-hidden { "Overview" }
        div #summary data-live {
            (problem_list(&problems::find(&facts), &operator.params))
            (figures::stats(&facts, &ingest))
            div.columns {
                (figures::ingest_card(&facts, &ingest, operator.zone))
                (groups::card(&facts, &history))
            }
            @if facts.is_super && !facts.cluster.vgroups.is_empty() {
                (figures::resource_cards(&facts, &samples, operator.zone))
            }
            (cluster::nodes_card(&facts))
            (tiering::card(&facts))
        }
        (cluster::vgroups_card(&facts, &operator.params))
    };
    operator.page(Section::Overview, "Overview", Ok(content))
}

/// The worst problems, or with the parameter `problems` one page of all.
fn problem_list(problems: &[Problem], params: &Params) -> Html {
    let pager = params.get("problems").map(|_| Pager::new(params, "problems", problems.len()));
    let shown = match &pager {
        Some(pager) => pager.select(problems),
        None => problems.get(..PROBLEMS_SHOWN).unwrap_or(problems),
    };
    let count = format::count(problems.len() as u64);
    html! {
        section #problems .card aria-label="Problems" {
            @if problems.is_empty() {
                div.heading.healthy { (ui::badge(Tone::Good, "Healthy")) h2 { "No problems" } }
            } @else {
                div.heading {
                    h2 { (facts::counted(problems.len() as u64, "problem")) }
                    div.actions {
                        @if pager.is_some() {
                            a href=(Section::Overview.path()) { "Show only the worst" }
                        } @else if shown.len() < problems.len() {
                            a href=(ui::href("", &[("problems", "1")])) { "Show all " (count) }
                        }
                    }
                }
                ul.problems { @for problem in shown { (problem_item(problem)) } }
                @if let Some(pager) = pager { (pager.links()) }
            }
        }
    }
}

fn problem_item(problem: &Problem) -> Html {
    let level = match problem.tone {
        Tone::Bad => "Critical",
        Tone::Warning => "Warning",
        Tone::Neutral | Tone::Good => "Notice",
    };
    html! {
        li data-key=(problem.title) {
            (ui::badge(problem.tone, level))
            div {
                a href=(problem.href) { (problem.title) }
                @if !problem.detail.is_empty() { " " span { (problem.detail) } }
                div.muted { (problem.remedy) }
            }
        }
    }
}
