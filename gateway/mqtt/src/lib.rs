//! The MQTT 3.1.1 and 5 listener. docs/mqtt.md describes its behaviour.
//!
//! A publish is stored, then forwarded to the subscribers of this node and to the other nodes, then acknowledged.
//!
//! Each layer imports only those below it:
//!
//! 1. `server`: accepts sockets. `greeting` reads CONNECT, and `handshake` starts a `connection`, the task that drives a
//!    session. `http_api` is the device API on the HTTP port.
//! 2. `opening`, `subscribe`, `subscriptions`, `memberships`, `persistent`, `will`, `presence`, `device_requests`,
//!    `writes`, `socket`, `upload`, `websocket`: the parts of a connection that do I/O.
//! 3. `state`, `hub`, `subscribers`, `balancer`, `shared`, `devices`, `attributes`, `device_link`, `resends`, `interner`,
//!    `lost_wills`: what connections share.
//! 4. `session`: the protocol state, without I/O.
//! 5. `packet`, `mailbox`, `settings` and the limits.

mod attributes;
mod balancer;
mod certificate;
mod connection;
mod device_api;
mod device_link;
mod device_requests;
mod devices;
mod greeting;
mod handshake;
mod http_api;
mod hub;
mod interner;
mod lost_wills;
mod mailbox;
mod memberships;
mod opening;
mod packet;
mod persistent;
mod presence;
mod rate;
mod refusals;
mod resends;
mod server;
mod session;
mod settings;
mod shared;
mod socket;
mod state;
mod subscribe;
mod subscribers;
mod subscriptions;
mod throttle;
mod upload;
mod websocket;
mod will;
mod writes;

pub use greeting::MqttTransport;
pub use http_api::http_routes;
pub use server::MqttServer;
pub use settings::{HttpDevices, MqttIngest, MqttNumbers, MqttSettings};
