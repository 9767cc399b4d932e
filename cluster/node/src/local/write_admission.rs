//! Refuses new rows while there is still space to read and to delete. The rows of the server's own services count too.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use raft::{MakeRoom as _, Network};
use store::cold::ColdTier;
use tokio::time::{Instant, sleep};
use vnode::{HeldSpace, Vnode, VnodeMemory, WriteRequest};

use super::disk_reserve::{AMPLE_BYTES, DiskReserve, Room};
use super::scratch::blocking;

/// How long writes wait for an early flush, all of them together.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(5);
const FLUSH_PAUSE: Duration = Duration::from_millis(20);

/// Decides for all vnodes of a node whether the disk can take more rows.
#[derive(Debug)]
pub(super) struct WriteAdmission {
    pub reserve: Arc<DiskReserve>,
    held: Arc<HeldSpace>,
    memory: Arc<VnodeMemory>,
    cold: Option<Arc<ColdTier>>,
    /// `None` without a cluster.
    network: Option<Arc<Network>>,
    /// Since when the memtables have been too large for the disk.
    waiting_since: Mutex<Option<Instant>>,
}

impl WriteAdmission {
    pub fn new(
        reserve: Arc<DiskReserve>,
        held: Arc<HeldSpace>,
        memory: Arc<VnodeMemory>,
        cold: Option<Arc<ColdTier>>,
        network: Option<Arc<Network>>,
    ) -> Self {
        Self { reserve, held, memory, cold, network, waiting_since: Mutex::default() }
    }

    /// Fails unless the leader `vnode` and a majority have space for `request`. If only the others have, one of them takes
    /// over.
    pub async fn admit(&self, vnode: &Vnode, request: &WriteRequest) -> Result<()> {
        let is_ample =
            |room: Room| room.available_bytes() >= AMPLE_BYTES.saturating_add(self.memtable_bytes());
        // Boxed, so that the future of every write stays small.
        let fits = self.reserve.room().is_none_or(is_ample) || Box::pin(self.fits(request)).await;
        let vgroup = vnode.vgroup();
        if fits && vnode.has_quorum_with_space(true) {
            return Ok(());
        }
        if self.reserve.room().is_some_and(Room::is_full)
            && vnode.has_quorum_with_space(false)
            && let Err(error) = vnode.transfer_leader(None).await
        {
            tracing::debug!(%vgroup, %error, "cannot hand over to a replica with disk space");
        }
        vnode.serving_term()?;
        let cause = if fits { "too few replicas can store new rows" } else { "the disk is full" };
        Err(Error::with(Code::NoDiskSpace, format_args!("{cause}: vgroup={vgroup}"))
            .hint("add disk space, drop data, or lower KEEP or WAL_RETENTION_PERIOD; writes then resume"))
    }

    /// Whether the request fits into the WAL and a data file, beside the rows that are not flushed yet.
    async fn fits(&self, request: &WriteRequest) -> bool {
        let columns = request.blocks.iter().flat_map(|block| &block.columns);
        let bytes: u64 = columns.map(|(_, column)| 2 * proto::frame::bytes_of(column) as u64).sum();
        let has_room = |room: Room| !room.is_full() && room.available_bytes() >= bytes;
        let can_flush = |room: Room| room.available_bytes() >= self.memtable_bytes();
        let mut estimate = self.reserve.room();
        if estimate.is_some_and(|room| !has_room(room) || !can_flush(room)) {
            estimate = self.measure().await;
        }
        while let Some(room) = estimate {
            if has_room(room) && can_flush(room) {
                *self.waiting_since.lock() = None;
                break;
            }
            if !self.held.make_room().await {
                let since = || *self.waiting_since.lock().get_or_insert_with(Instant::now);
                if !has_room(room) || since().elapsed() >= FLUSH_WAIT_MAX {
                    return false;
                }
                self.reserve.shrunk.notify_one();
                sleep(FLUSH_PAUSE).await;
            }
            estimate = self.measure().await;
        }
        true
    }

    /// Measures the disk, after shrinking the cold store's cache if it is tight, and deleting held WAL segments if it is
    /// full. The leaders on other nodes learn the result.
    pub async fn measure(&self) -> Option<Room> {
        loop {
            let (reserve, cold) = (Arc::clone(&self.reserve), self.cold.clone());
            let memtable_bytes = self.memtable_bytes();
            let measuring = blocking(move || {
                let room = reserve.restore();
                let Some((room, cold)) = room.zip(cold) else { return Ok(room) };
                let wanted_bytes = room.tight_bytes().saturating_add(memtable_bytes.saturating_mul(2));
                let missing_bytes = wanted_bytes.saturating_sub(room.available_bytes());
                let has_shrunk = missing_bytes > 0 && cold.shrink_cache(missing_bytes) > 0;
                Ok(if has_shrunk { reserve.restore() } else { Some(room) })
            });
            let room = measuring.await.ok().flatten();
            let is_full = room.is_some_and(Room::is_full);
            if !is_full || !self.held.make_room().await {
                if let Some(network) = &self.network {
                    network.set_disk_full(is_full);
                }
                return room;
            }
        }
    }

    pub fn memtable_bytes(&self) -> u64 {
        self.memory.memtable_bytes() as u64
    }
}
