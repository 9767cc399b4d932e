//! A client's socket. It holds no buffer of its own while it is idle.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use engine::ClientMemory;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use super::packet::{Output, Reason, Refusal};
use super::upload::Upload;

const READ_BYTES: usize = 32 << 10;
/// While memory is scarce, a connection that has to pause holds no more than this of its packet.
const SCARCE_READ_BYTES: usize = 4 << 10;
/// How long closing waits for the client to take the last packets.
const LINGER: Duration = Duration::from_secs(1);

pub(super) trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

pub(super) struct Socket {
    transport: Box<dyn Transport>,
    /// Read, and not consumed yet.
    input: Vec<u8>,
    memory: ClientMemory,
    /// Set while the input is the start of a large packet.
    upload: Option<Box<Upload>>,
    /// In all. It wraps around.
    pub written_bytes: usize,
    needs_flush: bool,
    /// Set once a write has failed. What the client had sent can still be read.
    pub is_broken: bool,
    /// Why reading has failed, if the client broke the protocol of the transport.
    violation: Option<io::Error>,
    _slot: OwnedSemaphorePermit,
}

impl Socket {
    pub fn new(transport: Box<dyn Transport>, slot: OwnedSemaphorePermit, memory: ClientMemory) -> Self {
        Self {
            transport,
            input: Vec::new(),
            memory,
            upload: None,
            written_bytes: 0,
            needs_flush: false,
            is_broken: false,
            violation: None,
            _slot: slot,
        }
    }

    pub fn input(&self) -> &[u8] {
        &self.input
    }

    pub fn consume(&mut self, bytes: usize) {
        discard_start(&mut self.input, bytes);
        if bytes > 0 {
            self.upload = None;
        }
    }

    pub fn discard_input(&mut self) {
        (self.input, self.upload) = (Vec::new(), None);
    }

    /// Whether a large packet is arriving.
    pub const fn is_uploading(&self) -> bool {
        self.upload.is_some()
    }

    /// Whether reading waits for memory.
    pub fn is_paused(&self) -> bool {
        self.upload.as_ref().is_some_and(|upload| upload.is_waiting())
    }

    /// Ready if the client has stalled within a large packet whose memory others need. The input is then discarded.
    pub fn poll_evicted(&mut self, cx: &mut Context<'_>) -> Poll<Refusal> {
        let Some(upload) = &mut self.upload else { return Poll::Pending };
        let error = ready!(upload.poll_evicted(cx));
        self.discard_input();
        Poll::Ready(Reason::QuotaExceeded.of(&error))
    }

    /// The server is busy, so the client does not count as stalled until the next [`Self::poll_evicted`].
    pub fn suspend_eviction(&mut self) {
        self.upload.iter_mut().for_each(|upload| upload.suspend_eviction());
    }

    /// Appends to the input. Returns false at the end of the stream or on an error.
    ///
    /// `packet_bytes` is the length of the unfinished packet in the input, or 0. A large one first waits for memory.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, packet_bytes: usize) -> Poll<bool> {
        let bytes_max = if packet_bytes > ClientMemory::SMALL_BYTES {
            let upload = self.upload.get_or_insert_with(|| Box::new(Upload::new(&self.memory, packet_bytes)));
            ready!(upload.poll_admitted(cx));
            upload.note_received(self.input.len());
            // The buffer ends with the packet, and so is freed with it.
            let missing = packet_bytes.saturating_sub(self.input.len());
            self.input.reserve_exact(missing);
            missing.clamp(1, READ_BYTES)
        } else if self.memory.is_scarce() {
            SCARCE_READ_BYTES
        } else {
            READ_BYTES
        };
        let mut memory = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(memory.get_mut(..bytes_max).unwrap_or_default());
        let result = ready!(Pin::new(&mut self.transport).poll_read(cx, &mut buffer));
        self.input.extend_from_slice(buffer.filled());
        let has_read = result.is_ok() && !buffer.filled().is_empty();
        self.violation = result.err().filter(|error| error.kind() == io::ErrorKind::InvalidData);
        Poll::Ready(has_read)
    }

    /// After [`Self::poll_read`] has returned false: how the client broke the rules of TLS or WebSocket, if it did.
    pub fn take_violation(&mut self) -> Option<Refusal> {
        self.violation.take().map(|error| Reason::ProtocolError.because(error.to_string()))
    }

    /// Writes what the socket takes of the first `bytes_max` bytes of `output`. Returns how many it has removed from there.
    pub fn write(&mut self, cx: &mut Context<'_>, output: &mut Vec<u8>, bytes_max: usize) -> usize {
        let bytes = output.len();
        let held = bytes.saturating_sub(bytes_max);
        self.is_broken = self.is_broken || matches!(self.poll_write(cx, output, held), Poll::Ready(Err(_)));
        if self.is_broken {
            *output = Vec::new();
        }
        bytes - output.len()
    }

    /// Writes all but the last `held` bytes.
    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        output: &mut Vec<u8>,
        held: usize,
    ) -> Poll<io::Result<()>> {
        while let Some(free) = output.get(..output.len().saturating_sub(held)).filter(|free| !free.is_empty())
        {
            match ready!(Pin::new(&mut self.transport).poll_write(cx, free))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => {
                    self.written_bytes = self.written_bytes.wrapping_add(bytes);
                    discard_start(output, bytes);
                }
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            ready!(Pin::new(&mut self.transport).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Writes `output` and waits for the client to close. Closing with unread input would reset the connection,
    /// and the client could lose the packet that says why.
    pub async fn close(mut self, output: Output) {
        self.discard_input();
        let close = async {
            for part in output.parts() {
                self.transport.write_all(part).await?;
            }
            self.transport.shutdown().await?;
            while std::future::poll_fn(|cx| self.poll_read(cx, 0)).await {
                self.input.clear();
            }
            io::Result::Ok(())
        };
        let _ = tokio::time::timeout(LINGER, close).await;
    }
}

fn discard_start(buffer: &mut Vec<u8>, bytes: usize) {
    if bytes < buffer.len() {
        buffer.drain(..bytes);
    } else {
        *buffer = Vec::new();
    }
}
