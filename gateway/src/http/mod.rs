//! What all HTTP routes share: connections, limits, credentials and the origin check.

mod auth;
mod body;
pub(crate) mod origin;
mod params;
mod response;
pub(crate) mod server;
mod socket;

pub(crate) use auth::{Authorization, AuthorizationError};
pub(crate) use body::read_body;
pub(crate) use params::{Params, parse_zone};
pub(crate) use response::{describe, json, refusal, status_of};
pub(crate) use server::Peer;
