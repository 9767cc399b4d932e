//! Turns the payloads of telemetry and of mapped topics into series.

use ingest::messages::{Field, Point, Rejections, Series, json};
use mappings::{Claims, Envelope, Mapping, Record};
use mnode::MqttDevice;
use model::mqtt::Message;
use row_writer::{Destination, device_series};
use serde_json::Value as Json;

/// What makes rows of a payload.
#[derive(Clone, Copy)]
pub(super) enum Decoder<'a> {
    Telemetry(&'a MqttDevice),
    Mapping(&'a Mapping),
}

/// A parsed payload, which its series borrow.
pub(super) enum Parsed<'a> {
    /// Telemetry that is one object of plain values, which needs no document.
    Flat(&'a MqttDevice, Vec<Field<'a>>),
    Telemetry(&'a MqttDevice, Json),
    Mapping(&'a Mapping, &'a Message, Vec<Record<'a>>),
}

impl<'a> Decoder<'a> {
    pub fn destination(self, auto_columns: bool) -> Destination<'a> {
        match self {
            Self::Telemetry(device) => Destination::of_device(device, auto_columns),
            Self::Mapping(mapping) => mapping.destination(),
        }
    }

    pub fn parse(self, message: &'a Message, rejected: &mut Rejections) -> Parsed<'a> {
        match self {
            Self::Telemetry(device) => {
                match json::flat_object(&message.payload).and_then(json::flat_fields) {
                    Some(fields) => Parsed::Flat(device, fields),
                    None => Parsed::Telemetry(device, document(&message.payload, rejected)),
                }
            }
            Self::Mapping(mapping) => {
                Parsed::Mapping(mapping, message, mapping.parse(&message.payload, rejected))
            }
        }
    }
}

impl Parsed<'_> {
    pub fn series(&self, claims: &mut Claims, rejected: &mut Rejections) -> Vec<Series<'_>> {
        match self {
            Self::Flat(device, fields) => {
                let point =
                    Point { time: None, default_ns: None, may_store_ts: true, fields: fields.clone() };
                vec![Series { points: vec![point], ..device_series(device) }]
            }
            Self::Telemetry(device, document) => {
                vec![Series { points: json::telemetry(document, rejected), ..device_series(device) }]
            }
            Self::Mapping(mapping, message, records) => {
                mapping.series(Envelope::of_listener(message), records, claims, rejected)
            }
        }
    }
}

/// Parses a payload of the device API. Null if it is rejected as a whole.
pub(super) fn document(payload: &[u8], rejected: &mut Rejections) -> Json {
    json::parse_lenient(payload, rejected).unwrap_or_else(|error| {
        rejected.payload(payload, error);
        Json::Null
    })
}

/// An estimate of the memory of series and their rows. Templates and flattened names can make it far more than the payload.
pub(super) fn series_bytes(all: &[Series<'_>]) -> usize {
    let fields = all
        .iter()
        .flat_map(|series| series.points.iter().flat_map(|point| &point.fields).chain(&series.tags));
    fields.map(|(key, value)| 2 * (size_of::<Field<'_>>() + value.bytes().len()) + key.len()).sum()
}
