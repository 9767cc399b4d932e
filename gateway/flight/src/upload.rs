//! The record batches of a DoPut call.

use std::time::Duration;

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use arrow_flight::FlightData;
use arrow_flight::sql::Command;
use engine::{LoadProgress, Outcome, RequestMemory};
use model::{Code, Error, Result};
use prost::Message as _;
use tonic::Streaming;

use super::call::{Call, decode_command, malformed, transport_error};
use super::ipc::Decoder;

pub(super) const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The longest pause between two messages.
const IDLE_MAX: Duration = Duration::from_mins(10);
const DRAIN_MAX: Duration = Duration::from_secs(2);

pub(super) struct Upload<'a> {
    call: &'a Call,
    stream: Streaming<FlightData>,
    /// The message that carried the command.
    first: Option<FlightData>,
    decoder: Decoder,
    /// For the latest batch.
    memory: Option<RequestMemory>,
    /// The size of the latest batch with its dictionaries.
    pub batch_bytes: usize,
}

impl<'a> Upload<'a> {
    pub fn new(call: &'a Call, stream: Streaming<FlightData>) -> Self {
        Self { call, stream, first: None, decoder: Decoder::default(), memory: None, batch_bytes: 0 }
    }

    /// Reads the first message; `None` if the client sent nothing.
    pub async fn command(&mut self) -> Result<Option<Command>> {
        self.first = self.message().await?;
        let Some(first) = &mut self.first else { return Ok(None) };
        let descriptor = first.flight_descriptor.take();
        decode_command(&descriptor.ok_or_else(|| malformed("the first message has no descriptor"))?.cmd)
            .map(Some)
    }

    /// The next batch. It counts against the memory budget until the next call.
    pub async fn next(&mut self) -> Result<Option<RecordBatch>> {
        self.memory = None;
        while let Some(message) = self.message().await? {
            self.batch_bytes = message.encoded_len() + self.decoder.dictionary_bytes();
            let memory = self.call.engine.reserve_request(self.batch_bytes).await?;
            if let Some(batch) = self.decoder.decode(&message)? {
                self.memory = Some(memory);
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Known once [`Self::next`] has returned, if the client sent one.
    pub fn schema(&self) -> Option<SchemaRef> {
        self.decoder.schema.clone()
    }

    /// Discards the rest. A client that is still sending would report a closed stream instead of the answer.
    pub async fn drain(mut self) {
        self.memory = None;
        let _ =
            tokio::time::timeout(DRAIN_MAX, async { while let Ok(Some(_)) = self.stream.message().await {} })
                .await;
    }

    async fn message(&mut self) -> Result<Option<FlightData>> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let message = tokio::select! {
            message = tokio::time::timeout(IDLE_MAX, self.stream.message()) => message,
            () = self.call.engine.shutting_down() => return Err(Error::of(Code::ShuttingDown)),
        };
        self.call.session.check_open()?;
        let idle = |_| {
            Error::of(Code::RequestTimeout)
                .hint(format!("send a batch at least every {} s", IDLE_MAX.as_secs()))
        };
        message.map_err(idle)?.map_err(transport_error)
    }
}

pub(super) fn empty_upload() -> Error {
    malformed("the upload is empty").hint("send at least one record batch, which may have no rows")
}

/// The outcome of a finished load, or its error with the number of rows that took effect.
pub(super) fn conclude(loaded: Result<()>, progress: LoadProgress) -> Result<Outcome> {
    match loaded {
        Ok(()) => Ok(progress.into()),
        Err(error) if progress.rows == 0 => Err(error),
        Err(error) => Err(error.about(format_args!("(the first {} rows took effect)", progress.rows))),
    }
}
