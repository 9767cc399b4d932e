//! Answers the requests of the device API and the gateway API.

use model::Result;
use model::mqtt::{Message, Properties};
use serde_json::json;
use services::ApiRequest;
use tokio::time::timeout;

use super::peer::Peer;
use super::settings::MqttSettings;
use super::state::State;

/// The SDKs divide telemetry by the announced size. This much stays within the limits of a decoded message.
const ANNOUNCED_PAYLOAD_BYTES_MAX: u32 = 512 << 10;

/// Sends the reply, if the request has one and the connection has subscribed to it.
pub(super) async fn answer(state: &State, peer: &Peer, message: &Message) -> Result<()> {
    let (publisher, is_gateway) = (&peer.publisher, peer.publisher.is_gateway());
    let Some(request) = ApiRequest::of(message, is_gateway) else { return Ok(()) };
    let reply = async {
        match request {
            ApiRequest::Attributes(..) => state.store.attributes(publisher, message).await,
            ApiRequest::SubDeviceAttributes => state.store.sub_device_attributes(publisher, message).await,
            ApiRequest::SessionLimits(..) => Ok(Some(session_limits(&state.settings, is_gateway))),
        }
    };
    let reply = timeout(state.settings.timeout(), reply).await.map_err(|_| state.timed_out())??;
    if let Some((payload, link)) = reply.zip(state.devices.link(publisher)) {
        let correlation_data = message.properties.correlation_data.clone();
        link.send(
            &[request.response_topic().as_str()],
            &payload,
            Properties { correlation_data, ..Properties::default() },
        );
    }
    Ok(())
}

fn session_limits(settings: &MqttSettings, is_gateway: bool) -> Vec<u8> {
    let rate = Some(&settings.client_rate).filter(|rate| !rate.is_empty());
    let rates = json!({"messages": rate, "telemetryMessages": rate, "telemetryDataPoints": null});
    let mut limits = json!({
        // Half, because the Python SDK does not count quotes and commas.
        "maxPayloadSize": (settings.max_packet_bytes / 2).min(ANNOUNCED_PAYLOAD_BYTES_MAX),
        "maxInflightMessages": settings.receive_maximum,
        "rateLimits": rates,
    });
    if let Some(limits) = limits.as_object_mut().filter(|_| is_gateway) {
        limits.insert("gatewayRateLimits".into(), rates);
    }
    limits.to_string().into_bytes()
}
