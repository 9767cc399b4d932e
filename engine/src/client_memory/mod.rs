//! The node's budget for memory that clients make it hold: unfinished requests, and what they have not read yet.
//!
//! An `account` reserves before it reads, and waits while the budget is full. Memory that exists already is charged, and
//! can exceed the budget. While either is the case, a task lets `eviction` choose the clients to close.

mod account;
mod eviction;
mod owned_bytes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};

use model::mqtt::MemoryCharge;
use model::{Code, Error};
use parking_lot::Mutex;
use tokio::sync::oneshot;

pub use self::account::{ClientAccount, Reservation};
use self::eviction::{Evictor, Load, TICK};
pub use self::eviction::{Holder, Holding};
pub use self::owned_bytes::keep_with;

/// Two of the largest MQTT packets. A larger request passes alone.
const LIMIT_BYTES_MIN: usize = 32 << 20;

/// The budget. Its clones share it.
#[derive(Clone)]
pub struct ClientMemory(Arc<Budget>);

struct Budget {
    limit_bytes: usize,
    /// What accounts hold. Concurrent changes of one account can take it below zero for a moment.
    held_bytes: AtomicUsize,
    /// What [`ClientMemory::charge_shared`] has counted. Waiters notice a release at the next tick.
    shared_bytes: Arc<AtomicUsize>,
    has_waiters: AtomicBool,
    is_supervised: AtomicBool,
    next_watch: AtomicU64,
    queue: Mutex<Queue>,
    watched: Mutex<BTreeMap<u64, Watched>>,
}

/// A holder and its listener.
type Watched = (&'static str, Weak<dyn Holder>);

/// The waiting reservations. Dropping a reservation while the queue is locked can deadlock.
#[derive(Default)]
struct Queue {
    /// By ascending id.
    waiters: VecDeque<Waiter>,
    next_id: u64,
    /// The oldest and the newest waiter take turns, so that a new one does not wait for all stalled clients before it.
    is_newests_turn: bool,
    /// Shared bytes that closing clients would not free, as of the last tick.
    unclaimed_bytes: usize,
}

struct Waiter {
    id: u64,
    account: ClientAccount,
    bytes: usize,
    admit: oneshot::Sender<Reservation>,
}

/// Keeps a waiter in the queue until it is dropped.
struct WaiterGuard<'a> {
    memory: &'a ClientMemory,
    id: u64,
}

/// Lets the budget evict a [`Holder`] until it is dropped.
#[derive(Debug)]
pub struct HolderWatch {
    memory: ClientMemory,
    id: u64,
}

impl ClientMemory {
    /// A reservation of up to this size never waits, and an account that holds no more is not counted.
    pub const SMALL_BYTES: usize = 16 << 10;

    /// A budget of exactly `limit_bytes`.
    #[must_use]
    pub fn new(limit_bytes: usize) -> Self {
        Self(Arc::new(Budget {
            limit_bytes,
            held_bytes: AtomicUsize::new(0),
            shared_bytes: Arc::default(),
            has_waiters: AtomicBool::new(false),
            is_supervised: AtomicBool::new(false),
            next_watch: AtomicU64::new(0),
            queue: Mutex::default(),
            watched: Mutex::default(),
        }))
    }

    /// The budget of a node with this `memory_bytes`.
    pub(crate) fn of_node(memory_bytes: usize) -> Self {
        Self::new((memory_bytes / 4).max(LIMIT_BYTES_MIN))
    }

    /// A new holder, such as a connection. `listener` labels it in metrics. It takes no lock.
    #[must_use]
    pub fn account(&self, listener: &'static str) -> ClientAccount {
        ClientAccount::new(self.clone(), listener)
    }

