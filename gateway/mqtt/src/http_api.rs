//! ThingsBoard's HTTP device API. A request becomes the message that the device would publish, so the store treats both alike.
//!
//! The token is part of the path, so nothing here may log the URI.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::{CACHE_CONTROL, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router};
use futures::FutureExt as _;
use gateway_http::{BodyLimit, Gateway, Params, Peer, read_body_within, refusal, status_of};
use ingest::messages::{Rejections, bad_payload, json};
use model::mqtt::Message;
use model::{Clock as _, Code, Error, ErrorKind, Result};
use parking_lot::Mutex;
use services::{MqttLogin, Publisher};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::rate::{DeviceRates, Rate};
use super::settings::MqttSettings;
use super::throttle::FailedLogins;
use super::writes::GRACE;

const TELEMETRY: &str = "v1/devices/me/telemetry";
const ATTRIBUTES: &str = "v1/devices/me/attributes";
const ATTRIBUTE_REQUEST: &str = "v1/devices/me/attributes/request/0";
/// Shows in the rejected log, and to integrations.
const CLIENT_ID: &str = "http";

struct Api {
    settings: MqttSettings,
    closed: Option<Error>,
    failed_logins: Mutex<FailedLogins>,
    /// `None` without a `client_rate`.
    rates: Option<Mutex<DeviceRates>>,
}

/// The routes of the device API on the HTTP port. `settings` must have passed [`MqttSettings::check`].
/// With `closed`, every request gets that error before its token is looked at.
#[inline(never)]
pub fn http_routes(settings: MqttSettings, closed: Option<Error>) -> Router<Gateway> {
    let rate = Rate::parse(&settings.client_rate).filter(|_| !settings.client_rate.is_empty());
    let rates = rate.map(|rate| Mutex::new(DeviceRates::new(rate)));
    Router::new()
        .route("/api/v1/{token}/telemetry", post(post_telemetry))
        .route("/api/v1/{token}/attributes", post(post_attributes).get(get_attributes))
        .route_layer(Extension(Arc::new(Api { settings, closed, failed_logins: Mutex::default(), rates })))
}

