//! Reports the rejected points of a request to its client and to the rejected log.

use std::sync::Arc;

use ingest::RejectedValue;
use ingest::points::{Decoder, PointError, Rejections, Replaced, Sender};
use model::{Code, Error};

use super::request::RejectedPoint;
use crate::engine::Engine;
use crate::rejected::{IngestProtocol, RejectedSource};

/// The most log entries for one request. A request can hold a bad point in every few bytes.
const ENTRIES_MAX: usize = 1_000;
/// The log cuts a longer point, maybe before the value that is at fault. For such a point, only the value is logged.
const LONG_POINT_BYTES: usize = 1_000;

/// The rejected log, for the points of one request.
pub(super) struct PointLog<'a> {
    engine: &'a Engine,
    decoder: Arc<dyn Decoder>,
    database: String,
    user: &'a str,
    /// The number of entries, including those beyond [`ENTRIES_MAX`] that are not logged.
    entries: usize,
}

impl<'a> PointLog<'a> {
    pub fn new(engine: &'a Engine, decoder: Arc<dyn Decoder>, database: String, user: &'a str) -> Self {
        Self { engine, decoder, database, user, entries: 0 }
    }

    /// Logs rejected points with their text. The samples of a Prometheus series get one entry for each reason.
    pub fn points(&mut self, errors: &[PointError]) {
        self.decoder.note_rejected(errors);
        for error in errors.chunk_by(is_alike).filter_map(<[_]>::first) {
            if !self.count_entry() {
                continue;
            }
            let (value, point) = (error.value(), self.decoder.excerpt(error.offset()));
            if value.key.is_empty() || point.len() < LONG_POINT_BYTES {
                self.record(
                    error.offset(),
                    error.table(),
                    &RejectedValue::new(&value.key, point.as_bytes(), value.reason.clone()),
                );
            } else {
                self.record(error.offset(), error.table(), value);
            }
        }
    }

    /// Logs single values of accepted points.
    pub fn values(&mut self, notes: &[PointError]) {
        for note in notes {
            if self.count_entry() {
                self.record(note.offset(), note.table(), note.value());
            }
        }
    }

    /// Logs values that later points have replaced.
    pub fn replaced(&mut self, replaced: &Replaced) {
        self.values(&replaced.values);
        self.entries += replaced.omitted;
    }

    /// Logs how many entries were left out.
    pub fn finish(&self) {
        if self.entries > ENTRIES_MAX {
            let text = format!("more values are rejected: count={}", self.entries - ENTRIES_MAX);
            let reason = Error::text(Code::LineFormat, text)
                .hint("the preceding entries of this log show the first rejected values");
            self.record(0, "", &RejectedValue::new("", &[], reason));
        }
    }

    /// Returns whether the entry is logged.
    const fn count_entry(&mut self) -> bool {
        self.entries += 1;
        self.entries <= ENTRIES_MAX
    }

    fn record(&self, offset: usize, table: &str, value: &RejectedValue) {
        let sender = self.decoder.sender(offset);
        let protocol = match self.decoder.protocol() {
            _ if sender.is_some_and(|sender| sender.is_producer) => IngestProtocol::Kafka,
            _ if sender.is_some() => IngestProtocol::Source,
            "line" => IngestProtocol::Line,
            "influxql" => IngestProtocol::InfluxQl,
            "telnet" | "json" => IngestProtocol::OpenTsdb,
            _ => IngestProtocol::Prometheus,
        };
        let Sender { client, topic, .. } = sender.unwrap_or_default();
        let unknown = RejectedSource::new(protocol, &self.database);
        let source = RejectedSource { table, user: self.user, client, topic, ..unknown };
        self.engine.record_rejected(&source, value);
    }
}

fn is_alike(a: &PointError, b: &PointError) -> bool {
    a.offset() == b.offset()
        && a.value().key == b.value().key
        && a.value().reason.code() == b.value().reason.code()
}

/// Finds the place and the text of each error that is kept.
pub(super) fn describe(rejections: Rejections, decoder: &dyn Decoder) -> Vec<RejectedPoint> {
    let describe = |(error, offset)| RejectedPoint {
        error: decoder.locate(error, offset),
        text: decoder.excerpt(offset),
    };
    rejections.into_errors().map(describe).collect()
}
