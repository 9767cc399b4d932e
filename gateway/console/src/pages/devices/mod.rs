//! The Devices pages: all series, MQTT devices, connections, sessions and mappings. Sources and rejected values share
//! their tabs.

mod connections;
mod layout;
mod mapping;
mod new_device;
mod registered;
mod series;
mod sessions;
mod statements;

use axum::Router;
use axum::routing::{get, post};
use gateway_http::Gateway;

pub(super) use self::layout::Tab;

const NEW_DEVICE: &str = "/console/device/new";
const NEW_TOKEN: &str = "/console/device/token";
const DROP_DEVICE: &str = "/console/device/drop";
const DROP_SESSION: &str = "/console/session/drop";

pub(super) fn routes() -> Router<Gateway> {
    Router::new()
        .route(Tab::Registered.path(), get(registered::page))
        .route(NEW_DEVICE, get(new_device::page).post(new_device::submit))
        .route(NEW_TOKEN, post(registered::replace_token))
        .route(DROP_DEVICE, post(registered::drop_device))
        .route(Tab::Connections.path(), get(connections::page))
        .route(Tab::Sessions.path(), get(sessions::page))
        .route(DROP_SESSION, post(sessions::drop_session))
        .merge(mapping::routes())
        .merge(series::routes())
}
