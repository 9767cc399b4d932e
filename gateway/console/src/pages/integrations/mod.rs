//! The Integrations pages: the list, an integration's page, and the form that creates or edits one.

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

use axum::Router;
use axum::routing::{get, post};
use gateway_http::Gateway;
use maud::{Markup, html};

use crate::ui::{self, Section};

const DETAIL: &str = "/console/integration";
const NEW: &str = "/console/integration/new";
const EDIT: &str = "/console/integration/edit";
const SAVE: &str = "/console/integration/save";
const CHECK_FORM: &str = "/console/integration/check-form";
const CHECK: &str = "/console/integration/check";
const ENABLE: &str = "/console/integration/enable";
const DISABLE: &str = "/console/integration/disable";
const RESTART: &str = "/console/integration/restart";
const SKIP: &str = "/console/integration/skip";
const DELETE: &str = "/console/integration/delete";

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Section::Integrations.path(), get(list::page))
        .route(DETAIL, get(detail::page))
        .route(NEW, get(editor::new_page))
        .route(EDIT, get(editor::edit_page))
        .route(SAVE, post(editor::save))
        .route(CHECK_FORM, post(editor::check))
        .route(CHECK, post(actions::check))
        .route(ENABLE, post(actions::enable))
        .route(DISABLE, post(actions::disable))
        .route(RESTART, post(actions::restart))
        .route(SKIP, post(actions::skip))
        .route(DELETE, post(actions::delete))
}

fn detail_href(name: &str) -> String {
    ui::href(DETAIL, &[("name", name)])
}

fn breadcrumb() -> Markup {
    html! { div.breadcrumb { a href=(Section::Integrations.path()) { "Integrations" } } }
}
