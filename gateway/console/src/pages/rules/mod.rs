//! The pages of rule chains and queues.

mod catalog;
mod chain;
mod chains;
mod connections;
mod document;
mod editor;
mod import;
mod input;
mod layout;
mod new_node;
mod node_panel;
mod node_types;
mod queue;
mod queues;
mod relations;
mod revision;
mod skip;

use axum::Router;
use axum::routing::{get, post};
use gateway_http::Gateway;

pub(super) use self::catalog::{change, in_time};
use self::layout::Tab;
pub(super) use self::layout::{expandable, matches_filter, name_filter, no_match, number, query_href};

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Tab::Chains.path(), get(chains::page))
        .route(import::PATH, post(import::import))
        .route(chains::CREATE, post(chains::create))
        .route(layout::CHAIN, get(chain::page))
        .route(chain::EXPORT, get(chain::export))
        .route(chain::DELETE, post(chain::delete))
        .route(editor::PATH, post(editor::save))
        .route(new_node::PATH, post(new_node::submit))
        .route(connections::PATH, post(connections::submit))
        .route(input::SET_ROOT, post(input::set_root))
        .route(input::BIND, post(input::bind))
        .route(input::UNBIND, post(input::unbind))
        .route(Tab::Queues.path(), get(queues::page))
        .route(layout::QUEUE, get(queue::page))
        .route(queue::RETRY, post(queue::retry))
        .route(skip::PATH, post(skip::skip))
}
