//! MQTT mappings: their list, the page of one, and the way from a recent message to a new one.

mod detail;
mod draft;
mod editor;
mod list;
mod preview;
mod proposal;
mod recent;

use axum::Router;
use axum::routing::{get, post};
use gateway_http::Gateway;
use services::MappingStatus;

use super::layout::Tab;
use crate::ui;

/// The recent topics, from which a mapping starts.
pub(super) const NEW: &str = "/console/mapping/new";
const EDITOR: &str = "/console/mapping/create";
const PROPOSE: &str = "/console/mapping/propose";
const PREVIEW: &str = "/console/mapping/preview";
const DETAIL: &str = "/console/mapping";
const DROP: &str = "/console/mapping/drop";

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Tab::Mappings.path(), get(list::page))
        .route(NEW, get(recent::page))
        .route(EDITOR, get(editor::page).post(editor::submit))
        .route(PROPOSE, post(editor::propose))
        .route(PREVIEW, post(preview::submit))
        .route(DETAIL, get(detail::page))
        .route(DROP, post(detail::drop_mapping))
}

fn detail_href(name: &str) -> String {
    ui::href(DETAIL, &[("name", name)])
}

/// The name of the mapping that gets the messages of `topic`.
fn mapping_for<'a>(mappings: &'a [MappingStatus], topic: &str) -> Option<&'a str> {
    let mut definitions = mappings.iter().map(|mapping| &mapping.definition);
    definitions.find(|definition| definition.filter.matches(topic)).map(|definition| definition.name.as_str())
}
