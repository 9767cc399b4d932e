//! Reports the rejected points of a request to its client and to the rejected log.

use ingest::RejectedValue;
use ingest::points::{Decoder, PointError, Rejections};

use super::request::RejectedPoint;
use crate::engine::Engine;
use crate::rejected::{IngestProtocol, RejectedSource};

/// About half a millisecond of logging.
const ENTRIES_PER_TURN: usize = 128;
/// The log cuts a longer point, maybe before the value that is at fault. It then gets only that value.
const LONG_POINT_BYTES: usize = 1_000;

/// The rejected log, for the points of one request.
pub(super) struct PointLog<'a> {
    pub engine: &'a Engine,
    pub decoder: &'a dyn Decoder,
    pub database: &'a str,
    pub user: &'a str,
}

impl PointLog<'_> {
    /// Logs rejected points with their text. The samples of a Prometheus series get one entry for each reason.
    pub async fn points(&self, errors: &[PointError]) {
        for (number, alike) in errors.chunk_by(is_alike).enumerate() {
            let [error, ..] = alike else { continue };
            let (value, point) = (error.value(), self.decoder.excerpt(error.offset()));
            if value.key.is_empty() || point.len() < LONG_POINT_BYTES {
                self.record(error, &RejectedValue::new(&value.key, point.as_bytes(), value.reason.clone()));
            } else {
                self.record(error, value);
            }
            take_turns(number).await;
        }
    }

    /// Logs single values of accepted points.
    pub async fn values(&self, notes: &[PointError]) {
        for (number, note) in notes.iter().enumerate() {
            self.record(note, note.value());
            take_turns(number).await;
        }
    }

    fn record(&self, error: &PointError, value: &RejectedValue) {
        let protocol = match self.decoder.protocol() {
            "line" => IngestProtocol::Line,
            "telnet" | "json" => IngestProtocol::OpenTsdb,
            _ => IngestProtocol::Prometheus,
        };
        let source = RejectedSource::new(protocol, self.database);
        self.engine
            .record_rejected(&RejectedSource { table: error.table(), user: self.user, ..source }, value);
    }
}

async fn take_turns(entry: usize) {
    if entry % ENTRIES_PER_TURN == ENTRIES_PER_TURN - 1 {
        tokio::task::yield_now().await;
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
