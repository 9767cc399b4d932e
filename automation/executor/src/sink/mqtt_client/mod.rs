//! The MQTT client of the sink, the rule node and the source, for versions 3.1.1 and 5.
//!
//! A [`Connector`] opens a [`Connection`] to a [`Broker`]. The codec and [`KeepAlive`] do no I/O. What is published or
//! subscribed, and when to reconnect, is up to the caller.

mod broker;
mod connection;
mod connector;
mod decode;
pub(crate) mod encode;
mod keep_alive;

pub(crate) use self::broker::{Broker, Version, client_id, is_forbidden, reconnect_period};
pub(crate) use self::connection::Connection;
pub(crate) use self::connector::Connector;
#[cfg(test)]
pub(crate) use self::decode::CUT_BYTES;
pub(crate) use self::decode::{Decoder, Delivery, Incoming, Limits, Reply};
pub(crate) use self::keep_alive::{KeepAlive, TICK, ticks};
