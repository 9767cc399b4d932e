//! What templates can read of a message besides its payload.

use ingest::Datum;
use model::source_pack::{KafkaRecord, Messages};
use model::{mqtt, template};

/// The values of `${..}` for one message.
#[derive(Clone, Copy)]
pub struct Envelope<'a> {
    pub(super) topic: &'a str,
    pub(super) received_ns: i64,
    origin: Origin<'a>,
}

#[derive(Clone, Copy)]
enum Origin<'a> {
    Listener { client_id: &'a str },
    Source { messages: &'a Messages, index: usize, client_id: Option<&'a str> },
}

/// What `${..}` names.
pub(super) enum Variable {
    Topic,
    /// Of an MQTT topic, counted from 0.
    Level(usize),
    ClientId,
    Key,
    Partition,
    Offset,
    Timestamp,
    Header(String),
    /// It never has a value.
    Unknown,
}

impl Variable {
    pub fn new(name: &str) -> Self {
        match name {
            "topic" => Self::Topic,
            "clientId" => Self::ClientId,
            "key" => Self::Key,
            "partition" => Self::Partition,
            "offset" => Self::Offset,
            "timestamp" => Self::Timestamp,
            _ => match name.strip_prefix("header.") {
                Some(header) => Self::Header(header.to_owned()),
                None => template::topic_level(name).map_or(Self::Unknown, Self::Level),
            },
        }
    }
}

impl<'a> Envelope<'a> {
    /// For a message that the MQTT listener has received.
    #[must_use]
    pub fn of_listener(message: &'a mqtt::Message) -> Self {
        let origin = Origin::Listener { client_id: &message.client_id };
        Self { topic: &message.topic, received_ns: message.received_ns, origin }
    }

    /// For the message at `index`, which has this `topic`. Only a Kafka producer has a `client_id`.
    pub(crate) const fn of_source(
        messages: &'a Messages,
        index: usize,
        topic: &'a str,
        client_id: Option<&'a str>,
        received_ns: i64,
    ) -> Self {
        Self { topic, received_ns, origin: Origin::Source { messages, index, client_id } }
    }

    /// Topics, client ids, keys and headers are names, so their columns are text even if the first looks like a number.
    pub(super) fn value(self, variable: &Variable) -> Option<Datum<'a>> {
        let number = |number: i64| Datum::Untyped(number.to_string().into());
        Some(match (variable, self.origin) {
            (Variable::Topic, _) => Datum::Label(self.topic.into()),
            (Variable::Level(level), _) => Datum::Label(self.topic.split('/').nth(*level)?.into()),
            (Variable::ClientId, Origin::Listener { client_id }) => Datum::Label(client_id.into()),
            (Variable::ClientId, Origin::Source { client_id, .. }) => Datum::Label(client_id?.into()),
            (Variable::Key, _) => name(self.record()?.key?),
            (Variable::Partition, _) => number(self.record()?.partition.into()),
            (Variable::Offset, _) => number(self.record()?.offset),
            (Variable::Timestamp, _) => number(self.record()?.timestamp_ms?),
            (Variable::Header(header), Origin::Source { messages, index, .. }) => {
                name(messages.headers(index).rfind(|(given, _)| *given == header.as_str())?.1)
            }
            (Variable::Header(_) | Variable::Unknown, _) => return None,
        })
    }

    fn record(self) -> Option<KafkaRecord<'a>> {
        let Origin::Source { messages, index, .. } = self.origin else { return None };
        messages.get(index)?.record
    }
}

fn name(bytes: &[u8]) -> Datum<'_> {
    str::from_utf8(bytes).map_or(Datum::Bytes(bytes), |text| Datum::Label(text.into()))
}
