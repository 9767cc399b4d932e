//! The time and memory that one catalog query may use.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use query::memory::Reservation;

use crate::catalog::datum::too_large;
use crate::errors::{PgError, PgResult};

/// A few seconds of evaluating expressions.
const STEPS_MAX: usize = 100_000_000;
/// Copying this many bytes counts as one step.
const BYTES_PER_STEP: usize = 64;
const BYTES_MAX: usize = 512 << 20;
/// The reservation grows by this much at a time.
const RESERVATION_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(in crate::catalog) struct Budget {
    /// Its share of the memory of all queries.
    reservation: Option<Reservation>,
    reserved_bytes: usize,
    is_cancelled: Arc<AtomicBool>,
    steps: usize,
    /// What has been allocated for the rows in progress.
    bytes: usize,
    /// What stays allocated until the query ends.
    kept_bytes: usize,
}

impl Budget {
    pub fn new(reservation: Reservation, is_cancelled: Arc<AtomicBool>) -> Self {
        Self { reservation: Some(reservation), is_cancelled, ..Self::default() }
    }

    pub fn step(&mut self, count: usize) -> PgResult<()> {
        self.steps += count;
        if self.steps > STEPS_MAX {
            return Err(too_large(format!("the catalog query takes more than {STEPS_MAX} steps")));
        }
        if self.is_cancelled.load(Ordering::Relaxed) {
            return Err(PgError::new("57014", "the catalog query was cancelled"));
        }
        Ok(())
    }

    /// Counts the time to read `bytes`.
    pub fn read(&mut self, bytes: usize) -> PgResult<()> {
        self.step(1 + bytes / BYTES_PER_STEP)
    }

    pub fn allocate(&mut self, bytes: usize) -> PgResult<()> {
        self.read(bytes)?;
        self.bytes += bytes;
        let total = self.bytes + self.kept_bytes;
        if total > BYTES_MAX {
            return Err(too_large(format!("the catalog query needs more than {BYTES_MAX} bytes")));
        }
        if let Some(reservation) = &self.reservation
            && total > self.reserved_bytes + RESERVATION_BYTES
        {
            reservation.resize(total)?;
            self.reserved_bytes = total;
        }
        Ok(())
    }

    /// The state to give to [`Self::release`] or [`Self::keep`].
    pub const fn mark(&self) -> usize {
        self.bytes
    }

    /// Notes that what was allocated since `mark` is free again.
    pub const fn release(&mut self, mark: usize) {
        self.bytes = mark;
    }

    /// Notes that what was allocated since `mark` outlives the rows in progress.
    pub const fn keep(&mut self, mark: usize) {
        self.kept_bytes += self.bytes.saturating_sub(mark);
        self.bytes = mark;
    }
}