    /// The size of the budget.
    #[must_use]
    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes
    }

    /// What counts against the budget now.
    #[must_use]
    pub fn used_bytes(&self) -> usize {
        self.0.held_bytes.load(Relaxed).cast_signed().max(0).cast_unsigned()
            + self.0.shared_bytes.load(Relaxed)
    }

    /// How many reservations wait for room.
    #[must_use]
    pub fn waiters(&self) -> usize {
        self.0.queue.lock().waiters.len()
    }

    /// Whether the budget is exceeded, or a reservation waits. It takes no lock.
    #[must_use]
    pub fn is_scarce(&self) -> bool {
        self.0.has_waiters.load(SeqCst) || self.used_bytes() > self.0.limit_bytes
    }

    /// Counts a message until it is dropped, and only once however many clients hold it. It takes no lock. Those clients
    /// have to be [watched](Self::watch).
    pub fn charge_shared(&self, charge: &MemoryCharge, bytes: usize) {
        charge.set(&self.0.shared_bytes, bytes);
        self.supervise();
    }

    /// Makes `holder` a candidate for eviction. `listener` labels it in metrics.
    #[must_use]
    pub fn watch(&self, listener: &'static str, holder: Weak<dyn Holder>) -> HolderWatch {
        let id = self.0.next_watch.fetch_add(1, Relaxed);
        self.0.watched.lock().insert(id, (listener, holder));
        HolderWatch { memory: self.clone(), id }
    }

    /// Records that the counted bytes of an account have changed.
    fn change(&self, before: usize, after: usize) {
        if after > before {
            self.0.held_bytes.fetch_add(after - before, Relaxed);
            self.supervise();
        } else if after < before {
            self.0.held_bytes.fetch_sub(before - after, Relaxed);
            if self.0.has_waiters.load(SeqCst) {
                self.admit();
            }
        }
    }

    fn enqueue(
        &self,
        account: &ClientAccount,
        bytes: usize,
    ) -> (WaiterGuard<'_>, oneshot::Receiver<Reservation>) {
        let (admit, admitted) = oneshot::channel();
        let mut queue = self.0.queue.lock();
        let id = queue.next_id;
        queue.next_id += 1;
        account.begin_wait();
        queue.waiters.push_back(Waiter { id, account: account.clone(), bytes, admit });
        drop(queue);
        self.admit();
        self.supervise();
        (WaiterGuard { memory: self, id }, admitted)
    }

    /// Gives their reservations to the waiters that may go on.
    fn admit(&self) {
        let mut admitted = Vec::new();
        let mut queue = self.0.queue.lock();
        while let Some(waiter) = self.next_waiter(&queue).and_then(|index| queue.waiters.remove(index)) {
            queue.is_newests_turn = !queue.is_newests_turn;
            waiter.account.end_wait();
            admitted.push((waiter.admit, waiter.account.admit(waiter.bytes)));
        }
        self.0.has_waiters.store(!queue.waiters.is_empty(), SeqCst);
        drop(queue);
        admitted.into_iter().for_each(|(admit, reservation)| drop(admit.send(reservation)));
    }

    /// The index of a waiter that may go on.
    fn next_waiter(&self, queue: &Queue) -> Option<usize> {
        let in_turn = if queue.is_newests_turn { queue.waiters.len().checked_sub(1)? } else { 0 };
        let (used, limit) = (self.used_bytes(), self.0.limit_bytes);
        if used.saturating_add(queue.waiters.get(in_turn)?.bytes) <= limit {
            return Some(in_turn);
        }
        // If little is left that anybody could release, waiting would be a deadlock. The largest holder then goes first.
        let mut holders = BTreeMap::new();
        for (index, waiter) in queue.waiters.iter().enumerate() {
            if let bytes @ 1.. = waiter.account.blocked_bytes() {
                holders.entry(waiter.account.address()).or_insert((bytes, index));
            }
        }
        let blocked = holders.values().map(|(bytes, _)| bytes).sum::<usize>();
        let unclaimed = queue.unclaimed_bytes.min(self.0.shared_bytes.load(Relaxed));
        (used.saturating_sub(blocked + unclaimed) <= limit / 4)
            .then(|| holders.values().max().map_or(in_turn, |(_, index)| *index))
    }

    /// Starts the task that ticks for as long as memory is scarce.
    fn supervise(&self) {
        if !self.0.is_supervised.load(SeqCst)
            && self.is_scarce()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
            && !self.0.is_supervised.swap(true, SeqCst)
        {
            let memory = self.clone();
            runtime.spawn(async move {
                let mut evictor = Evictor::default();
                while memory.is_scarce() {
                    memory.tick(&mut evictor);
                    tokio::time::sleep(TICK).await;
                }
                memory.0.queue.lock().unclaimed_bytes = 0;
                memory.0.is_supervised.store(false, SeqCst);
                memory.supervise();
            });
        }
    }

    /// Admits waiters and evicts holders. Holders are called and dropped without a lock.
    fn tick(&self, evictor: &mut Evictor) {
        let watched = self.0.watched.lock().clone();
        let holding = |(id, (_, holder)): (&u64, &Watched)| {
            let holding = holder.upgrade()?.holding();
            (holding.bytes > 0 || holding.backlog_bytes > 0).then_some((*id, holding))
        };
        let holdings = Vec::from_iter(watched.iter().filter_map(holding));
        let (limit, shared) = (self.0.limit_bytes, self.0.shared_bytes.load(Relaxed));
        let claimed = holdings.iter().map(|(_, holding)| holding.bytes).sum::<usize>();
        self.0.queue.lock().unclaimed_bytes = shared.saturating_sub(claimed);
        self.admit();
        let waiting = self.0.queue.lock().waiters.iter().fold(0, |sum, it| it.bytes.saturating_add(sum));
        let load = Load { limit, used: self.used_bytes(), shared, waiting };
        for (id, bytes) in evictor.tick(load, &holdings) {
            let Some((listener, holder)) = watched.get(&id) else { continue };
            let Some(holder) = holder.upgrade() else { continue };
            metrics::counter!("tidemark_client_memory_evictions_total", "listener" => *listener).increment(1);
            holder.evict(&evicted(bytes, limit));
        }
    }
}

impl fmt::Debug for ClientMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientMemory({} of {} bytes)", self.used_bytes(), self.0.limit_bytes)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        let mut queue = self.memory.0.queue.lock();
        let index = queue.waiters.binary_search_by_key(&self.id, |waiter| waiter.id).ok();
        let Some(waiter) = index.and_then(|index| queue.waiters.remove(index)) else { return };
        waiter.account.end_wait();
        drop(queue);
        self.memory.admit();
    }
}

impl Drop for HolderWatch {
    fn drop(&mut self) {
        self.memory.0.watched.lock().remove(&self.id);
    }
}

fn evicted(bytes: usize, limit_bytes: usize) -> Error {
    let text = format!(
        "the memory for clients is full, and this client is too slow: held_bytes={bytes} limit_bytes={limit_bytes}"
    );
    Error::text(Code::Overloaded, text).hint("send and read without pauses, or raise memory_bytes")
}
