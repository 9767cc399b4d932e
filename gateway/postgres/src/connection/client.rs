//! The state of a connection, and waiting for its client.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use engine::{Engine, RequestMemory, ResultMemory, Session};
use model::{Code, Error};

use super::failure::{Failure, Handled};
use super::frontend::{Decoded, Decoder, Request};
use super::interrupts::Interrupts;
use super::registry::Registry;
use super::shared::Backend;
use super::socket::Socket;
use super::startup::Login;
use crate::errors::PgError;
use crate::statements::State;

/// A longer message takes its memory from the budget for requests.
const UNRESERVED_BYTES_MAX: usize = 64 << 10;
/// The input buffer, the checked copy and the decoded form.
const COPIES: usize = 3;
/// How long such a message may stall.
const STALL_MAX: Duration = Duration::from_mins(1);

/// How long a COPY may wait for data. It holds memory of the same budget.
const COPY_STALL_MAX: Duration = Duration::from_mins(10);

/// A logged-in client.
pub(super) struct Client<'a> {
    pub socket: &'a mut Socket,
    pub state: State,
    pub registry: Registry,
    pub interrupts: Interrupts,
    pub backend: Backend,
    pub engine: Arc<Engine>,
    session: Session,
    decoder: Decoder,
    /// For the request that is being read or handled.
    memory: Option<RequestMemory>,
    /// Whether no request has arrived since ReadyForQuery.
    is_idle: bool,
    /// Whether a transaction block was open when [`Self::follow_transaction`] last looked.
    was_in_block: bool,
}

impl<'a> Client<'a> {
    pub fn new(socket: &'a mut Socket, Login { backend, session, state }: Login) -> Self {
        Self {
            socket,
            state,
            registry: Registry::new(Arc::clone(&backend.shared.statement_bytes)),
            interrupts: Interrupts::new(Arc::clone(&backend.cancel)),
            engine: Arc::clone(&backend.shared.engine),
            backend,
            session,
            decoder: Decoder::default(),
            memory: None,
            is_idle: false,
            was_in_block: false,
        }
    }

    /// Waits for the next request. In a COPY, the interrupts of the statement end the wait too.
    pub async fn receive(&mut self, is_copying: bool) -> Handled<Request> {
        // An interrupted COPY may have left a message half read, and that reserves its memory again.
        self.memory = None;
        loop {
            let bytes = match self.decoder.next(&mut self.socket.input)? {
                Decoded::Request(request) => {
                    self.is_idle = false;
                    return Ok(request);
                }
                Decoded::Partial(bytes) => bytes,
            };
            if bytes > UNRESERVED_BYTES_MAX && self.memory.is_none() {
                let reserved = self.engine.reserve_request(COPIES * bytes).await;
                self.memory = Some(reserved.map_err(|error| Failure::Fatal(error.into()))?);
            }
            if self.is_idle {
                self.socket.shrink();
            }
            self.socket.make_room(bytes);
            tokio::select! {
                biased;
                () = self.engine.shutting_down() => return Err(Failure::Fatal(Error::of(Code::ShuttingDown).into())),
                error = self.interrupts.fired(), if is_copying => return Err(error.into()),
                read = self.socket.read() => read?,
                () = self.session.closed() => return Err(session_ended()),
                failure = stalled(STALL_MAX), if self.memory.is_some() => return Err(failure),
                failure = stalled(COPY_STALL_MAX), if is_copying => return Err(failure),
            }
            if self.is_idle {
                self.interrupts.clear();
            }
        }
    }

    /// Call this before the engine works for a statement.
    pub fn begin_statement(&mut self) -> Handled {
        self.interrupts.start(self.state.statement_timeout());
        self.session.check_open().map_err(|_| session_ended())
    }

    /// Sends the output. A client that does not take it within the idle timeout of results is disconnected.
    pub async fn flush(&mut self) -> Handled {
        tokio::select! {
            biased;
            flushed = self.socket.flush() => flushed,
            error = abandoned(&self.engine, None) => Err(Failure::Fatal(error)),
        }
    }

    /// Sends the output in the middle of a result. The statement can fail while the client does not read.
    pub async fn flush_rows(&mut self, memory: Option<&ResultMemory>) -> Handled {
        tokio::select! {
            biased;
            flushed = self.socket.flush() => flushed,
            error = self.interrupts.fired() => Err(error.into()),
            error = abandoned(&self.engine, memory) => Err(error.into()),
        }
    }

    /// Gives an error of a prepared statement its position in the `text` of Parse.
    pub fn locate(&self, failure: Failure, text: &str) -> Failure {
        failure.positioned(text, self.state.split_first(text).map_or(text, |(statement, _)| statement))
    }

    /// Queues the notices of the statement.
    pub fn pass_notices(&mut self) {
        self.socket.output.notices(self.state.take_notices());
    }

    /// Queues an ErrorResponse, and fails the transaction.
    pub fn report(&mut self, error: &PgError) {
        self.pass_notices();
        self.socket.output.error("ERROR", error);
        self.state.fail();
        self.backend.shared.metrics.errors.increment(1);
    }

    /// Call this after each statement. It closes the portals of a transaction block that has ended.
    pub fn follow_transaction(&mut self) {
        let is_in_block = self.state.status() != b'I';
        if mem::replace(&mut self.was_in_block, is_in_block) && !is_in_block {
            self.registry.end_transaction();
        }
    }

    /// Ends an implicit transaction, and sends ReadyForQuery.
    pub async fn ready(&mut self) -> Handled {
        self.state.end_implicit();
        if self.state.status() == b'I' {
            self.registry.end_transaction();
        }
        self.pass_notices();
        self.socket.output.parameters(self.state.take_changed_parameters());
        self.socket.output.ready(self.state.status());
        self.is_idle = true;
        self.flush().await
    }
}

pub(super) fn session_ended() -> Failure {
    let error = Error::text(Code::Terminated, "terminating connection: its user or credential has changed");
    Failure::Fatal(PgError::from(error.hint("log in again")).with_state("57P01"))
}

// These two do nothing until they are polled.
async fn abandoned(engine: &Engine, memory: Option<&ResultMemory>) -> PgError {
    engine.result_abandoned(memory).await.into()
}

async fn stalled(limit: Duration) -> Failure {
    tokio::time::sleep(limit).await;
    let error = Error::with(Code::RequestTimeout, format!("nothing arrived for {} s", limit.as_secs()));
    Failure::Fatal(
        PgError::from(error.hint("connect again, and send the data without pauses")).with_state("08006"),
    )
}
