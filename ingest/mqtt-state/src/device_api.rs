//! The topics of ThingsBoard's device API and gateway API.

use ingest::messages::{Rejections, json};
use model::mqtt::{Filter, Message};

const DEVICE_PREFIX: &str = "v1/devices/me/";
const GATEWAY_PREFIX: &str = "v1/gateway/";
/// The start of the short topics. Only some of the topics below it are reserved.
pub(crate) const SHORT_PREFIX: &str = "v2/";
const PROVISION_REQUEST: &str = "/provision/request";
/// The method with which ThingsBoard's SDKs ask for the limits of their connection.
const SESSION_LIMITS: &str = "getSessionLimits";
/// A longer payload is not searched for that method.
const SESSION_LIMITS_BYTES_MAX: usize = 1 << 10;

/// Reports changes of a device's shared attributes, in the long and in the short forms.
pub const ATTRIBUTE_TOPICS: [&str; 3] = ["v1/devices/me/attributes", "v2/a", "v2/a/j"];
/// Reports changes of the shared attributes of a gateway's sub-devices.
pub const GATEWAY_ATTRIBUTES: &str = "v1/gateway/attributes";
/// Carries the RPC requests for a gateway's sub-devices, and their responses.
pub const GATEWAY_RPC: &str = "v1/gateway/rpc";
const GATEWAY_ATTRIBUTES_REQUEST: &str = "v1/gateway/attributes/request";
const GATEWAY_ATTRIBUTES_RESPONSE: &str = "v1/gateway/attributes/response";

/// How a topic with a request id is spelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicForm {
    /// Under `v1/devices/me/`.
    #[default]
    Long,
    /// Under `v2/`.
    Short,
    /// Under `v2/`, with the level `j` for JSON.
    ShortJson,
}

impl TopicForm {
    /// In order of preference.
    pub const ALL: [Self; 3] = [Self::Long, Self::Short, Self::ShortJson];

    /// The topic of an RPC request.
    #[must_use]
    pub fn rpc_request(self, id: &str) -> String {
        self.topic("rpc/request", "r/req", id)
    }

    /// The topic of an RPC response.
    #[must_use]
    pub fn rpc_response(self, id: &str) -> String {
        self.topic("rpc/response", "r/res", id)
    }

    fn attribute_response(self, id: &str) -> String {
        self.topic("attributes/response", "a/res", id)
    }

    fn topic(self, long: &str, short: &str, id: &str) -> String {
        match self {
            Self::Long => format!("{DEVICE_PREFIX}{long}/{id}"),
            Self::Short => format!("{SHORT_PREFIX}{short}/{id}"),
            Self::ShortJson => format!("{SHORT_PREFIX}{short}/j/{id}"),
        }
    }
}

