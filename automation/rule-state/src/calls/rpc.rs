//! The calls of the RPC nodes.

use std::time::Duration;

use model::rules::{Originator, Reply};
use model::{Code, Error, Result};
use rand::RngExt as _;
use routing::relay::rpc::DeviceRequest;

use crate::service::RuleState;

/// Without `timeout_ms` the request is one-way.
pub(super) async fn request(
    rules: &RuleState,
    to: &Originator,
    body: &str,
    timeout_ms: Option<u32>,
) -> Result<Reply> {
    let request = DeviceRequest {
        node: rules.engine.cluster().id(),
        random: rand::rng().random(),
        device: device_name(rules, to)?,
        body,
        patience: timeout_ms.map(|ms| Duration::from_millis(ms.into())),
    };
    let response = tokio::select! {
        biased;
        () = rules.engine.shutting_down() => return Err(Error::of(Code::ShuttingDown)),
        response = rules.relay.call_device(request) => response?,
    };
    match response.map(String::from_utf8) {
        None => Ok(Reply::Done),
        Some(Ok(text)) => Ok(Reply::Json(text)),
        Some(Err(_)) => Err(Error::with(Code::NodeFailed, "the device's response is not UTF-8")
            .hint("have the device respond with JSON")),
    }
}

pub(super) async fn reply(rules: &RuleState, to: &Originator, request_id: &str, body: &str) -> Result<Reply> {
    rules.relay.answer_device(device_name(rules, to)?, request_id, body).await.map(|()| Reply::Done)
}

/// The privileges were checked for the originator's database, so the device has to belong to it.
fn device_name<'a>(rules: &RuleState, originator: &'a Originator) -> Result<&'a str> {
    let Originator { database, name, .. } = originator;
    if rules.engine.metadata().mqtt().device(name).is_some_and(|device| device.database == *database) {
        return Ok(name);
    }
    Err(Error::text(
        Code::DeviceUnreachable,
        format!("the table has no MQTT device: table={database}.{name}"),
    )
    .hint("run CREATE MQTT DEVICE"))
}
