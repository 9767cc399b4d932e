//! What the routes of metric agents share with InfluxQL: the login, the statuses, and the databases that they create.

mod database;
mod failure;
mod influxdb;

use axum::http::request::Parts;
use engine::{Engine, Session};
use futures::future::BoxFuture;
use model::Result;

pub use self::database::{create_database, warn_if_unreplicated};
pub use self::failure::Failure;
pub use self::influxdb::{INFLUXDB_PREFIXES, INFLUXDB_VERSION, InfluxFailure, add_influxdb_version};
use crate::auth::Authorization;
use crate::params::Params;
use crate::server::Peer;

/// Takes credentials from InfluxDB's parameters `u` and `p`, or else from the `Authorization` header.
#[inline(never)]
pub fn authenticate<'a>(
    engine: &'a Engine,
    head: &'a Parts,
    params: &'a Params,
) -> BoxFuture<'a, Result<Session>> {
    Box::pin(async move {
        let authorization = match params.get("u").zip(params.get("p")) {
            Some((user, password)) => {
                Authorization::Password { user: user.into(), password: password.into() }
            }
            None => match Authorization::of(&head.headers)? {
                // InfluxDB's clients send the same setting as `Token` or as `Bearer`, depending on their version.
                Authorization::Token(token) => {
                    Authorization::password(&token).unwrap_or(Authorization::Token(token))
                }
                password => password,
            },
        };
        let peer = head.extensions.get().map(|Peer(address)| *address);
        // Agents drop a batch after a 401, and the user may be newer than this node's metadata.
        let session = engine.authenticate(authorization.credentials(), peer).await;
        session.map_err(|error| engine.retry_if_stale(error))
    })
}
