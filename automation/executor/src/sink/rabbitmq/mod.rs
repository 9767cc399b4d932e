//! Publishes messages to RabbitMQ over AMQP 0-9-1. A publisher confirm means delivered, unless the message was returned.

mod config;
mod confirms;
mod frame;
mod session;
#[cfg(test)]
mod tests;
mod wire;

use std::sync::Arc;

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use amq_protocol::protocol::AMQPClass;
use amq_protocol::protocol::basic::{self, AMQPProperties};
use amq_protocol::types::{AMQPValue, FieldTable, ShortString};
use async_trait::async_trait;
use model::Result;

use self::config::ROUTING_KEY;
pub(super) use self::config::RabbitmqConfig;
use self::frame::FRAME_OVERHEAD;
use self::session::Session;
use super::pool::{Client, Connection, Connector, Failure, PooledSink, Stream};
use crate::envelope::Encoder;
use crate::item::Item;
use crate::sink_context::OpenContext;
use crate::template::{Renderer, Scope};

/// The only channel of a connection.
const CHANNEL: u16 = 1;
const BASIC_CLASS: u16 = 60;

/// What the connections of one integration share.
struct Target {
    config: RabbitmqConfig,
    /// Shown in the broker's list of connections.
    connection_name: String,
    has_client_certificate: bool,
    encoder: Encoder,
    renderer: Renderer,
}

/// Scratch space for encoding a message.
#[derive(Default)]
struct Buffers {
    body: Vec<u8>,
    frames: Vec<u8>,
}

pub(super) fn open(config: &RabbitmqConfig, context: &OpenContext<'_>) -> Result<PooledSink> {
    let connector = Connector::new(&config.endpoint, context.settings)?;
    let target = Target {
        config: config.clone(),
        connection_name: format!("tidemark {} on {}", context.name, context.service_id),
        has_client_certificate: connector.has_client_certificate(),
        encoder: Encoder::new(config.format, context),
        renderer: Renderer::new(config.is_missing_empty, context),
    };
    Ok(PooledSink::new(Arc::new(target), connector))
}

#[async_trait]
impl Client for Target {
    async fn attach(self: Arc<Self>, stream: Box<dyn Stream>) -> Result<Box<dyn Connection>, Failure> {
        Ok(Box::new(Session::new(self, stream)))
    }
}

impl Target {
    /// Leaves the frames that publish `item` in `buffers`. None of them is longer than `frame_bytes_max`.
    fn encode(&self, item: &Item, id: String, frame_bytes_max: usize, buffers: &mut Buffers) -> Result<()> {
        let (Buffers { body, frames }, scope) = (buffers, self.renderer.scope(Some(item)));
        body.clear();
        frames.clear();
        let media_type = match &self.config.payload {
            Some(template) => template.write(&scope, body).map(|()| template.content_type.as_str())?,
            None => self.encoder.encode(item, body)?,
        };
        let routing_key = frame::short_string(scope.render(&ROUTING_KEY, &self.config.routing_key)?)
            .ok_or_else(|| scope.unusable(&ROUTING_KEY, "has more than 255 bytes or a NUL"))?;
        frame::encode(&self.publish(routing_key, self.config.is_mandatory), frames);
        let header_start = frames.len();
        let properties = self.properties(item, &scope, media_type)?.with_message_id(id.into());
        frame::encode(&header(body.len(), properties), frames);
        if frames.len() - header_start > frame_bytes_max {
            return Err(scope.unusable(&"headers", "does not fit in a frame of the broker"));
        }
        for part in body.chunks(frame_bytes_max - FRAME_OVERHEAD) {
            frame::encode(&AMQPFrame::Body(CHANNEL, part.to_vec()), frames);
        }
        Ok(())
    }

    fn publish(&self, routing_key: ShortString, mandatory: bool) -> AMQPFrame {
        let exchange = self.config.exchange.clone();
        let publish = basic::Publish { exchange, routing_key, mandatory, immediate: false };
        AMQPFrame::Method(CHANNEL, AMQPClass::Basic(basic::AMQPMethod::Publish(publish)))
    }

    fn properties(&self, item: &Item, scope: &Scope<'_>, media_type: &str) -> Result<AMQPProperties> {
        let config = &self.config;
        let mut properties = AMQPProperties::default()
            .with_content_type(config.content_type.clone().unwrap_or_else(|| media_type.into()))
            .with_delivery_mode(if config.is_persistent { 2 } else { 1 });
        if let Ok(seconds) = u64::try_from(item.timestamp_ms().div_euclid(1000)) {
            properties = properties.with_timestamp(seconds);
        }
        if config.headers.is_empty() {
            return Ok(properties);
        }
        let mut headers = FieldTable::default();
        for (name, template) in &config.headers {
            let value = scope.render(&format_args!("headers.{name}"), template)?;
            headers.insert(name.clone(), AMQPValue::LongString(value.into()));
        }
        Ok(properties.with_headers(headers))
    }
}

fn header(body_bytes: usize, properties: AMQPProperties) -> AMQPFrame {
    let header = AMQPContentHeader { class_id: BASIC_CLASS, body_size: body_bytes as u64, properties };
    AMQPFrame::Header(CHANNEL, header)
}
