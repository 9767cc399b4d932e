//! Dashboards: panels whose queries follow one time range and one tag value.
//!
//! A page holds only the frames of its panels. `assets/dashboard-panels.js` requests each from `panel`, which runs the
//! query from `prepare` in the viewer's session and passes its rows to `display`.

mod alarms;
mod builder;
mod definition;
mod display;
mod download;
mod editor;
mod filter;
mod labelling;
mod landing;
mod list;
mod page;
mod panel;
mod prepare;
mod range;
mod selection;
mod settings;
mod slots;
mod stored;
mod tables;
mod tags;
mod thresholds;

use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Extension, Router};
use gateway_http::Gateway;
use model::{Code, Error};

use self::slots::Slots;
use crate::ui::Section;

/// Leads a reader to her dashboard.
pub(super) const LANDING: &str = "/console/dashboards?open=first";
const VIEW: &str = "/console/dashboards/view";
const CREATE: &str = "/console/dashboards/create";
const IMPORT: &str = "/console/dashboards/import";
const EXPORT: &str = "/console/dashboards/export";
const SETTINGS: &str = "/console/dashboards/settings";
const DELETE: &str = "/console/dashboards/delete";
const ARRANGE: &str = "/console/dashboards/arrange";
const EDITOR: &str = "/console/dashboards/panel";
const BUILDER: &str = "/console/dashboards/builder";
const PREVIEW: &str = "/console/dashboards/preview";
const DATA: &str = "/console/dashboards/data";
const CSV: &str = "/console/dashboards/csv";
const TAGS: &str = "/console/dashboards/tags";

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Section::Dashboards.path(), get(list::page))
        .route(CREATE, post(list::create))
        .route(IMPORT, post(list::import))
        .route(VIEW, get(page::page))
        .route(ARRANGE, post(page::arrange))
        .route(SETTINGS, get(settings::page).post(settings::save))
        .route(EXPORT, get(settings::export))
        .route(DELETE, post(settings::delete))
        .route(EDITOR, get(editor::page).post(editor::save))
        .route(PREVIEW, post(editor::preview))
        .route(BUILDER, get(builder::choices))
        .route(DATA, get(panel::data))
        .route(CSV, get(download::csv))
        .route(TAGS, get(tags::selector))
        .layer(Extension(Arc::new(Slots::default())))
}

fn invalid(problem: impl std::fmt::Display, remedy: &str) -> Error {
    Error::with(Code::InvalidParameters, problem).hint(remedy)
}
