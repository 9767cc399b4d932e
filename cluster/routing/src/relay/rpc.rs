//! Remote procedure calls between rule chains and devices, which may be connected to any node.
//!
//! A request is offered to the listeners of all nodes. Its id ends in the id of the node that waits, so the node that
//! gets the response knows where to pass it.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use model::mqtt::Message;
use model::{Code, DnodeId, Error, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::MqttRelay;
use super::protocol::{CALL_TIMEOUT, RelayReply, RelayRequest};

/// The topic of a request in either direction, followed by its id.
pub const REQUEST_TOPIC: &str = "v1/devices/me/rpc/request/";
/// The topic of a response in either direction, followed by the id of the request.
pub const RESPONSE_TOPIC: &str = "v1/devices/me/rpc/response/";
/// The most requests of one node that wait for a response.
const WAITING_MAX: usize = 10_000;
const REQUEST_ID_BYTES_MAX: usize = 64;
const BODY_BYTES_MAX: usize = 1 << 20;
/// The distance between two request ids of a node.
const ID_STEP: u32 = 1_000;
/// Devices read an id as a signed 32-bit integer.
const SEQUENCES: u32 = i32::MAX.unsigned_abs() / ID_STEP;

/// The devices that are connected to this node.
pub trait DeviceSender: Send + Sync {
    /// Queues a message for each connection of the device that has subscribed to its topic, and returns whether there
    /// was one. That includes the short forms of the topic, and the gateways of a sub-device. It must not block.
    fn send(&self, device: &str, message: &Arc<Message>) -> bool;
}

#[derive(Default)]
pub(super) struct Calls {
    devices: OnceLock<Arc<dyn DeviceSender>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Starts at random, so that a late response is unlikely to match a request after a restart.
    sequence: Option<u32>,
    /// By request id, with the name of the device.
    waiting: HashMap<u32, (String, oneshot::Sender<Vec<u8>>)>,
}

/// Holds a request id until it is dropped.
struct Waiting<'a> {
    calls: &'a Calls,
    id: u32,
    response: oneshot::Receiver<Vec<u8>>,
}

impl Calls {
    pub fn send(&self, device: &str, message: &Arc<Message>) -> bool {
        self.devices.get().is_some_and(|devices| devices.send(device, message))
    }

    /// Returns whether a request to this device was waiting.
    pub fn complete(&self, device: &str, id: u32, payload: &[u8]) -> bool {
        let waiting = &mut self.state.lock().waiting;
        waiting.get(&id).is_some_and(|(asked, _)| asked == device)
            && waiting.remove(&id).is_some_and(|(_, sender)| sender.send(payload.to_vec()).is_ok())
    }

    fn begin(&self, node: DnodeId, random: u32, device: &str) -> Result<Waiting<'_>> {
        let mut state = self.state.lock();
        if state.waiting.len() >= WAITING_MAX {
            let detail = format!("too many RPC requests wait for a response: limit={WAITING_MAX}");
            return Err(
                Error::with(Code::RuleLimit, detail).hint("lower timeoutInSeconds, or send one-way requests")
            );
        }
        let id = loop {
            let sequence = (state.sequence.unwrap_or(random) % SEQUENCES + 1) % SEQUENCES;
            state.sequence = Some(sequence);
            let id = sequence * ID_STEP + node.0 % ID_STEP;
            if !state.waiting.contains_key(&id) {
                break id;
            }
        };
        let (sender, response) = oneshot::channel();
        state.waiting.insert(id, (device.to_owned(), sender));
        Ok(Waiting { calls: self, id, response })
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.calls.state.lock().waiting.remove(&self.id);
    }
}

/// A request from this node to a device.
pub struct DeviceRequest<'a> {
    /// This node.
    pub node: DnodeId,
    /// A random number, from which the first request id is derived.
    pub random: u32,
    /// The device's name.
    pub device: &'a str,
    /// The payload.
    pub body: &'a str,
    /// How long to wait for the response. `None` for a one-way request.
    pub patience: Option<Duration>,
}

impl MqttRelay {
    /// Lets rule chains reach the devices that are connected to this node.
    pub fn attach_devices(&self, devices: Arc<dyn DeviceSender>) {
        self.calls.devices.get_or_init(|| devices);
    }

    /// Sends a request and returns the device's response, or `None` if it is one-way.
    #[inline(never)]
    pub fn call_device<'a>(&'a self, request: DeviceRequest<'a>) -> BoxFuture<'a, Result<Option<Vec<u8>>>> {
        Box::pin(async move {
            let DeviceRequest { node, random, device, body, patience } = request;
            let mut waiting = self.calls.begin(node, random, device)?;
            self.send_to_device(device, format!("{REQUEST_TOPIC}{}", waiting.id), body).await?;
            let Some(patience) = patience else { return Ok(None) };
            let response = timeout(patience, &mut waiting.response).await.ok().and_then(Result::ok);
            response.map(Some).ok_or_else(|| {
                Error::with(
                    Code::DeviceUnreachable,
                    format_args!("device={device} timeout_ms={}", patience.as_millis()),
                )
                .hint(format!("have the device publish to {RESPONSE_TOPIC}ID, or raise timeoutInSeconds"))
            })
        })
    }