async fn post_telemetry(
    State(gateway): State<Gateway>,
    Extension(api): Extension<Arc<Api>>,
    Extension(Peer(address)): Extension<Peer>,
    Path(token): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Failure> {
    let publisher = api.admit(&gateway, address, &token).await?;
    api.publish(&gateway, &publisher, TELEMETRY, &headers, body).await?;
    Ok(StatusCode::OK)
}

async fn post_attributes(
    State(gateway): State<Gateway>,
    Extension(api): Extension<Arc<Api>>,
    Extension(Peer(address)): Extension<Peer>,
    Path(token): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Failure> {
    let publisher = api.admit(&gateway, address, &token).await?;
    api.publish(&gateway, &publisher, ATTRIBUTES, &headers, body).await?;
    Ok(StatusCode::OK)
}

async fn get_attributes(
    State(gateway): State<Gateway>,
    Extension(api): Extension<Arc<Api>>,
    Extension(Peer(address)): Extension<Peer>,
    Path(token): Path<String>,
    uri: Uri,
) -> Result<Response, Failure> {
    let (publisher, params) = (api.admit(&gateway, address, &token).await?, Params::of(&uri));
    let keys =
        serde_json::json!({"clientKeys": params.get("clientKeys"), "sharedKeys": params.get("sharedKeys")});
    let request = message(&gateway, ATTRIBUTE_REQUEST, keys.to_string().into_bytes());
    let reply = gateway.services.mqtt.store().attributes(&publisher, &request);
    let reply = timeout(api.settings.timeout(), reply).await.map_err(|_| api.settings.timed_out())??;
    let reply = reply.ok_or_else(|| {
        Error::with(Code::InvalidParameters, "clientKeys and sharedKeys are too long")
            .hint("name fewer keys, or none to get all")
    })?;
    Ok(([(CACHE_CONTROL, "no-store")], gateway_http::json(StatusCode::OK, reply)).into_response())
}

impl Api {
    /// Authenticates a device, and counts its request against `client_rate`.
    async fn admit(
        &self,
        gateway: &Gateway,
        address: SocketAddr,
        token: &str,
    ) -> Result<Arc<Publisher>, Failure> {
        if let Some(error) = &self.closed {
            return Err(error.clone().into());
        }
        self.check_address(address)?;
        gateway.engine.await_metadata().await?;
        // Without a password, only a device can log in.
        let login = MqttLogin {
            certificate_cn: None,
            user: Some(token),
            password: None,
            allow_anonymous: false,
            peer: Some(address),
        };
        let client = gateway.services.mqtt.log_in(login).await;
        // Checked again, so that attempts which began together do not all learn their result.
        self.check_address(address)?;
        let client = client.inspect_err(|error| {
            if self.settings.ip_limits && error.code().kind() == ErrorKind::Denied {
                self.failed_logins.lock().record(address.ip(), Instant::now());
            }
        })?;
        let (publisher, now) = (client.publisher(), Instant::now());
        let rate = self.rates.as_ref().zip(publisher.device_name());
        if let Some(until) = rate.and_then(|(rates, device)| rates.lock().take(device, now)) {
            let detail = format!("sending too fast: client_rate={}", self.settings.client_rate);
            let error = Error::with(Code::MqttLimit, detail).hint("send less often, or raise client_rate");
            return Err(Failure::TooMany {
                error: Box::new(error),
                wait_s: until.duration_since(now).as_secs() + 1,
            });
        }
        Ok(publisher)
    }

    fn check_address(&self, address: SocketAddr) -> Result<(), Failure> {
        if self.settings.ip_limits && self.failed_logins.lock().is_blocked(address.ip(), Instant::now()) {
            let error = Error::with(Code::MqttLimit, "too many failed logins from this address")
                .hint("wait a minute");
            return Err(Failure::TooMany { error: Box::new(error), wait_s: 60 });
        }
        Ok(())
    }

    /// Returns once the message is durable. A malformed one is submitted too, so that it reaches the rejected log.
    async fn publish(
        &self,
        gateway: &Gateway,
        publisher: &Arc<Publisher>,
        topic: &str,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<()> {
        let limit =
            BodyLimit { setting: "max_packet_bytes", bytes_max: self.settings.max_packet_bytes as usize };
        // It keeps its memory reserved until the end.
        let body = read_body_within(gateway, headers, body, limit).await?;
        let shape = check_shape(topic, &body);
        let (messages, stop) =
            (vec![Arc::new(message(gateway, topic, body.to_vec()))], Arc::new(Notify::new()));
        let queueing =
            gateway.services.mqtt.store().submit_until(publisher, messages, false, Arc::clone(&stop));
        let mut stored = pin!(queueing.flatten().flatten());
        let results = match timeout(self.settings.timeout(), stored.as_mut()).await {
            Ok(results) => results,
            // Rows that are queued already will be stored, so a resend would double them.
            Err(_) => {
                stop.notify_one();
                let results = timeout(GRACE, stored.as_mut()).await.ok();
                let is_stopped = |result: &Result<()>| {
                    result.as_ref().is_err_and(|error| error.code() == Code::Overloaded)
                };
                results
                    .filter(|results| !results.iter().any(is_stopped))
                    .ok_or_else(|| self.settings.timed_out())?
            }
        };
        results.into_iter().collect::<Result<()>>().and(shape)
    }
}

fn message(gateway: &Gateway, topic: &str, payload: Vec<u8>) -> Message {
    let (client_id, received_ns) = (CLIENT_ID.into(), gateway.engine.clock().now_ns());
    Message { topic: topic.to_owned(), payload, qos: 1, client_id, received_ns, ..Message::default() }
}

/// Fails for a body of which nothing can be stored because of its form. A bad value beside good ones is no failure.
fn check_shape(topic: &str, body: &[u8]) -> Result<()> {
    if json::flat_object(body).is_some() {
        return Ok(());
    }
    let document = json::parse_lenient(body, &mut Rejections::default())?;
    let is_valid = match document.as_array().filter(|_| topic == TELEMETRY) {
        Some(entries) => entries.is_empty() || entries.iter().any(serde_json::Value::is_object),
        None => document.is_object(),
    };
    if is_valid { Ok(()) } else { Err(bad_payload("expected a JSON object")) }
}

enum Failure {
    Refused(Box<Error>),
    TooMany { error: Box<Error>, wait_s: u64 },
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Refused(Box::new(error))
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Self::Refused(error) => refusal(status_of(&error), &error),
            Self::TooMany { error, wait_s } => {
                let response = refusal(StatusCode::TOO_MANY_REQUESTS, &error);
                ([(RETRY_AFTER, wait_s.to_string())], response).into_response()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_body_without_an_object_is_refused() {
        for (body, is_telemetry, is_attributes) in [
            (r#"{"a": 1}"#, true, true),
            ("{a:1}", true, true),
            ("{}", true, true),
            (r#"[7, {"a": 1}]"#, true, false),
            ("[]", true, false),
            ("[7]", false, false),
            ("7", false, false),
            (r#"{"a": 1"#, false, false),
            ("", false, false),
        ] {
            let found = [TELEMETRY, ATTRIBUTES].map(|topic| check_shape(topic, body.as_bytes()).is_ok());
            assert_eq!(found, [is_telemetry, is_attributes], "{body}");
        }
    }
}
