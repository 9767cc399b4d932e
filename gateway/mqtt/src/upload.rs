//! The memory for one large packet while it arrives. It is reserved whole, so half-read packets never wait for each other.

use std::task::{Context, Poll};

use engine::{ClientAccount, ClientMemory, Reservation};
use futures::FutureExt as _;
use futures::future::{BoxFuture, MaybeDone, maybe_done};
use model::{Error, Result};

use super::settings::LISTENER;

pub(super) struct Upload {
    account: ClientAccount,
    /// It cannot fail, because an account that holds nothing is not evicted.
    admission: MaybeDone<BoxFuture<'static, Result<Reservation>>>,
    /// `None` while the client waits for the server.
    evicted: Option<BoxFuture<'static, Error>>,
    steps: usize,
}

impl Upload {
    pub fn new(memory: &ClientMemory, bytes: usize) -> Self {
        let account = memory.account(LISTENER);
        Self { admission: maybe_done(account.reserve(bytes).boxed()), account, evicted: None, steps: 0 }
    }

    pub const fn is_waiting(&self) -> bool {
        matches!(self.admission, MaybeDone::Future(_))
    }

    pub fn poll_admitted(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.admission.poll_unpin(cx)
    }

    /// This much of the packet has arrived.
    pub fn note_received(&mut self, bytes: usize) {
        let steps = bytes / ClientMemory::SMALL_BYTES;
        if std::mem::replace(&mut self.steps, steps) != steps {
            self.account.note_progress();
        }
    }

    /// Drop the upload once this is ready.
    pub fn poll_evicted(&mut self, cx: &mut Context<'_>) -> Poll<Error> {
        std::task::ready!(self.poll_admitted(cx));
        self.evicted.get_or_insert_with(|| self.account.evicted()).poll_unpin(cx)
    }

    /// Prevents an eviction until the next [`Self::poll_evicted`].
    pub fn suspend_eviction(&mut self) {
        self.evicted = None;
    }
}
