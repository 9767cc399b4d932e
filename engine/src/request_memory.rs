//! Memory for request bodies and their decoded forms.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use query::memory::{QueryMemory, Reservation};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One permit. Reservations are rounded down to it, so that short statements never queue behind bulk writes.
const UNIT_BYTES: usize = 4 << 10;
/// How long a request waits for others to release memory.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Requests may hold half of the query memory. They take precedence over queries, so that a query cannot block writes.
#[derive(Debug)]
pub(crate) struct RequestBudget {
    free: Arc<Semaphore>,
    bytes_max: usize,
    pool: QueryMemory,
}

impl RequestBudget {
    pub fn new(pool: QueryMemory, pool_bytes: usize) -> Self {
        let bytes_max = pool_bytes / 2;
        Self { free: Arc::new(Semaphore::new(bytes_max / UNIT_BYTES)), bytes_max, pool }
    }

    pub async fn reserve(&self, bytes: usize) -> Result<RequestMemory> {
        let permits = Arc::clone(&self.free).acquire_many_owned(units(bytes, self.bytes_max)?);
        let permits = tokio::time::timeout(WAIT_MAX, permits).await.map_err(|_| exhausted())?;
        let permits = permits.map_err(Error::internal)?;
        let charged = self.pool.reservation("requests");
        charged.force_grow(permits.num_permits() * UNIT_BYTES);
        Ok(RequestMemory { permits, bytes_max: self.bytes_max, charged })
    }
}

/// A request's share of the memory budget, released on drop.
#[derive(Debug)]
pub struct RequestMemory {
    permits: OwnedSemaphorePermit,
    bytes_max: usize,
    charged: Reservation,
}

impl RequestMemory {
    /// Makes the reservation at least `bytes`. It does not wait, because growing requests would wait for each other.
    ///
    /// # Errors
    /// As [`crate::Engine::reserve_request`].
    pub fn grow_to(&mut self, bytes: usize) -> Result<()> {
        let held = u32::try_from(self.permits.num_permits()).unwrap_or(u32::MAX);
        let missing = units(bytes, self.bytes_max)?.saturating_sub(held);
        if missing > 0 {
            let more = Arc::clone(self.permits.semaphore())
                .try_acquire_many_owned(missing)
                .map_err(|_| exhausted())?;
            self.charged.force_grow(more.num_permits() * UNIT_BYTES);
            self.permits.merge(more);
        }
        Ok(())
    }

    /// Like [`Self::grow_to`], for work that can do with less. It fails unless half of the budget stays free for writes.
    #[must_use]
    pub fn grow_if_spare(&mut self, bytes: usize) -> bool {
        let missing = (bytes / UNIT_BYTES).saturating_sub(self.permits.num_permits());
        let spare =
            self.permits.semaphore().available_permits().saturating_sub(self.bytes_max / UNIT_BYTES / 2);
        missing <= spare && self.grow_to(bytes).is_ok()
    }

    /// Releases what exceeds `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let excess = self.permits.num_permits().saturating_sub(bytes / UNIT_BYTES);
        if excess > 0 {
            // Only growing can fail.
            let _ = self.charged.resize((self.permits.num_permits() - excess) * UNIT_BYTES);
            drop(self.permits.split(excess));
        }
    }
}

fn units(bytes: usize, bytes_max: usize) -> Result<u32> {
    u32::try_from(bytes / UNIT_BYTES).ok().filter(|_| bytes <= bytes_max).ok_or_else(|| {
        Error::with(
            Code::RequestTooLarge,
            format!("it needs more than {bytes_max} bytes, half of query_memory_bytes"),
        )
        .hint("send smaller batches, or raise query_memory_bytes")
    })
}

fn exhausted() -> Error {
    Error::with(Code::Overloaded, "together they use half of query_memory_bytes")
        .hint("try again in a moment, send smaller batches, or raise query_memory_bytes")
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn large_requests_wait_for_memory_and_short_ones_pass() {
        let budget = RequestBudget::new(QueryMemory::default(), 8 << 20);
        assert_eq!(budget.reserve(5 << 20).await.unwrap_err().code(), Code::RequestTooLarge);
        let first = budget.reserve(3 << 20).await.unwrap();
        let mut second = Box::pin(budget.reserve(3 << 20));
        assert!(second.as_mut().now_or_never().is_none());
        let mut short = budget.reserve(100).now_or_never().unwrap().unwrap();
        assert_eq!(short.grow_to(2 << 20).unwrap_err().code(), Code::Overloaded);
        drop(first);
        let _second = second.await.unwrap();
        short.grow_to(1 << 20).unwrap();
    }

    #[tokio::test]
    async fn optional_work_leaves_half_of_the_budget_free() {
        let budget = RequestBudget::new(QueryMemory::default(), 8 << 20);
        let (mut first, mut second) = (budget.reserve(0).await.unwrap(), budget.reserve(0).await.unwrap());
        assert!(first.grow_if_spare(2 << 20) && first.grow_if_spare(1 << 20));
        assert!(!second.grow_if_spare(1 << 20));
        first.shrink_to(1 << 20);
        assert!(second.grow_if_spare(1 << 20));
        budget.reserve(2 << 20).now_or_never().unwrap().unwrap();
    }
}
