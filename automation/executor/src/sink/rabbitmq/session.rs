//! One connection to the broker: the login, its channel, and publishing with confirms.

use std::sync::Arc;
use std::time::Duration;

use amq_protocol::frame::{AMQPFrame, ProtocolVersion};
use amq_protocol::protocol::AMQPClass::{self, Basic, Channel, Confirm, Queue, Tx};
use amq_protocol::protocol::{basic, channel, confirm, connection, queue, tx};
use amq_protocol::types::{AMQPValue, FieldTable, ShortString};
use async_trait::async_trait;
use futures::FutureExt as _;
use tokio::time::{Instant, timeout, timeout_at};

use super::confirms::{Confirms, Published};
use super::frame::{self, FRAME_BYTES_MAX, Frame, MethodId, unexpected};
use super::wire::{HEARTBEAT_SEC, Wire};
use super::{Buffers, CHANNEL, Target, header};
use crate::item::Item;
use crate::sink::pool::{Answers, Connection, Failure, Stream};

/// The smallest limit on frames that the protocol allows.
const FRAME_BYTES_MIN: u32 = 4096;
/// Messages are encoded until this much waits to be written.
const CHUNK_BYTES: usize = 64 << 10;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const REPLY_SUCCESS: u16 = 200;

pub(super) struct Session {
    target: Arc<Target>,
    wire: Wire,
    frame_bytes_max: usize,
    confirms: Confirms,
    /// Why the message whose properties come next is returned.
    returning: Option<String>,
    /// Whether the broker has stopped reading because of a resource alarm.
    is_blocked: bool,
    /// The answer to a login is never quoted, because it can echo the password.
    is_logging_in: bool,
}

#[async_trait]
impl Connection for Session {
    async fn prepare(&mut self) -> Result<(), Failure> {
        self.log_in().await?;
        self.open_channel().await
    }

    /// The default exchange routes to the queue that the routing key names. Other routes cannot be checked.
    async fn inspect(&mut self) -> Result<Vec<String>, Failure> {
        let config = &self.target.config;
        if !config.exchange.as_str().is_empty() || config.routing_key.has_placeholders() {
            return Ok(Vec::new());
        }
        let declare = queue::Declare { queue: self.sample_key(), passive: true, ..Default::default() };
        match self.call(Queue(queue::AMQPMethod::Declare(declare)), frame::QUEUE_DECLARE_OK).await {
            Err(Failure::Rejected(cause)) if cause.starts_with("404 ") => {
                Err(Failure::Unavailable { cause, hint: "declare the queue, or correct routingKey" })
            }
            // A user who may publish need not be allowed to look at the queue.
            Ok(_) | Err(Failure::Rejected(_)) => Ok(Vec::new()),
            Err(failure) => Err(failure),
        }
    }

    async fn send(&mut self, items: &[(usize, &Item)], answers: &mut Answers<'_>) -> Result<(), Failure> {
        let published = self.publish(items, answers).await;
        if let Err(Failure::Rejected(_)) = published {
            // This fails if the exchange or the permission is gone. Otherwise a message was at fault.
            let limit = self.target.config.endpoint.stall_timeout;
            timeout(limit, self.open_channel()).await.map_err(|_| Failure::stalled(limit))??;
        }
        published
    }

    async fn keep_alive(&mut self) -> Result<(), Failure> {
        match self.next().now_or_never() {
            None => Ok(()),
            Some(frame) => Err(frame.err().unwrap_or_else(unexpected)),
        }
    }

    /// A blocked broker does not read, so it would not notice that further connections have been closed.
    async fn recovered(&mut self) {
        while self.is_blocked {
            match self.wire.take() {
                Ok(Some(Frame::Method(frame::UNBLOCKED, _))) | Err(_) => return,
                Ok(Some(_)) => {}
                Ok(None) => self.is_blocked = self.wire.step().await.is_ok(),
            }
        }
    }

    async fn close(&mut self) {
        let close = connection::Close { reply_code: REPLY_SUCCESS, ..Default::default() };
        let closing = self.call(AMQPClass::Connection(connection::AMQPMethod::Close(close)), frame::CLOSE_OK);
        drop(timeout(CLOSE_TIMEOUT, closing).await);
    }
}

impl Session {
    pub(super) fn new(target: Arc<Target>, stream: Box<dyn Stream>) -> Self {
        Self {
            target,
            wire: Wire::new(stream),
            frame_bytes_max: FRAME_BYTES_MIN as usize,
            confirms: Confirms::new(0),
            returning: None,
            is_blocked: false,
            is_logging_in: false,
        }
    }

