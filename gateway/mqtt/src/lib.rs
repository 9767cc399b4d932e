//! The MQTT 3.1.1 and 5 listener. docs/mqtt.md describes its behaviour.
//!
//! A publish is stored, then forwarded to the subscribers of this node and to the other nodes, then acknowledged.
//!
//! Each layer imports only those below it:
//!
//! 1. `server`, `handshake`, `greeting`, `connection`, `http_api`: accept sockets, read CONNECT, and start the task that
//!    drives a session. The last is the device API on the HTTP port.
//! 2. `opening`, `subscribe`, `subscriptions`, `memberships`, `will`, `persistent`, `presence`, `device_requests`,
//!    `writes`, `websocket`, `socket`, `upload`: the parts of a connection that do I/O.
//! 3. `state`, `hub`, `subscribers`, `balancer`, `shared`, `devices`, `attributes`, `device_link`, `resends`, `interner`,
//!    `lost_wills`, `refusals`: what connections share.
//! 4. `session`, `device_api`: the protocol state, without I/O.
//! 5. `peer`, `certificate`, `mailbox`, `packet`, `settings`, `rate`, `throttle`: clients, messages and limits.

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
mod peer;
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

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
