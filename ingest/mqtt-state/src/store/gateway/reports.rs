//! Divides the message of a gateway by the sub-devices that it is about.

use std::sync::Arc;

use ingest::RejectedValue;
use ingest::messages::{Rejections, json};
use mnode::MqttDevice;
use model::{Code, Error, Result};
use serde_json::Value as Json;

use crate::device_api::GatewayTopic;

/// What a message says about one device.
#[derive(Clone, Copy)]
pub(super) struct Report<'a> {
    pub name: &'a str,
    /// The device's type, which only a connect gives.
    pub kind: Option<&'a str>,
    /// Its telemetry or attributes, or else the whole message.
    pub body: &'a Json,
}

/// A report, and the device that it is about.
pub(super) type Served<'a> = (Report<'a>, Arc<MqttDevice>);

/// The reports in a message. A malformed entry is rejected, so that it adds no device.
pub(super) fn reports<'a>(
    topic: GatewayTopic,
    document: &'a Json,
    rejected: &mut Rejections,
) -> Vec<Report<'a>> {
    if !matches!(topic, GatewayTopic::Telemetry | GatewayTopic::Attributes) {
        return Vec::from_iter(Report::about_one(document, rejected));
    }
    let mut all = Vec::new();
    for (name, body) in json::object(document, rejected).into_iter().flatten() {
        let report = Report { name, kind: None, body };
        match body {
            Json::Null => {}
            Json::Object(_) => all.push(report),
            Json::Array(_) if topic == GatewayTopic::Telemetry => all.push(report),
            _ => report.reject(malformed("expected the values of a device under its name"), rejected),
        }
    }
    all
}

impl<'a> Report<'a> {
    /// For a message that names its device in the member `device`.
    pub fn about_one(document: &'a Json, rejected: &mut Rejections) -> Option<Self> {
        let members = json::object(document, rejected)?;
        let Some(name) = members.get("device").and_then(text) else {
            rejected.payload(document.to_string().as_bytes(), malformed("expected the string \"device\""));
            return None;
        };
        Some(Self { name, kind: members.get("type").and_then(text), body: document })
    }

    /// The id of the request, and the response as JSON text.
    pub fn rpc_response(&self) -> Result<(&'a str, String)> {
        let both = self.body.get("id").and_then(text).zip(self.body.get("data").map(Json::to_string));
        both.ok_or_else(|| malformed("an RPC response needs \"id\" and \"data\""))
    }

    pub fn reject(&self, reason: Error, rejected: &mut Rejections) {
        rejected.push(self.name, RejectedValue::new("", self.body.to_string().as_bytes(), reason));
    }

    /// Moves `own` to `all`, with this device as their table.
    pub fn adopt(&self, mut own: Rejections, all: &mut Rejections) {
        own.rename_tables(&|_| Some(self.name.to_owned()));
        all.append(own);
    }
}

/// ThingsBoard takes a number for a string.
fn text(value: &Json) -> Option<&str> {
    value.as_str().or_else(|| value.as_number().map(serde_json::Number::as_str))
}

fn malformed(detail: &str) -> Error {
    Error::with(Code::MqttPayload, detail)
        .hint("`tidemark manual mqtt-thingsboard` lists the messages of gateways")
}
