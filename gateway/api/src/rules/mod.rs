//! The REST API for queues and rule chains, with the routes and JSON shapes of ThingsBoard.

mod chains;
mod queues;

use axum::Router;
use gateway_http::Gateway;

pub(crate) fn routes() -> Router<Gateway> {
    chains::routes().merge(queues::routes())
}