    /// Answers a request of a device.
    #[inline(never)]
    pub fn answer_device<'a>(
        &'a self,
        device: &'a str,
        request_id: &'a str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            check_request_id(request_id)?;
            self.send_to_device(device, format!("{RESPONSE_TOPIC}{request_id}"), body).await
        })
    }

    /// Passes a device's response to the request that waits for it, and returns whether there was one.
    #[inline(never)]
    pub fn pass_response<'a>(
        &'a self,
        device: &'a str,
        request_id: &'a str,
        payload: &'a [u8],
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Ok(id) = request_id.parse::<u32>() else { return false };
            let request =
                || RelayRequest::RpcResponse { device: device.to_owned(), id, payload: payload.to_vec() };
            self.calls.complete(device, id, payload)
                || self.offer(|peer| peer.0 % ID_STEP == id % ID_STEP, request).await
        })
    }

    async fn send_to_device(&self, device: &str, topic: String, body: &str) -> Result<()> {
        if body.len() > BODY_BYTES_MAX {
            let detail = format!("the RPC is too large: bytes={} limit={BODY_BYTES_MAX}", body.len());
            return Err(Error::with(Code::RuleLimit, detail).hint("send less data"));
        }
        let message = Arc::new(Message { topic, payload: body.into(), ..Message::default() });
        let request = || RelayRequest::ToDevice { device: device.to_owned(), message: Arc::clone(&message) };
        // A device that has moved to another node may still have a dead connection here.
        if self.calls.send(device, &message) | self.offer(|_| true, request).await {
            return Ok(());
        }
        let filter = message.topic.rsplit_once('/').map_or("", |(start, _)| start);
        Err(Error::text(
            Code::DeviceUnreachable,
            format!("the device has no connection for RPC: device={device}"),
        )
        .hint(format!("connect it, and subscribe to {filter}/+, or its gateway to v1/gateway/rpc")))
    }

    /// Calls the online nodes that `is_asked` selects, and returns whether one of them has taken the request.
    async fn offer(&self, is_asked: impl Fn(DnodeId) -> bool, request: impl Fn() -> RelayRequest) -> bool {
        let Some(sender) = &self.sender else { return false };
        let transport = &sender.transport;
        let calls = FuturesUnordered::new();
        for peer in transport.peers() {
            if is_asked(peer) && transport.is_online(peer) {
                calls.push(timeout(CALL_TIMEOUT, transport.call(peer, request())));
            }
        }
        let replies: Vec<_> = calls.collect().await;
        replies.iter().any(|reply| matches!(reply, Ok(Ok(RelayReply::Delivered))))
    }
}

/// Checks that a request id is valid as the last level of a topic.
pub fn check_request_id(id: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=REQUEST_ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_allowed) {
        return Ok(());
    }
    let text =
        format!("an RPC request id needs 1 to {REQUEST_ID_BYTES_MAX} ASCII letters, digits, '-', '_' or '.'");
    Err(Error::text(Code::NodeFailed, text).hint("keep the metadata requestId of the device's request"))
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// The device `pump`, which records the topics that it gets.
    #[derive(Default)]
    struct Pump(Mutex<Vec<String>>);

    impl DeviceSender for Pump {
        fn send(&self, device: &str, message: &Arc<Message>) -> bool {
            self.0.lock().extend((device == "pump").then(|| message.topic.clone()));
            device == "pump"
        }
    }

    const MINUTE: Duration = Duration::from_mins(1);

    fn request(device: &str) -> DeviceRequest<'_> {
        DeviceRequest { node: DnodeId(2), random: u32::MAX, device, body: "{}", patience: Some(MINUTE) }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_ends_with_the_response_of_its_device_or_fails() {
        let (relay, pump) = (MqttRelay::default(), Arc::new(Pump::default()));
        relay.attach_devices(Arc::clone(&pump) as _);
        let respond = async {
            let topic = pump.0.lock().pop().unwrap();
            let id = topic.strip_prefix(REQUEST_TOPIC).unwrap();
            assert_eq!(id.parse::<i32>().unwrap() % 1_000, 2);
            assert!(!relay.pass_response("other", id, b"forged").await);
            assert!(relay.pass_response("pump", id, b"real").await);
        };
        let (response, ()) = futures::future::join(relay.call_device(request("pump")), respond).await;
        assert_eq!(response.unwrap().unwrap(), b"real");

        let start = Instant::now();
        for (device, elapsed) in [("absent", Duration::ZERO), ("pump", MINUTE)] {
            assert_eq!(relay.call_device(request(device)).await.unwrap_err().code(), Code::DeviceUnreachable);
            assert_eq!(start.elapsed(), elapsed);
        }
        assert!(relay.calls.state.lock().waiting.is_empty());
        assert!(relay.answer_device("pump", "1/#", "{}").await.is_err());
    }
}
