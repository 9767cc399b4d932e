//! Follows the KEEP of the source and the target, and hands the horizons to the runner, which stores them.

use model::Result;
use model::horizon::StoredHorizons;

use super::{Computation, expiry, ranges};
use crate::horizon_store;
use crate::source_keep::SourceKeep;

/// The pause after horizons could not be stored.
const SAVE_RETRY_NS: i64 = 10_000_000_000;

impl Computation {
    /// Notes the KEEP of the source and the target. If that may show rows or results that were hidden, their windows catch up.
    pub(crate) fn note_keep(&mut self, now_ns: i64) -> Result<()> {
        let metadata = self.engine.metadata();
        let catalog = metadata.catalog();
        let source = catalog.database(&self.stream.source_database)?;
        let has_changed = self.expiry.follow(source, self.engine.clock().status().jumps, now_ns);
        let keep_changed_ns =
            metadata.stream_by_id(self.stream.id).map_or(0, |stream| stream.keep_changed_ns);
        let store = horizon_store::uid(&metadata);
        let was_dropped = std::mem::replace(&mut self.store, store).is_some_and(|known| Some(known) != store);
        self.horizons.is_unsaved |= was_dropped && !self.horizons.all().is_empty();
        if has_changed || keep_changed_ns != self.finality.keep_changed_ns {
            (self.finality.keep_changed_ns, self.save_due_ns) = (keep_changed_ns, 0);
            self.finality.restart(&self.expiry, now_ns);
        }
        let target = catalog.database(&self.stream.target_database)?;
        let current = self.expiry.keep.digest_with(SourceKeep::of_target(&self.stream, target));
        let has_new_keep = self.finals.keep_digest.is_some_and(|digest| digest != current);
        if has_new_keep || self.finals.hidden_at_ns > Some(now_ns.saturating_add(expiry::MARGIN_NS)) {
            (self.finals.keep_digest, self.finals.hidden_at_ns) = (None, None);
            self.recompute_results();
        }
        Ok(())
    }

    /// The horizons, if they have to be stored now. The stream must be settled.
    pub(crate) fn unsaved_horizons(&self, now_ns: i64) -> Option<StoredHorizons> {
        let is_due = self.horizons.is_unsaved && self.save_due_ns <= now_ns;
        is_due.then(|| self.horizons.to_stored(&|table| self.worker.children.untraced(table)))
    }

    pub(crate) const fn note_saved(&mut self) {
        self.horizons.is_unsaved = false;
    }

    /// Notes that the horizons could not be stored.
    pub(crate) const fn note_unsaved(&mut self, now_ns: i64) {
        self.save_due_ns = now_ns.saturating_add(SAVE_RETRY_NS);
        self.finality.postpone(self.save_due_ns);
    }

    /// Lets the next checkpoint release the rows that the stored horizons have passed. Returns whether they are stored.
    pub(crate) fn renew_hold(&mut self, now_ns: i64) -> bool {
        let is_saved = !self.horizons.is_unsaved;
        if is_saved {
            let (plan, all) = (&self.definition.plan, self.horizons.all());
            let next = plan.cover_starts(ranges::after(all)).filter(|_| !all.is_empty());
            self.final_until = next.map(|cover| cover.keys.first);
            self.finality.note_saved(&self.expiry, now_ns);
        }
        is_saved
    }
}
