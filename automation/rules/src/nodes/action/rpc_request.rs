//! `rpc call request`: sends an RPC request to a device, and passes on its response.

use std::sync::Arc;

use async_trait::async_trait;
use model::rules::{Call, Message, Reply};
use model::{Code, Error, Result};
use serde_json::json;

use crate::nodes::common::data::{self, NS_PER_MS, failed};
use crate::nodes::common::storage::require_device;
use crate::{Context, Node, Output, Setup};

const TIMEOUT_SECONDS_MAX: u32 = 3_600;

struct RpcRequest {
    timeout_ms: u32,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let seconds = setup.config.integer("timeoutInSeconds", 1..=TIMEOUT_SECONDS_MAX)?.unwrap_or(60);
    Ok(Box::new(RpcRequest { timeout_ms: seconds * 1_000 }))
}

#[async_trait]
impl Node for RpcRequest {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let body = body(&message)?;
        let start_ms = cx.services.now_ns() / NS_PER_MS;
        let timeout_ms = self.timeout_ms(&message, start_ms)?;
        let is_one_way = message.metadata.get("oneway").is_some_and(|text| text.eq_ignore_ascii_case("true"));
        let originator = Arc::clone(&message.originator);
        let result = match timeout_ms {
            0 => Err(Error::with(Code::DeviceUnreachable, "the request has expired")),
            _ => cx.call(Call::RpcRequest { originator, body, is_one_way, timeout_ms }).await,
        };
        Ok(match result {
            Ok(Reply::Json(response)) => Output::success(message.with_data(response)),
            Ok(_) => Output::success(message.with_data("{}")),
            Err(error) => {
                let waited_ms = cx.services.now_ns() / NS_PER_MS - start_ms;
                let name = match error.code() {
                    Code::DeviceUnreachable if waited_ms >= timeout_ms.into() => "TIMEOUT",
                    Code::DeviceUnreachable => "NO_ACTIVE_CONNECTION",
                    _ => "INTERNAL",
                };
                Output::Failure(message.with_data(json!({"error": name}).to_string()), error)
            }
        })
    }

    /// A device may take longer than a pack's timeout. A malformed request fails within its pack.
    fn acknowledges(&self, message: &Message) -> bool {
        body(message).is_ok()
    }
}

impl RpcRequest {
    /// The time until the metadata `expirationTime`, or else the configured one.
    fn timeout_ms(&self, message: &Message, now_ms: i64) -> Result<u32> {
        let Some(text) = message.metadata.get("expirationTime").filter(|text| !text.is_empty()) else {
            return Ok(self.timeout_ms);
        };
        let end_ms: i64 =
            text.parse().map_err(|_| failed("metadata.expirationTime must be an integer of milliseconds"))?;
        let left_ms = u32::try_from(end_ms.saturating_sub(now_ms).max(0)).unwrap_or(u32::MAX);
        Ok(left_ms.min(TIMEOUT_SECONDS_MAX * 1_000))
    }
}

/// What the device receives.
fn body(message: &Message) -> Result<String> {
    require_device(&message.originator)?;
    let members = data::object(message)?;
    match (members.get("method").filter(|method| method.is_string()), members.get("params")) {
        (Some(method), Some(params)) => Ok(json!({"method": method, "params": params}).to_string()),
        _ => Err(failed("the data must have a string in method, and params")),
    }
}
