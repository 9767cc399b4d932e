//! One holder's share of the budget.

use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use model::{Error, Result};
use tokio::sync::Notify;

use super::{ClientMemory, Holder, HolderWatch, Holding};

/// A waiting account that holds more than both this and the budget can be evicted, and gets no priority to exceed the
/// budget. This is about twice the size of the largest statement.
const BLOCKED_BYTES_MAX: usize = 130 << 20;

/// What one client holds. Its clones are the same holder.
#[derive(Clone, Debug)]
pub struct ClientAccount(Arc<Account>);

#[derive(Debug)]
struct Account {
    memory: ClientMemory,
    listener: &'static str,
    bytes: AtomicUsize,
    progress: AtomicUsize,
    /// Its reservations that wait for room.
    waits: AtomicUsize,
    /// Whether its memory last grew by a reservation, and not by a charge.
    is_upload: AtomicBool,
    /// The pending futures of [`ClientAccount::evicted`].
    watchers: AtomicUsize,
    watch: OnceLock<HolderWatch>,
    eviction: OnceLock<Box<Error>>,
    evicted: Notify,
}

/// Memory that counts against an account until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    account: ClientAccount,
    bytes: usize,
}

struct Watcher<'a>(&'a AtomicUsize);

impl ClientAccount {
    pub(super) fn new(memory: ClientMemory, listener: &'static str) -> Self {
        Self(Arc::new(Account {
            memory,
            listener,
            bytes: AtomicUsize::new(0),
            progress: AtomicUsize::new(0),
            waits: AtomicUsize::new(0),
            is_upload: AtomicBool::new(false),
            watchers: AtomicUsize::new(0),
            watch: OnceLock::new(),
            eviction: OnceLock::new(),
            evicted: Notify::new(),
        }))
    }

    /// Waits until there is room for `bytes`. It is cancel-safe, and the account is not evicted meanwhile.
    ///
    /// Up to [`ClientMemory::SMALL_BYTES`] always pass, so reserve a request whole or in larger steps. One that can never
    /// fit passes once little else is held.
    ///
    /// # Errors
    /// If the account has been evicted.
    pub fn reserve(&self, bytes: usize) -> impl Future<Output = Result<Reservation>> + Send + use<> {
        let account = self.clone();
        async move {
            if bytes <= ClientMemory::SMALL_BYTES {
                return Ok(account.charge(bytes));
            }
            if let Some(error) = account.0.eviction.get() {
                return Err(Error::clone(error));
            }
            let (_waiter, admitted) = account.0.memory.enqueue(&account, bytes);
            admitted.await.map_err(Error::internal)
        }
    }

    /// Counts memory that exists already. It never waits.
    pub fn charge(&self, bytes: usize) -> Reservation {
        if bytes > ClientMemory::SMALL_BYTES {
            self.0.is_upload.store(false, Relaxed);
        }
        self.0.change(0, bytes);
        Reservation { account: self.clone(), bytes }
    }

    /// Completes when memory is scarce and this account is among the largest holders without progress. The caller then
    /// closes the connection with that reason.
    ///
    /// An account is evicted only while such a future is pending. Do not await it while the client waits for the server.
    #[inline(never)]
    pub fn evicted(&self) -> BoxFuture<'static, Error> {
        let account = Arc::clone(&self.0);
        Box::pin(async move {
            account
                .watch
                .get_or_init(|| account.memory.watch(account.listener, Arc::<Account>::downgrade(&account)));
            account.watchers.fetch_add(1, Relaxed);
            let _watcher = Watcher(&account.watchers);
            loop {
                let mut notified = pin!(account.evicted.notified());
                notified.as_mut().enable();
                if let Some(error) = account.eviction.get() {
                    return Error::clone(error);
                }
                notified.await;
            }
        })
    }

    /// Counts `bytes` of output whose write has just blocked, until it is dropped. Completes like [`Self::evicted`].
    #[inline(never)]
    pub fn hold_unread(&self, bytes: usize) -> BoxFuture<'static, Error> {
        self.note_progress();
        let (unread, evicted) = (self.charge(bytes), self.evicted());
        Box::pin(async move {
            let _unread = unread;
            evicted.await
        })
    }

    /// See [`ClientMemory::is_scarce`].
    #[must_use]
    pub fn is_scarce(&self) -> bool {
        self.0.memory.is_scarce()
    }

    /// The client has sent or read something. Call this once per [`ClientMemory::SMALL_BYTES`], so that a very slow client
    /// counts as stalled.
    pub fn note_progress(&self) {
        self.0.progress.store(self.0.progress.load(Relaxed).wrapping_add(1), Relaxed);
    }

    pub(super) fn begin_wait(&self) {
        self.0.waits.fetch_add(1, Relaxed);
    }

    pub(super) fn end_wait(&self) {
        self.0.waits.fetch_sub(1, Relaxed);
    }

    /// Creates the reservation for a waiter that leaves the queue.
    pub(super) fn admit(&self, bytes: usize) -> Reservation {
        self.note_progress();
        let reservation = self.charge(bytes);
        self.0.is_upload.store(true, Relaxed);
        reservation
    }

    /// The bytes that the account cannot release, because it is waiting for another reservation.
    pub(super) fn blocked_bytes(&self) -> usize {
        self.0.blocked_bytes()
    }

    pub(super) fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

impl Account {
    /// Records that one of the account's reservations has been resized.
    fn change(&self, from: usize, to: usize) {
        if from != to {
            let difference = to.wrapping_sub(from);
            let before = self.bytes.fetch_add(difference, Relaxed);
            self.memory.change(counted(before), counted(before.wrapping_add(difference)));
        }
    }

    fn blocked_bytes(&self) -> usize {
        let bytes = counted(self.bytes.load(Relaxed));
        let bytes_max = BLOCKED_BYTES_MAX.max(self.memory.limit_bytes());
        if self.waits.load(Relaxed) > 0 && bytes <= bytes_max { bytes } else { 0 }
    }
}

impl Holder for Account {
    fn holding(&self) -> Holding {
        if self.watchers.load(Relaxed) == 0 || self.eviction.get().is_some() || self.blocked_bytes() > 0 {
            return Holding::default();
        }
        Holding {
            bytes: counted(self.bytes.load(Relaxed)),
            backlog_bytes: 0,
            progress: self.progress.load(Relaxed),
            is_upload: self.is_upload.load(Relaxed),
        }
    }

    fn evict(&self, reason: &Error) {
        self.eviction.get_or_init(|| Box::new(reason.clone()));
        self.evicted.notify_waiters();
    }
}

impl Reservation {
    /// Its size.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes over the bytes of `other`, which may belong to another account.
    pub fn merge(&mut self, mut other: Self) {
        if Arc::ptr_eq(&self.account.0, &other.account.0) {
            self.bytes += std::mem::take(&mut other.bytes);
        } else {
            self.resize(self.bytes + other.bytes);
        }
    }

    /// Releases what exceeds `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        self.resize(self.bytes.min(bytes));
    }

    /// Sets the size, for memory that is already allocated. Like [`ClientAccount::charge`], it never waits.
    pub fn resize(&mut self, bytes: usize) {
        self.account.0.change(std::mem::replace(&mut self.bytes, bytes), bytes);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// The bytes that count against the budget. Small accounts count as 0, so that they neither contend for the shared counter
/// nor keep a large request waiting.
const fn counted(bytes: usize) -> usize {
    if bytes > ClientMemory::SMALL_BYTES { bytes } else { 0 }
}
