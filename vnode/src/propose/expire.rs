//! Decides the cut-off of an Expire record, which says nothing about single tables.

use model::{DatabaseOptions, Result};
use store::{bucket_of, bucket_range};
use wal::Kind;

use super::{Checked, Context};
use crate::record::OffsetRecord;
use crate::state::VnodeState;

/// A leader's decision to expire rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiration {
    /// The term in which the replica led before it confirmed KEEP. In a later term, another leader may have accepted old
    /// rows under a longer KEEP.
    pub(crate) term: u64,
    /// The time, read before KEEP was confirmed.
    pub(crate) now_ns: i64,
    /// The cut-off by the confirmed KEEP.
    pub(crate) first_kept: i64,
}

/// The start of the oldest time bucket that is not wholly past KEEP. A cut-off within a bucket would need a record for
/// each file that it passes, and would make compaction rewrite the others.
pub(crate) fn cut_off(options: &DatabaseOptions, now_ns: i64) -> i64 {
    let duration = options.duration_ticks();
    bucket_range(bucket_of(*options.accepted_ticks(now_ns).start(), duration), duration).first
}

/// Whether a cut-off would remove a file. A sealed vnode keeps its rows, because its replicas fork at different times.
pub(crate) fn removes_files(state: &VnodeState, first_kept: i64) -> bool {
    state.sealed_at().is_none() && state.store.has_files_before(first_kept)
}

impl Expiration {
    /// The cut-off, given the options that writes are validated with now. If KEEP was raised after it was confirmed,
    /// older rows may already have been accepted.
    pub(crate) fn first_kept(self, options: &DatabaseOptions) -> i64 {
        self.first_kept.min(cut_off(options, self.now_ns))
    }

    /// Builds the record. `None` if it would remove no file.
    pub(crate) fn checked(self, state: &VnodeState, context: &Context) -> Result<Option<Checked>> {
        let first_kept = self.first_kept(&context.database.options);
        if context.term != self.term || !removes_files(state, first_kept) {
            return Ok(None);
        }
        Checked::new(Kind::Offset, OffsetRecord::Expire { first_kept }.encode()).map(Some)
    }
}