/// A topic of the device API or the gateway API, by what a publish to it means. A string is the id of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApiTopic<'a> {
    Telemetry,
    Attributes,
    AttributeRequest(TopicForm, &'a str),
    RpcRequest(TopicForm, &'a str),
    RpcResponse(&'a str),
    Gateway(GatewayTopic),
    /// ThingsBoard has this feature, and Tidemark lacks it.
    Unsupported(&'static str),
    Protobuf,
    /// It is reserved, and a publish to it means nothing.
    Other,
}

/// The topics on which a gateway reports about its sub-devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GatewayTopic {
    Connect,
    Disconnect,
    Telemetry,
    Attributes,
    RpcResponse,
}

impl<'a> ApiTopic<'a> {
    /// `None` for an ordinary topic. To all but gateways, those of the gateway API are ordinary.
    pub fn of(topic: &'a str, is_gateway: bool) -> Option<Self> {
        if let Some(rest) = topic.strip_prefix(DEVICE_PREFIX) {
            return Some(Self::long(rest));
        }
        if let Some(rest) = topic.strip_prefix(SHORT_PREFIX) {
            return Self::short(rest);
        }
        Some(match topic.strip_prefix(GATEWAY_PREFIX).filter(|_| is_gateway)? {
            "connect" => Self::Gateway(GatewayTopic::Connect),
            "disconnect" => Self::Gateway(GatewayTopic::Disconnect),
            "telemetry" => Self::Gateway(GatewayTopic::Telemetry),
            "attributes" => Self::Gateway(GatewayTopic::Attributes),
            "rpc" => Self::Gateway(GatewayTopic::RpcResponse),
            "claim" => Self::Unsupported("claiming"),
            _ => Self::Other,
        })
    }

    fn long(rest: &'a str) -> Self {
        match rest {
            "telemetry" => Self::Telemetry,
            "attributes" => Self::Attributes,
            "claim" => Self::Unsupported("claiming"),
            _ => match three_levels(rest) {
                Some(("attributes", "request", id)) => Self::AttributeRequest(TopicForm::Long, id),
                Some(("rpc", "request", id)) => Self::RpcRequest(TopicForm::Long, id),
                Some(("rpc", "response", id)) => Self::RpcResponse(id),
                _ => Self::Other,
            },
        }
    }

    fn short(rest: &'a str) -> Option<Self> {
        const UPDATES: ApiTopic<'static> = ApiTopic::Unsupported("firmware and software updates");
        let (first, second, id) = match rest {
            "t" | "t/j" => return Some(Self::Telemetry),
            "a" | "a/j" => return Some(Self::Attributes),
            "t/p" | "a/p" => return Some(Self::Protobuf),
            "fw/error" | "sw/error" => return Some(UPDATES),
            _ => three_levels(rest)?,
        };
        let (form, bare_id) =
            id.strip_prefix("j/").map_or((TopicForm::Short, id), |id| (TopicForm::ShortJson, id));
        Some(match (first, second) {
            ("fw" | "sw", "request" | "response") => UPDATES,
            ("a" | "r", "req" | "res") if id.starts_with("p/") => Self::Protobuf,
            ("a", "req") => Self::AttributeRequest(form, bare_id),
            ("a", "res") => Self::Other,
            ("r", "req") => Self::RpcRequest(form, bare_id),
            ("r", "res") => Self::RpcResponse(bare_id),
            _ => return None,
        })
    }
}

/// The first two levels, and the rest.
fn three_levels(topic: &str) -> Option<(&str, &str, &str)> {
    let (first, rest) = topic.split_once('/')?;
    rest.split_once('/').map(|(second, rest)| (first, second, rest))
}

/// Whether a topic or filter is reserved for the device API.
#[must_use]
pub fn is_device_api(topic: &str) -> bool {
    ApiTopic::of(topic, false).is_some()
}

pub(crate) fn is_gateway_api(topic: &str) -> bool {
    topic.starts_with(GATEWAY_PREFIX)
}

/// Whether ThingsBoard gives the topic a meaning. Its clients rarely notice that a publish was refused.
#[must_use]
pub fn is_thingsboard_topic(topic: &str) -> bool {
    ApiTopic::of(topic, true).is_some() || topic == PROVISION_REQUEST
}

/// Whether a filter under `v2/` matches a topic on which the server sends to a device.
pub(crate) fn matches_short_topic(filter: &Filter) -> bool {
    // The last level stands for any id, so that a filter may name one.
    let id = filter.as_str().rsplit('/').next().filter(|id| *id != "#").unwrap_or("+");
    let topics = |form: TopicForm| [form.rpc_request(id), form.rpc_response(id), form.attribute_response(id)];
    filter.as_str().starts_with(SHORT_PREFIX)
        && (ATTRIBUTE_TOPICS.iter().any(|topic| filter.matches(topic))
            || TopicForm::ALL.into_iter().flat_map(topics).any(|topic| filter.matches(&topic)))
}

/// A publish that the server answers instead of storing it. A string is the id of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiRequest<'a> {
    /// For the device's own attributes.
    Attributes(TopicForm, &'a str),
    /// For those of a gateway's sub-device.
    SubDeviceAttributes,
    /// For the limits of the connection.
    SessionLimits(TopicForm, &'a str),
}

impl<'a> ApiRequest<'a> {
    /// `None` for any other message.
    #[must_use]
    pub fn of(message: &'a Message, is_gateway: bool) -> Option<Self> {
        match ApiTopic::of(&message.topic, is_gateway)? {
            ApiTopic::AttributeRequest(form, id) => Some(Self::Attributes(form, id)),
            ApiTopic::RpcRequest(form, id) if asks_for_limits(&message.payload) => {
                Some(Self::SessionLimits(form, id))
            }
            _ => (message.topic == GATEWAY_ATTRIBUTES_REQUEST).then_some(Self::SubDeviceAttributes),
        }
    }

    /// The topic of the answer.
    #[must_use]
    pub fn response_topic(self) -> String {
        match self {
            Self::Attributes(form, id) => form.attribute_response(id),
            Self::SubDeviceAttributes => GATEWAY_ATTRIBUTES_RESPONSE.to_owned(),
            Self::SessionLimits(form, id) => form.rpc_response(id),
        }
    }
}

fn asks_for_limits(payload: &[u8]) -> bool {
    payload.len() <= SESSION_LIMITS_BYTES_MAX
        && json::parse_lenient(payload, &mut Rejections::default())
            .is_ok_and(|request| request.get("method").is_some_and(|method| method == SESSION_LIMITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_short_topics_that_exist_are_reserved() {
        let reserved =
            "t t/j t/p a a/j a/p a/req/1 a/res/j/+ r/req/p/1 r/res/# fw/request/1/chunk/0 sw/error";
        let ordinary = "# + t/x temperature a/b a/req r r/x/1 fw fw/version/1 things/a/req/1";
        for (all, is_reserved) in [(reserved, true), (ordinary, false)] {
            for topic in all.split(' ') {
                assert_eq!(is_device_api(&format!("v2/{topic}")), is_reserved, "{topic}");
            }
        }
        for (filter, is_match) in
            [("v2/#", true), ("v2/+", true), ("v2/+/res/7", true), ("v2/x/#", false), ("#", false)]
        {
            assert_eq!(matches_short_topic(&filter.parse().unwrap()), is_match, "{filter}");
        }
    }

    #[test]
    fn a_request_is_answered_in_its_own_form() {
        let limits = "{method:getSessionLimits}";
        for (topic, payload, is_gateway, response) in [
            ("v1/devices/me/attributes/request/1", "", false, Some("v1/devices/me/attributes/response/1")),
            ("v2/a/req/2", "", false, Some("v2/a/res/2")),
            ("v2/a/req/j/3", "", false, Some("v2/a/res/j/3")),
            ("v2/a/req/p/4", "", false, None),
            ("v2/r/req/5", limits, false, Some("v2/r/res/5")),
            ("v2/r/req/5", "{method:other,params:getSessionLimits}", false, None),
            (GATEWAY_ATTRIBUTES_REQUEST, "", true, Some(GATEWAY_ATTRIBUTES_RESPONSE)),
            (GATEWAY_ATTRIBUTES_REQUEST, "", false, None),
        ] {
            let message = Message { topic: topic.into(), payload: payload.into(), ..Message::default() };
            let found = ApiRequest::of(&message, is_gateway).map(ApiRequest::response_topic);
            assert_eq!(found.as_deref(), response, "{topic}");
        }
    }
}
