//! Moves frames over a stream, with heartbeats. It reads while it writes, so that neither side can block the other.

use std::io;
use std::time::Duration;

use amq_protocol::frame::AMQPFrame;
use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::time::{Instant, sleep_until};

use super::frame::{self, Frame};
use crate::sink::pool::{Failure, Stream};

/// Each side gives up after twice this time without a frame.
pub(super) const HEARTBEAT_SEC: u16 = 30;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const READ_BYTES: usize = 16 << 10;
/// A buffer that a large message has grown is cut back to this.
const OUTPUT_BYTES_KEPT: usize = 256 << 10;

pub(super) struct Wire {
    reader: ReadHalf<Box<dyn Stream>>,
    writer: WriteHalf<Box<dyn Stream>>,
    input: BytesMut,
    /// Whole frames. It is cleared once they are flushed.
    output: Vec<u8>,
    written: usize,
    last_read: Instant,
    next_heartbeat: Instant,
}

impl Wire {
    pub(super) fn new(stream: Box<dyn Stream>) -> Self {
        let ((reader, writer), now) = (tokio::io::split(stream), Instant::now());
        Self {
            reader,
            writer,
            input: BytesMut::new(),
            output: Vec::new(),
            written: 0,
            last_read: now,
            next_heartbeat: now + HEARTBEAT_INTERVAL,
        }
    }

    /// Queues a frame. [`Self::step`] writes it.
    pub(super) fn push(&mut self, frame: &AMQPFrame) {
        frame::encode(frame, &mut self.output);
    }

    /// Queues frames that are encoded already.
    pub(super) fn push_bytes(&mut self, frames: &[u8]) {
        self.output.extend_from_slice(frames);
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.output.len()
    }

    /// The next frame that has been read. Take them all before the next step, which bounds the input.
    pub(super) fn take(&mut self) -> Result<Option<Frame>, Failure> {
        frame::decode(&mut self.input)
    }

    /// Reads or writes once. It is cancel-safe.
    pub(super) async fn step(&mut self) -> Result<(), Failure> {
        let now = Instant::now();
        if now >= self.next_heartbeat {
            if now - self.last_read > 2 * Duration::from_secs(HEARTBEAT_SEC.into()) {
                return Err(Failure::Lost("the broker's heartbeats have stopped".to_owned()));
            }
            self.next_heartbeat = now + HEARTBEAT_INTERVAL;
            self.push(&AMQPFrame::Heartbeat);
        }
        self.input.reserve(READ_BYTES);
        let unwritten = self.output.get(self.written..).unwrap_or_default();
        tokio::select! {
            biased;
            count = self.reader.read_buf(&mut self.input) => match count.map_err(lost)? {
                0 => return Err(Failure::Lost("the broker has closed the connection".to_owned())),
                _ => self.last_read = Instant::now(),
            },
            count = write_or_flush(&mut self.writer, unwritten), if !self.output.is_empty() => {
                match count.map_err(lost)? {
                    Some(count) => self.written += count,
                    None => {
                        self.output.clear();
                        self.output.shrink_to(OUTPUT_BYTES_KEPT);
                        self.written = 0;
                    }
                }
            }
            () = sleep_until(self.next_heartbeat) => {}
        }
        Ok(())
    }
}

/// Returns the count of bytes written, or `None` after flushing if there is nothing to write.
async fn write_or_flush(writer: &mut WriteHalf<Box<dyn Stream>>, bytes: &[u8]) -> io::Result<Option<usize>> {
    if bytes.is_empty() {
        return writer.flush().await.map(|()| None);
    }
    match writer.write(bytes).await? {
        0 => Err(io::ErrorKind::WriteZero.into()),
        count => Ok(Some(count)),
    }
}

fn lost(error: io::Error) -> Failure {
    Failure::Lost(format!("the connection has ended: {error}"))
}
