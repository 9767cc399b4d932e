//! The pages and their actions.

mod alerts;
mod dashboards;
mod devices;
mod integrations;
mod labels;
mod login;
mod not_found;
mod overview;
mod query;
mod rejected;
mod rules;
mod streams;
mod topics;

use axum::Router;
use gateway_http::Gateway;

pub(super) fn routes() -> Router<Gateway> {
    login::routes()
        .merge(overview::routes())
        .merge(dashboards::routes())
        .merge(query::routes())
        .merge(devices::routes())
        .merge(topics::routes())
        .merge(integrations::routes())
        .merge(alerts::routes())
        .merge(streams::routes())
        .merge(rules::routes())
        .merge(rejected::routes())
        .merge(not_found::routes())
}
