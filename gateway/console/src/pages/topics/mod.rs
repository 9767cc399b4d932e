//! Topics and consumer groups: the lists, a page for each, and the forms that change them.

mod create;
mod definition;
mod group;
mod group_table;
mod lag;
mod links;
mod list;
mod removal;
mod reset;
mod state;
mod tail;
mod topic;

use axum::Router;
use axum::routing::{get, post};
use gateway_http::Gateway;

use crate::ui::Section;

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Section::Topics.path(), get(list::page))
        .route(links::CREATE, get(create::page).post(create::submit))
        .route(links::TOPIC, get(topic::page))
        .route(links::TAIL, get(tail::poll))
        .route(links::DROP_TOPIC, post(removal::drop_topic))
        .route(links::GROUP, get(group::page))
        .route(links::RESET, post(reset::submit))
        .route(links::DROP_GROUP, post(removal::drop_group))
}
