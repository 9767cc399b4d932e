//! The method of a [`Vnode`] that says what KEEP hides and has deleted.

use model::{Result, TableUid};

use super::Vnode;
use crate::expired::LostRanges;
use crate::retention::{Retention, RetentionRequest, TablePage, TableRetention};
use crate::state::VnodeState;

impl Vnode {
    /// Answers from memory. The summary's cost does not depend on the number of tables.
    ///
    /// # Errors
    /// An internal error, once a known table could not be read.
    pub fn retention(&self, request: &RetentionRequest) -> Result<Retention> {
        let (database, now_ns) = (self.database(), self.replica.clock.hiding_now_ns());
        let (options, owner, state) = (&database.options, request.relation, self.replica.state.read());
        let (lost, cut_offs) =
            (state.expired.lost(owner), state.cut_offs(options, owner, None, Some(now_ns)));
        let starts = state.store.starts_before(owner, cut_offs.latest());
        let of_table = |uid: TableUid| {
            Some(TableRetention {
                uid,
                name: state.tables.name(uid)?.to_owned(),
                deleted: lost.and_then(|lost| lost.of(uid)),
                keep_minutes: state.keep_minutes(options, owner, uid),
                may_hide_rows: starts
                    .iter()
                    .any(|(tables, first)| tables.contains(&uid) && *first < cut_offs.of(uid))
                    || state.store.has_unflushed_before(owner, Some(uid), cut_offs.of(uid)),
            })
        };
        let tables: Vec<TableRetention> = listed(&state, request).into_iter().filter_map(of_table).collect();
        let child =
            request.child.filter(|child| state.tables.owner(*child) == Some(owner)).and_then(of_table);
        let (deleted, keep_minutes, may_hide_rows) = match child {
            Some(child) => (child.deleted, child.keep_minutes, child.may_hide_rows),
            None => {
                let own = state.own_keeps(options, owner).into_iter().map(|(_, minutes)| minutes);
                let shortest = own.fold(state.keep_minutes(options, owner, owner), u64::min);
                // A child that is not in this vgroup has no rows here.
                let is_whole = request.child.is_none();
                let has_old_rows =
                    !starts.is_empty() || state.store.has_unflushed_before(owner, None, cut_offs.latest());
                (lost.filter(|_| is_whole).map(LostRanges::time), shortest, is_whole && has_old_rows)
            }
        };
        state.tables.check()?;
        Ok(Retention {
            deleted,
            unrecorded: state.expired.unrecorded,
            keep_minutes,
            keep_digest: Some(options.keep_digest(owner)),
            may_hide_rows,
            tables: Some(tables),
        })
    }
}

/// The tables of the relation that a request lists.
fn listed(state: &VnodeState, request: &RetentionRequest) -> Vec<TableUid> {
    let owner = request.relation;
    let named = request.names.iter().filter_map(|name| state.tables.find(name));
    let mut uids = Vec::from_iter(
        named.filter(|found| found.stable.unwrap_or(found.uid) == owner).map(|found| found.uid),
    );
    if let Some(TablePage { first, limit }) = request.page {
        let normal = (owner >= first && state.tables.exists(owner)).then_some(owner);
        uids.extend(state.tables.children_from(owner, first).chain(normal).take(limit));
    }
    uids
}
