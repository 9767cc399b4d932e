//! What the cursors of one statement share: memory, filled windows, and turns on the thread.

use model::Result;
use parking_lot::Mutex;

use crate::eval::FILLED_WINDOWS_MAX;
use crate::plan::Plan;
use crate::scalar::{expr_work, filter_work};

/// After this much work, other tasks get their turn. A unit is about one value or one operator.
pub(super) const WORK_PER_TURN: usize = 1 << 15;

/// Sets the size of the statement's reservation.
type Resize = Box<dyn FnMut(usize) -> Result<()> + Send>;

pub(super) struct Budget(Mutex<Spent>);

struct Spent {
    resize: Resize,
    bytes: usize,
    filled_windows: u64,
    work: usize,
}

impl Budget {
    pub fn new(resize: Resize) -> Self {
        Self(Mutex::new(Spent { resize, bytes: 0, filled_windows: 0, work: 0 }))
    }

    /// Counts work that was done, and yields if the turn is over.
    pub async fn worked(&self, work: usize) {
        if self.ends_turn(work) {
            tokio::task::yield_now().await;
        }
    }

    fn ends_turn(&self, work: usize) -> bool {
        let mut spent = self.0.lock();
        spent.work += work;
        let is_over = spent.work >= WORK_PER_TURN;
        if is_over {
            spent.work = 0;
        }
        is_over
    }

    pub fn windows_left(&self) -> u64 {
        FILLED_WINDOWS_MAX.saturating_sub(self.0.lock().filled_windows)
    }

    pub fn filled(&self, windows: u64) {
        self.0.lock().filled_windows += windows;
    }

    pub fn reset_filled(&self) {
        self.0.lock().filled_windows = 0;
    }

    /// Charges memory until the statement ends.
    pub fn keep(&self, bytes: usize) -> Result<()> {
        self.exchange(0, bytes)
    }

    /// A charge of no memory yet.
    pub fn charge(&self) -> Charge<'_> {
        Charge { budget: self, bytes: 0 }
    }

    fn exchange(&self, old: usize, new: usize) -> Result<()> {
        let mut spent = self.0.lock();
        let bytes = (spent.bytes - old).saturating_add(new);
        (spent.resize)(bytes)?;
        spent.bytes = bytes;
        Ok(())
    }
}

/// The memory of one cursor, released on drop.
pub(super) struct Charge<'a> {
    budget: &'a Budget,
    bytes: usize,
}

impl Charge<'_> {
    pub fn resize(&mut self, bytes: usize) -> Result<()> {
        if bytes != self.bytes {
            self.budget.exchange(self.bytes, bytes)?;
            self.bytes = bytes;
        }
        Ok(())
    }

    pub fn grow(&mut self, bytes: usize) -> Result<()> {
        self.resize(self.bytes.saturating_add(bytes))
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        // Only growing can fail.
        let _ = self.resize(0);
    }
}

/// The work of computing one row of the result.
pub(super) fn row_work(plan: &Plan) -> usize {
    let calls: usize = plan.calls.iter().map(|call| 1 + call.transforms.len()).sum();
    let columns: usize = plan.columns.iter().map(|column| expr_work(&column.expr)).sum();
    1 + calls + plan.keys.len() + columns
}

/// An estimate of the memory of a plan.
pub(super) fn plan_bytes(plan: &Plan) -> usize {
    const NODE_BYTES: usize = 128;
    let nodes = row_work(plan) + filter_work(&plan.filter) + filter_work(&plan.subquery_filter);
    let columns = plan.columns.iter().map(|column| &column.name);
    let calls = plan.calls.iter().map(|call| &call.key);
    let keys = plan.keys.iter().chain(calls).chain(&plan.filter.keys).map(|key| &key.name);
    let names: usize = columns.chain(keys).chain(&plan.dimensions).map(|name| NODE_BYTES + name.len()).sum();
    size_of::<Plan>() + nodes * NODE_BYTES + 2 * names
}
