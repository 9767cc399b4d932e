//! The Integrations and Sources pages: the lists, the page of one, and the form that creates or edits it.

mod actions;
mod configuration;
mod dead_letters;
mod detail;
mod editor;
mod events;
mod form;
mod list;
mod status;
mod stored;

use axum::routing::{get, post};
use axum::{Extension, Router};
use gateway_http::Gateway;
use maud::{Html, html};
use model::integration::Direction;

use crate::ui::{self, Section};
use crate::web::Operator;

/// What differs between the pages of integrations and those of sources.
struct Pages {
    section: Section,
    title: &'static str,
    list_sql: &'static str,
    detail: &'static str,
    new: &'static str,
    edit: &'static str,
}

impl Pages {
    const fn of(direction: Direction) -> Self {
        match direction {
            Direction::Sink => Self {
                section: Section::Integrations,
                title: "Integrations",
                list_sql: "SHOW INTEGRATIONS",
                detail: "/console/integration",
                new: "/console/integration/new",
                edit: "/console/integration/edit",
            },
            Direction::Source => Self {
                section: Section::Sources,
                title: "Sources",
                list_sql: "SHOW SOURCES",
                detail: "/console/source",
                new: "/console/source/new",
                edit: "/console/source/edit",
            },
        }
    }
}

const SAVE: &str = "/console/integration/save";
const CHECK_FORM: &str = "/console/integration/check-form";
const CHECK: &str = "/console/integration/check";
const ENABLE: &str = "/console/integration/enable";
const DISABLE: &str = "/console/integration/disable";
const RESTART: &str = "/console/integration/restart";
const RETRY: &str = "/console/integration/retry";
const SKIP: &str = "/console/integration/skip";
const DELETE: &str = "/console/integration/delete";

pub(super) fn routes() -> Router<Gateway> {
    let mut router = Router::new();
    for direction in [Direction::Sink, Direction::Source] {
        let pages = Router::new()
            .route(Pages::of(direction).section.path(), get(list::page))
            .route(Pages::of(direction).detail, get(detail::page))
            .route(Pages::of(direction).new, get(editor::new_page))
            .route(Pages::of(direction).edit, get(editor::edit_page));
        router = router.merge(pages.layer(Extension(direction)));
    }
    router
        .route(SAVE, post(editor::save))
        .route(CHECK_FORM, post(editor::check))
        .route(CHECK, post(actions::check))
        .route(ENABLE, post(actions::enable))
        .route(DISABLE, post(actions::disable))
        .route(RESTART, post(actions::restart))
        .route(RETRY, post(dead_letters::retry))
        .route(SKIP, post(actions::skip))
        .route(DELETE, post(actions::delete))
}

/// Integrations and sources share their names, so a form need not say which it is about.
fn direction_of(operator: &Operator, name: &str) -> Direction {
    operator.engine.metadata().integration(name).map_or(Direction::Sink, |stored| stored.direction())
}

fn detail_href(direction: Direction, name: &str) -> String {
    ui::href(Pages::of(direction).detail, &[("name", name)])
}

fn breadcrumb(direction: Direction) -> Html {
    let pages = Pages::of(direction);
    html! { div.breadcrumb { a href=(pages.section.path()) { (pages.title) } } }
}