    async fn log_in(&mut self) -> Result<(), Failure> {
        use connection::AMQPMethod::{Open, StartOk, Tune, TuneOk};

        self.wire.push(&AMQPFrame::ProtocolHeader(ProtocolVersion::amqp_0_9_1()));
        let Frame::Start { mechanisms } = self.next().await? else { return Err(unexpected()) };
        let start_ok = AMQPClass::Connection(StartOk(start_ok(&self.target, &mechanisms)?));
        self.is_logging_in = true;
        let AMQPClass::Connection(Tune(tune)) = self.call(start_ok, frame::TUNE).await? else {
            return Err(unexpected());
        };
        self.is_logging_in = false;
        let frame_max = match tune.frame_max {
            0 => FRAME_BYTES_MAX,
            1..FRAME_BYTES_MIN => return Err(unexpected()),
            bytes => bytes.min(FRAME_BYTES_MAX),
        };
        self.frame_bytes_max = frame_max as usize;
        let tune_ok = connection::TuneOk { channel_max: CHANNEL, frame_max, heartbeat: HEARTBEAT_SEC };
        self.push(AMQPClass::Connection(TuneOk(tune_ok)));
        let open = connection::Open { virtual_host: self.target.config.virtual_host.clone() };
        self.call(AMQPClass::Connection(Open(open)), frame::OPEN_OK).await.map(drop)
    }

    async fn open_channel(&mut self) -> Result<(), Failure> {
        match self.probe().await {
            // A topic permission has refused the routing key, which was made up.
            Err(Failure::Rejected(cause))
                if self.target.config.routing_key.has_placeholders() && cause.contains("access to topic") => {
            }
            Err(Failure::Rejected(cause)) => {
                let hint = "declare the exchange, and give the user the write permission for it";
                return Err(Failure::Unavailable { cause, hint });
            }
            probed => probed?,
        }
        self.call(Channel(channel::AMQPMethod::Open(channel::Open {})), frame::CHANNEL_OPEN_OK).await?;
        let select = confirm::AMQPMethod::Select(confirm::Select { nowait: false });
        self.call(Confirm(select), frame::CONFIRM_SELECT_OK).await?;
        (self.confirms, self.returning) = (Confirms::new(rand::random_range(0..=u64::MAX)), None);
        Ok(())
    }

    /// Publishes in a transaction and rolls it back. The broker checks the exchange, the permissions and its alarms at
    /// once. The channel is closed afterwards, because it cannot have both transactions and confirms.
    async fn probe(&mut self) -> Result<(), Failure> {
        self.call(Channel(channel::AMQPMethod::Open(channel::Open {})), frame::CHANNEL_OPEN_OK).await?;
        self.call(Tx(tx::AMQPMethod::Select(tx::Select {})), frame::TX_SELECT_OK).await?;
        let publish = self.target.publish(self.sample_key(), false);
        self.wire.push(&publish);
        self.wire.push(&header(0, basic::AMQPProperties::default()));
        self.call(Tx(tx::AMQPMethod::Rollback(tx::Rollback {})), frame::TX_ROLLBACK_OK).await?;
        let close = channel::Close { reply_code: REPLY_SUCCESS, ..Default::default() };
        self.call(Channel(channel::AMQPMethod::Close(close)), frame::CHANNEL_CLOSE_OK).await.map(drop)
    }

    /// The configuration has checked its length.
    fn sample_key(&self) -> ShortString {
        self.target.config.routing_key.sample().into()
    }

    async fn publish(&mut self, items: &[(usize, &Item)], answers: &mut Answers<'_>) -> Result<(), Failure> {
        let (mut items, mut buffers) = (items.iter(), Buffers::default());
        let limit = self.target.config.endpoint.stall_timeout;
        let mut deadline = Instant::now() + limit;
        loop {
            while self.wire.queued_bytes() < CHUNK_BYTES
                && let Some(&(index, item)) = items.next()
            {
                match self.target.encode(item, self.confirms.next_id(), self.frame_bytes_max, &mut buffers) {
                    Ok(()) => {
                        self.wire.push_bytes(&buffers.frames);
                        self.confirms.published(index);
                    }
                    Err(error) => answers.failed(index, error),
                }
            }
            if items.as_slice().is_empty() && self.confirms.is_empty() {
                return Ok(());
            }
            match self.take()? {
                Some(frame) => {
                    if self.answer(frame, answers).ok_or_else(unexpected)? > 0 {
                        deadline = Instant::now() + limit;
                    }
                }
                None => {
                    timeout_at(deadline, self.wire.step()).await.map_err(|_| Failure::stalled(limit))??
                }
            }
        }
    }

