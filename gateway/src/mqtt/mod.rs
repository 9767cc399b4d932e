//! The MQTT 3.1.1 and 5 listener. docs/mqtt.md describes its behaviour.
//!
//! A publish is stored, then forwarded to the subscribers of this node and to the other nodes, then acknowledged.
//!
//! Each layer imports only those below it:
//!
//! 1. `server`: accepts sockets. `handshake` turns one into a `connection`, the task that drives a session.
//! 2. `subscriptions`, `will`, `presence`, `writes`, `socket`: the parts of a connection that do I/O.
//! 3. `state`, `hub`, `shared`, `attributes`, `devices`: what connections share.
//! 4. `session`: the protocol state, without I/O.
//! 5. `packet`, `mailbox`, `settings` and the limits.

mod attributes;
mod certificate;
mod connection;
mod device_api;
mod devices;
mod handshake;
mod hub;
mod mailbox;
mod packet;
mod presence;
mod rate;
mod server;
mod session;
mod settings;
mod shared;
mod socket;
mod state;
mod subscriptions;
mod throttle;
mod will;
mod writes;

pub use server::MqttServer;
pub use settings::{MqttIngest, MqttNumbers, MqttSettings};
