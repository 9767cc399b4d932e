//! MQTT over WebSocket (MQTT 5, section 6): `upgrade` answers the HTTP request, and `stream` hides the frames.

mod stream;
mod upgrade;

pub(super) use self::upgrade::upgrade;
