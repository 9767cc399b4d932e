//! The Query page.

use axum::Router;
use axum::response::Response;
use axum::routing::get;
use maud::html;

use crate::console::ui::Section;
use crate::console::web::Operator;
use crate::state::Gateway;

pub(super) fn routes() -> Router<Gateway> {
    Router::new().route(Section::Query.path(), get(page))
}

async fn page(operator: Operator) -> Response {
    operator.page(Section::Query, "Query", Ok(html! { h1 { "Query" } }))
}
