//! Tables that have the readings of several counters, whose steps would be differences between those.

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use model::{Code, Error};

use super::Findings;
use crate::error::to_datafusion;

/// What a query does about such a table.
pub(super) enum Mixtures {
    Fail,
    /// An error would stop a stream for all its tables.
    Note(Arc<Findings>),
}

impl Mixtures {
    /// `sign` showed at the timestamp `ticks`. It names no table or reading, because a view may hide those from the user.
    pub(super) fn report(&self, ticks: i64, sign: &str) -> DfResult<()> {
        let Self::Note(findings) = self else {
            let error = Error::text(Code::InvalidOperation, format!("each table is one counter, but {sign}"));
            return Err(to_datafusion(error.hint(
                "store the column that tells the devices apart as a tag, so that each has its own child table; \
                 or select one device with WHERE",
            )));
        };
        findings.note_mixture(ticks);
        Ok(())
    }
}
