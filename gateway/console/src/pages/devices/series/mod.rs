//! The list of all series, and the page of one. A series is a child table or a normal table.
//!
//! Everything is read in the viewer's session or through her read scope, so she sees only what she may query.

mod alarms;
mod charts;
mod detail;
mod list;
mod listing;
mod order;
mod readings;
mod tables;

use axum::Router;
use axum::routing::get;
use gateway_http::Gateway;

use super::layout::Tab;
use crate::ui;

const DETAIL: &str = "/console/device";

pub(super) fn routes() -> Router<Gateway> {
    Router::new().route(Tab::Devices.path(), get(list::page)).route(DETAIL, get(detail::page))
}

/// The address of a series' page.
pub(super) fn href(database: &str, table: &str) -> String {
    ui::href(DETAIL, &[("database", database), ("table", table)])
}
