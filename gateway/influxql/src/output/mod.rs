//! Encodes the results of a request as they are computed, and sends them with backpressure.

mod csv;
mod encoder;
mod indent;
mod json;
mod msgpack;
mod number;
mod sink;
mod time;

use model::{Result, Zone};
use tokio::sync::oneshot;

use self::csv::Csv;
use self::encoder::Encoder;
pub(crate) use self::encoder::{Encoding, Format, Series};
use self::json::Json;
use self::msgpack::MessagePack;
pub(crate) use self::msgpack::error_document;
pub(crate) use self::sink::Start;
use self::sink::{PART_BYTES, Sink};
use crate::context::Context;
use crate::scalar::Value;

/// The body of a response.
pub(crate) struct Output {
    encoder: Box<dyn Encoder>,
    sink: Sink,
    text: Vec<u8>,
    /// Where the current statement begins in `text`. `None` once a part of it is sent.
    statement_start: Option<usize>,
    /// The encoder may hold this much before more memory is reserved.
    held_bytes_max: usize,
}

impl Output {
    /// `start` is told when the response can begin.
    pub async fn new(cx: &Context, format: Format, start: oneshot::Sender<Start>) -> Result<Self> {
        let sink = Sink::new(cx, format, start).await?;
        let encoder: Box<dyn Encoder> = match format.encoding {
            Encoding::Json => Box::new(Json::new(format)),
            Encoding::Csv => Box::new(Csv::new(format)),
            Encoding::MessagePack => Box::new(MessagePack::new(format)),
        };
        Ok(Self { encoder, sink, text: Vec::new(), statement_start: Some(0), held_bytes_max: PART_BYTES })
    }

    /// Sets the zone of the statement's RFC 3339 times. Each statement begins with UTC.
    pub fn set_zone(&mut self, zone: Zone) {
        self.encoder.set_zone(zone);
    }

    /// Begins a series. It is left out unless it gets a row.
    pub fn series(&mut self, series: Series<'_>) {
        self.encoder.series(series);
    }

    /// Writes a series that has no rows.
    pub fn empty_series(&mut self, series: Series<'_>) {
        self.encoder.series(series);
        self.encoder.no_rows(&mut self.text);
    }

    /// Adds a row to the current series, with the time as its first column. It waits while the client is behind, and
    /// yields to other tasks now and then.
    pub async fn row(&mut self, time_ns: Option<i64>, values: &[Value]) -> Result<()> {
        self.encoder.row(time_ns, values, &mut self.text)?;
        if self.is_full() { self.make_room().await } else { Ok(()) }
    }

    fn is_full(&self) -> bool {
        self.text.len() >= PART_BYTES || self.encoder.held_bytes() > self.held_bytes_max
    }

    async fn make_room(&mut self) -> Result<()> {
        if self.text.len() >= PART_BYTES {
            return self.send().await;
        }
        let bytes = self.encoder.held_bytes() + PART_BYTES;
        self.sink.hold(bytes)?;
        self.held_bytes_max = bytes;
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn send(&mut self) -> Result<()> {
        self.sink.admit(self.text.len())?;
        self.statement_start = None;
        let text = std::mem::replace(&mut self.text, Vec::with_capacity(PART_BYTES + PART_BYTES / 8));
        self.sink.send(text).await
    }

    pub async fn begin_statement(&mut self, id: usize) -> Result<()> {
        if self.is_full() {
            self.make_room().await?;
        }
        self.statement_start = Some(self.text.len());
        self.encoder.begin_statement(id);
        Ok(())
    }

    pub fn end_statement(&mut self, warnings: &[String]) {
        self.encoder.end_statement(warnings, &mut self.text);
    }

    /// Ends the statement with an error, which replaces its rows unless some are sent. Returns false if the error cannot be
    /// reported in the body any more. The response must then be aborted.
    #[must_use]
    pub fn fail_statement(&mut self, message: &str) -> bool {
        if let Some(start) = self.statement_start {
            self.text.truncate(start);
            self.encoder.restart_statement();
        }
        self.statement_start = None;
        !self.sink.is_broken() && self.encoder.fail_statement(message, &mut self.text)
    }

    /// Whether the status of the response is sent.
    pub fn has_started(&self) -> bool {
        self.sink.has_started()
    }

    pub async fn finish(mut self) -> Result<()> {
        self.encoder.finish(&mut self.text);
        self.sink.finish(self.text).await
    }
}

#[cfg(test)]
mod tests;
