//! The Rules page.

use axum::Router;
use axum::response::Response;
use axum::routing::get;
use maud::html;

use crate::console::ui::Section;
use crate::console::web::Operator;
use crate::state::Gateway;

pub(super) fn routes() -> Router<Gateway> {
    Router::new().route(Section::Rules.path(), get(page))
}

async fn page(operator: Operator) -> Response {
    operator.page(Section::Rules, "Rules", Ok(html! { h1 { "Rules" } }))
}
