//! The fields of the Redis and RabbitMQ integrations. `docs/sinks/` describes their keys.

use model::integration::Direction;

use super::field::Kind::{Flag, Integer, Pairs, Text};
use super::field::{Field, Group, Sink};
use super::shared::{
    BROKER_SECURITY, CONNECT_TIMEOUT, DELIVERY, ENVELOPE, PAYLOAD_ONLY, PAYLOAD_TEMPLATE, RETRIES,
    TEMPLATE_TYPE, TEMPLATES,
};

#[rustfmt::skip]
pub(super) const REDIS: Sink = Sink {
    direction: Direction::Sink,
    label: "Redis",
    summary: "Adds each message to a stream, or publishes it on a channel.",
    groups: &[
        Group::basic("Server", &[&[
            Field::new("host", "Host", Text).required("redis.example"),
            Field::new("port", "Port", Integer).or("6379"),
            Field::new("database", "Database", Integer).or("0"),
        ]]),
        Group::basic("Stream or channel", &[&[
            Field::new("stream", "Stream", Text).help("It keeps messages. It can have placeholders, as in alerts:${table}."),
            Field::new("field", "Field", Text).or("data").help("The field of a stream entry that holds the message."),
            Field::new("maxLen", "Entries to keep", Integer).or("All").help("Older entries of the stream are trimmed."),
            Field::new("channel", "Channel", Text).help("Instead of a stream. Only current subscribers get a message."),
            Field::new("requireSubscriber", "Require a subscriber", Flag)
                .help("A message on a channel fails if nobody receives it."),
            PAYLOAD_ONLY,
            PAYLOAD_TEMPLATE,
            TEMPLATE_TYPE,
        ]]),
        BROKER_SECURITY,
        RETRIES,
        DELIVERY,
        Group::advanced("Connection", &[&[CONNECT_TIMEOUT]]),
        Group::advanced("Messages", &[ENVELOPE, TEMPLATES]),
    ],
};

#[rustfmt::skip]
pub(super) const RABBITMQ: Sink = Sink {
    direction: Direction::Sink,
    label: "RabbitMQ",
    summary: "Publishes to an exchange, and waits for the broker's confirmation.",
    groups: &[
        Group::basic("Broker", &[&[
            Field::new("host", "Host", Text).required("rabbitmq.example"),
            Field::new("port", "Port", Integer).or("5672").help("With TLS, the default is 5671."),
            Field::new("virtualHost", "Virtual host", Text).or("/"),
        ]]),
        Group::basic("Publishing", &[&[
            Field::new("exchange", "Exchange", Text).help("It must exist. Without one, the routing key names a queue."),
            Field::new("routingKey", "Routing key", Text).help("It can have placeholders, as in alerts.${table}."),
            Field::new("contentType", "Content type", Text),
            Field::new("persistent", "Persistent", Flag).or("true").help("A durable queue keeps it across a restart."),
            Field::new("mandatory", "Require a queue", Flag).or("true").help("A message fails if no queue takes it."),
            PAYLOAD_ONLY,
            PAYLOAD_TEMPLATE,
            Field::new("headers", "Headers", Pairs("header")).help("Values can have placeholders."),
        ]]),
        BROKER_SECURITY,
        RETRIES,
        DELIVERY,
        Group::advanced("Connection", &[&[CONNECT_TIMEOUT]]),
        Group::advanced("Messages", &[ENVELOPE, TEMPLATES]),
    ],
};
