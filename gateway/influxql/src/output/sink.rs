//! Passes the text of a response to its connection: whole if it is short, or else through the engine's result queue.

use std::io::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use engine::{ResultSender, Session};
use flate2::Compression;
use flate2::write::GzEncoder;
use gateway_http::GZIP_BYTES_MIN;
use model::{Code, Error, Result};
use tokio::sync::oneshot;

use super::encoder::{Encoding, Format};
use super::indent::Indenter;
use super::msgpack::TOO_LARGE_HINT;
use crate::context::{Context, Memory};

/// Text is sent, and other tasks get their turn, once there is this much.
pub(super) const PART_BYTES: usize = 128 << 10;
/// Three parts in the queue, one in the transport, and one that is being encoded or waits for the queue.
const PARTS_HELD: usize = 5;

/// How a successful response begins.
pub(crate) struct Start {
    pub is_gzip: bool,
    /// `None` if the body comes through the queue.
    pub whole_body: Option<Bytes>,
}

pub(super) struct Sink {
    /// Taken when the response begins.
    start: Option<oneshot::Sender<Start>>,
    queue: Arc<ResultSender<Bytes>>,
    session: Session,
    memory: Memory,
    part_bytes_max: usize,
    /// The reservation for the largest MessagePack document. It lasts until the response ends.
    document_bytes: usize,
    indenter: Option<Indenter>,
    format: Format,
    gzip: Option<GzEncoder<Vec<u8>>>,
    is_broken: bool,
}

impl Sink {
    pub async fn new(cx: &Context, format: Format, start: oneshot::Sender<Start>) -> Result<Self> {
        Ok(Self {
            start: Some(start),
            queue: Arc::clone(&cx.queue),
            session: cx.session.clone(),
            memory: cx.memory().await?,
            part_bytes_max: 0,
            document_bytes: 0,
            indenter: (format.is_pretty && format.encoding == Encoding::Json).then(Indenter::default),
            format,
            gzip: None,
            is_broken: false,
        })
    }

    pub fn has_started(&self) -> bool {
        self.start.is_none()
    }

    /// Whether a part of the text was lost, so that nothing may follow it.
    pub fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Fails unless a part of this size may be sent. Nothing is lost then, so an error can still take its place.
    pub fn admit(&mut self, text_bytes: usize) -> Result<()> {
        self.session.check_open()?;
        let text_bytes = if self.splits(text_bytes) { PART_BYTES } else { text_bytes };
        if text_bytes > self.part_bytes_max {
            // Indenting puts each value on a line of its own.
            let growth = if self.indenter.is_some() { 8 } else { 1 };
            self.memory.resize(text_bytes * growth * PARTS_HELD + self.document_bytes)?;
            self.part_bytes_max = text_bytes;
        }
        Ok(())
    }

    /// Reserves memory for a MessagePack document of this size, and for sending it.
    pub fn hold(&mut self, bytes: usize) -> Result<()> {
        self.session.check_open()?;
        let reserved = self.memory.resize(PART_BYTES * PARTS_HELD + bytes);
        reserved.map_err(|error| error.hint(format!("{TOO_LARGE_HINT}, or raise query_memory_bytes")))?;
        (self.part_bytes_max, self.document_bytes) = (PART_BYTES, bytes);
        Ok(())
    }

    /// Whether the text is sent in several parts. Only a MessagePack document can be much longer than a row.
    fn splits(&self, text_bytes: usize) -> bool {
        self.format.encoding == Encoding::MessagePack && text_bytes > PART_BYTES
    }

    pub async fn send(&mut self, text: Vec<u8>) -> Result<()> {
        if !self.splits(text.len()) {
            return self.send_part(text).await;
        }
        for part in text.chunks(PART_BYTES) {
            self.send_part(part.to_vec()).await?;
        }
        Ok(())
    }

    async fn send_part(&mut self, text: Vec<u8>) -> Result<()> {
        self.is_broken = true;
        let part = self.encode(text, false)?;
        self.begin(None)?;
        self.queue.send(part).await?;
        self.is_broken = false;
        tokio::task::yield_now().await;
        Ok(())
    }

    pub async fn finish(mut self, mut text: Vec<u8>) -> Result<()> {
        if self.splits(text.len()) {
            self.send(std::mem::take(&mut text)).await?;
        }
        let part = self.encode(text, true)?;
        if self.has_started() { self.queue.finish(part).await } else { self.begin(Some(part)) }
    }

    fn begin(&mut self, whole_body: Option<Bytes>) -> Result<()> {
        let Some(start) = self.start.take() else { return Ok(()) };
        let sent = start.send(Start { is_gzip: self.gzip.is_some(), whole_body });
        sent.map_err(|_| Error::of(Code::Terminated))
    }

    fn encode(&mut self, mut text: Vec<u8>, is_last: bool) -> Result<Bytes> {
        if let Some(indenter) = &mut self.indenter {
            text = indenter.indent(&text);
        }
        if !self.has_started() && self.format.accepts_gzip && text.len() >= GZIP_BYTES_MIN {
            self.gzip = Some(GzEncoder::new(Vec::new(), Compression::fast()));
        }
        let Some(gzip) = &mut self.gzip else { return Ok(text.into()) };
        gzip.write_all(&text).map_err(Error::internal)?;
        if is_last {
            gzip.try_finish().map_err(Error::internal)?;
        }
        Ok(std::mem::take(gzip.get_mut()).into())
    }
}
