//! Compresses the old segments of a group's log. The owner decides when, and how fast.

use model::Result;
use wal::{CompressOutcome, Version};

use crate::error::of_wal;
use crate::group::Group;
use crate::proposal::StateMachine;

/// The segments that were old enough, and below the floor, at one moment.
#[derive(Clone, Copy, Debug)]
pub struct DueSegments {
    now_ns: i64,
    below: Version,
    age_s: i64,
}

impl<S: StateMachine> Group<S> {
    /// The plain segments below the floor that have been closed for `age_s` seconds, if there are any. For a timer: it does
    /// not wait for the disk.
    #[must_use]
    pub fn compressible(&self, age_s: i64) -> Option<DueSegments> {
        let (now_ns, below) = (self.shared.clock.now_ns(), self.shared.floor_next());
        self.shared.wal.has_compressible(now_ns, below, age_s).then_some(DueSegments { now_ns, below, age_s })
    }

    /// Whether one of `due` is still in the log, and plain.
    #[must_use]
    pub fn has_compressible(&self, due: DueSegments) -> bool {
        self.shared.wal.has_compressible(due.now_ns, due.below, due.age_s)
    }

    /// See [`wal::Wal::compress_again`].
    pub fn compress_again(&self, first: Version) {
        self.shared.wal.compress_again(first);
    }

    /// Compresses one of `due`. It calls `proceed` between pieces, and gives up if that returns false. Returns `None` if no
    /// segment was replaced. Blocks, and must return before the group is closed.
    ///
    /// # Errors
    /// I/O errors; [`model::Code::Damaged`] once for each damaged segment. No record is lost.
    pub fn compress_segment(
        &self,
        due: DueSegments,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Result<Option<CompressOutcome>> {
        let wal = &self.shared.wal;
        let Some(mut compression) = wal.compress(due.now_ns, due.below, due.age_s).map_err(of_wal)? else {
            return Ok(None);
        };
        while compression.step().map_err(of_wal)? {
            if !proceed() {
                return Ok(None);
            }
        }
        compression.finish(wal).map_err(of_wal)
    }
}