    /// Returns how many messages `frame` answers, or `None` if it is unexpected.
    fn answer(&mut self, frame: Frame, answers: &mut Answers<'_>) -> Option<usize> {
        let (confirmed, is_taken) = match (frame, self.returning.take()) {
            (Frame::Method(_, Basic(basic::AMQPMethod::Ack(ack))), None) => {
                (self.confirms.confirmed(ack.delivery_tag, ack.multiple)?, true)
            }
            (Frame::Method(_, Basic(basic::AMQPMethod::Nack(nack))), None) => {
                (self.confirms.confirmed(nack.delivery_tag, nack.multiple)?, false)
            }
            (Frame::Method(_, Basic(basic::AMQPMethod::Return(returned))), None) => {
                let basic::Return { reply_code, reply_text, exchange, routing_key } = returned;
                let cause = format!("{reply_code} {reply_text} exchange={exchange} routingKey={routing_key}");
                self.returning = Some(format!("the message is unroutable: {cause}"));
                return Some(0);
            }
            (Frame::Header { message_id }, Some(cause)) => {
                return self.confirms.returned(&message_id?, cause).map(|()| 0);
            }
            _ => return None,
        };
        let (count, mut delivered) = (confirmed.len(), Vec::with_capacity(confirmed.len()));
        for Published { index, returned } in confirmed {
            match returned {
                Some(cause) => {
                    answers.refused(index, &cause, "bind a queue for it, or set mandatory to false")
                }
                None if is_taken => delivered.push(index),
                None => answers.refused(index, "basic.nack", "check whether a queue is full or unavailable"),
            }
        }
        if !delivered.is_empty() {
            answers.delivered(&delivered);
        }
        Some(count)
    }

    fn push(&mut self, method: AMQPClass) {
        let channel = if matches!(method, AMQPClass::Connection(_)) { 0 } else { CHANNEL };
        self.wire.push(&AMQPFrame::Method(channel, method));
    }

    async fn call(&mut self, method: AMQPClass, expected: MethodId) -> Result<AMQPClass, Failure> {
        self.push(method);
        match self.next().await? {
            Frame::Method(id, reply) if id == expected => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    /// It is cancel-safe.
    async fn next(&mut self) -> Result<Frame, Failure> {
        loop {
            match self.take()? {
                Some(frame) => return Ok(frame),
                None => self.wire.step().await?,
            }
        }
    }

    /// The next frame that has been read. The methods that can come at any time are failures.
    fn take(&mut self) -> Result<Option<Frame>, Failure> {
        Err(match self.wire.take()? {
            Some(Frame::Method(_, AMQPClass::Connection(connection::AMQPMethod::Close(close)))) => {
                Failure::Lost(match (self.is_logging_in, close.reply_code) {
                    (false, code) => format!("{code} {}", close.reply_text),
                    (true, 403) => "403 ACCESS_REFUSED - the login was refused".to_owned(),
                    (true, code) => format!("{code} the login has failed"),
                })
            }
            frame if self.is_logging_in => return Ok(frame),
            Some(Frame::Method(_, AMQPClass::Connection(connection::AMQPMethod::Blocked(blocked)))) => {
                self.is_blocked = true;
                let cause = format!("the broker blocks publishers: {}", blocked.reason);
                Failure::Unavailable { cause, hint: "free memory or disk space on the broker" }
            }
            Some(Frame::Method(_, Channel(channel::AMQPMethod::Close(close)))) => {
                self.push(Channel(channel::AMQPMethod::CloseOk(channel::CloseOk {})));
                Failure::Rejected(format!("{} {}", close.reply_code, close.reply_text))
            }
            frame => return Ok(frame),
        })
    }
}

/// The login. `mechanisms` are those that the broker offers.
fn start_ok(target: &Target, mechanisms: &str) -> Result<connection::StartOk, Failure> {
    let (mechanism, response) = match &target.config.endpoint.user_and_password {
        Some((user, password)) => ("PLAIN", format!("\0{user}\0{password}")),
        None if target.has_client_certificate => ("EXTERNAL", String::new()),
        None => ("PLAIN", "\0guest\0guest".to_owned()),
    };
    if !mechanisms.split(' ').any(|offered| offered == mechanism) {
        let cause = format!("the broker offers the login mechanisms {mechanisms}, and not {mechanism}");
        return Err(Failure::Unavailable {
            cause,
            hint: "change credentials, or the broker's auth_mechanisms",
        });
    }
    let mut capabilities = FieldTable::default();
    for name in ["authentication_failure_close", "basic.nack", "connection.blocked", "publisher_confirms"] {
        capabilities.insert(name.into(), AMQPValue::Boolean(true));
    }
    let mut client_properties = FieldTable::default();
    client_properties.insert("capabilities".into(), AMQPValue::FieldTable(capabilities));
    for (name, text) in [("product", "Tidemark"), ("connection_name", target.connection_name.as_str())] {
        client_properties.insert(name.into(), AMQPValue::LongString(text.into()));
    }
    let (mechanism, response) = (mechanism.into(), response.into());
    Ok(connection::StartOk { client_properties, mechanism, response, locale: "en_US".into() })
}
