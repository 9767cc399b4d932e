//! The client library's connection, confined so that a server can do no more than end it.
//!
//! The library buffers a reply of any length, so the bytes that it may read are counted. Its driver runs inside the
//! request that waits for it, and ends with the connection.

use std::future::poll_fn;
use std::io;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, Pipeline, RedisConnectionInfo, RedisError, RedisResult, Value};
use tokio::io::{AsyncRead, ReadBuf, ReadHalf};

use crate::sink::pool::{Failure, Stream};

/// What the replies to one request may take in all, and for each of its commands.
const REPLIES_BYTES: usize = 64 << 10;
const REPLY_BYTES: usize = 512;

pub(super) struct Wire {
    client: MultiplexedConnection,
    driver: Driver,
}

struct Driver {
    /// Reads and writes the stream. It stays pending once it has ended.
    task: BoxFuture<'static, ()>,
    bytes_left: Arc<AtomicUsize>,
    stall_timeout: Duration,
}

/// Fails once it has read more than `bytes_left`.
struct Counted {
    reader: ReadHalf<Box<dyn Stream>>,
    bytes_left: Arc<AtomicUsize>,
}

impl Wire {
    /// Sends nothing.
    pub(super) async fn new(stream: Box<dyn Stream>, stall_timeout: Duration) -> Result<Self, Failure> {
        let ((reader, writer), bytes_left) = (tokio::io::split(stream), Arc::new(AtomicUsize::new(0)));
        let stream = tokio::io::join(Counted { reader, bytes_left: Arc::clone(&bytes_left) }, writer);
        let info = RedisConnectionInfo::default().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let (client, task) =
            MultiplexedConnection::new_with_config(&info, stream, config).await.map_err(lost)?;
        // `Fuse` drops the library's state when it ends, which fails the requests that wait.
        let task = AssertUnwindSafe(task).catch_unwind().map(drop).fuse().boxed();
        Ok(Self { client, driver: Driver { task, bytes_left, stall_timeout } })
    }

    /// An error reply is a value.
    pub(super) async fn command(&mut self, command: &Cmd) -> Result<Value, Failure> {
        self.driver.run(1, self.client.send_packed_command(command)).await
    }

    /// Returns one reply for each command. The commands are written when the future is first polled.
    pub(super) async fn pipeline(&mut self, commands: &Pipeline) -> Result<Vec<Value>, Failure> {
        self.driver.run(commands.len(), self.client.send_packed_commands(commands, 0, commands.len())).await
    }
}

impl Driver {
    async fn run<T>(
        &mut self,
        commands: usize,
        request: impl Future<Output = RedisResult<T>>,
    ) -> Result<T, Failure> {
        self.bytes_left.store(REPLIES_BYTES + commands * REPLY_BYTES, Ordering::Relaxed);
        let (mut request, limit) = (pin!(request), self.stall_timeout);
        let reply = poll_fn(|context| {
            let reply = request.as_mut().poll(context);
            if reply.is_pending() {
                // It wakes this task when it has passed on the reply.
                let _ = self.task.poll_unpin(context);
            }
            reply
        });
        tokio::time::timeout(limit, reply).await.map_err(|_| Failure::stalled(limit))?.map_err(lost)
    }
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.bytes_left.load(Ordering::Relaxed) == 0 {
            return Poll::Ready(Err(io::Error::other("the reply is too long")));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.reader).poll_read(context, buffer))?;
        let left = self.bytes_left.load(Ordering::Relaxed).saturating_sub(buffer.filled().len() - before);
        self.bytes_left.store(left, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

fn lost(error: RedisError) -> Failure {
    Failure::Lost(if error.is_io_error() {
        format!("the connection has ended: {error}")
    } else {
        // The parser's error quotes the input, over several lines.
        "the reply is not in the Redis protocol".to_owned()
    })
}
