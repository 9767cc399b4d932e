//! Claims on table names, with which a client copies and drops a table, or restores it, without losing the changes of
//! other clients.
//!
//! A request of the holder is valid only if no other change of that table was accepted since the claim was made, except for
//! the writes that [`ClaimMode::Turn`] ignores. Claims exist only in the leader's memory. A restart, a new term or a split
//! ends them, which refuses the holder too.

use std::collections::BTreeMap;

use model::{ErrorReason, Result};

use super::{ClaimMode, Context, TableDdl, WriteRequest};
use crate::record::Fence;

/// How long [`ClaimMode::Hold`] refuses others after the holder's last request. The holder's node may have stopped.
const HOLD_NS: u64 = 30_000_000_000;

/// Abandoned claims can stay. Above this number, the one that was used longest ago ends.
const CLAIMS_MAX: usize = 1_024;

/// Must be used under the proposer's lock, so that it sees changes in the order in which they are accepted.
#[derive(Default)]
pub(crate) struct Claims {
    term: u64,
    by_name: BTreeMap<String, Claim>,
}

struct Claim {
    holder: u64,
    mode: ClaimMode,
    used_ns: i64,
}

impl Claims {
    pub(crate) fn admit_write(&mut self, context: &Context, request: &WriteRequest) -> Result<()> {
        let holder = request.fence.and_then(Fence::holder);
        if holder.is_none() && self.by_name.is_empty() {
            return Ok(());
        }
        let mut runs = request.blocks.iter().flat_map(|block| &block.runs);
        runs.try_for_each(|run| {
            let name: &str = &run.table.name;
            let is_turn = self.by_name.get(name).is_some_and(|claim| claim.mode == ClaimMode::Turn);
            if is_turn && holder.is_none() { Ok(()) } else { self.admit(context, holder, name) }
        })
    }

    /// `covers` tells whether the DELETE applies to the table of a name. No holder deletes.
    pub(crate) fn admit_delete(&mut self, context: &Context, covers: impl Fn(&str) -> bool) -> Result<()> {
        let names = Vec::from_iter(self.by_name.keys().filter(|name| covers(name.as_str())).cloned());
        names.iter().try_for_each(|name| self.admit(context, None, name))
    }

    /// Also makes and releases claims. Nothing may be in flight, so that a scan after the claim has all earlier changes.
    pub(crate) fn admit_ddl(&mut self, context: &Context, ddl: &TableDdl) -> Result<()> {
        let holder = match ddl {
            TableDdl::CreateClaimed(_, holder) | TableDdl::DropClaimed(_, holder) => Some(*holder),
            _ => None,
        };
        match ddl {
            TableDdl::Create(tables) | TableDdl::CreateClaimed(tables, _) => {
                tables.iter().try_for_each(|table| self.admit(context, holder, &table.name))
            }
            TableDdl::Drop(tables) | TableDdl::DropClaimed(tables, _) => {
                tables.iter().try_for_each(|table| self.admit(context, holder, &table.name))
            }
            TableDdl::Alter { name, .. } => self.admit(context, None, name),
            TableDdl::SetTags { children, .. } | TableDdl::FillTags(children) => {
                children.iter().try_for_each(|child| self.admit(context, None, &child.name))
            }
            TableDdl::SetAbsentTags(change) => {
                change.0.children.iter().try_for_each(|child| self.admit(context, None, &child.name))
            }
            TableDdl::Replace(table) => {
                self.admit(context, Some(table.0.holder), &table.0.name)?;
                self.set(context, &table.0.name, table.0.holder, ClaimMode::Release)
            }
            TableDdl::Claim { name, holder, mode } => self.set(context, name, *holder, *mode),
        }
    }

    fn set(&mut self, context: &Context, name: &str, holder: u64, mode: ClaimMode) -> Result<()> {
        if self.by_name.get(name).is_some_and(|claim| claim.holder == holder) {
            self.by_name.remove(name);
        }
        if mode == ClaimMode::Release {
            return Ok(());
        }
        self.admit(context, None, name)?;
        if self.by_name.len() >= CLAIMS_MAX {
            let oldest = self.by_name.iter().min_by_key(|(_, claim)| claim.used_ns);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                self.by_name.remove(&oldest);
            }
        }
        let claim = Claim { holder, mode, used_ns: context.now_ns };
        self.by_name.insert(name.to_owned(), claim);
        Ok(())
    }

    /// Admits a change of one table. That of another client ends the claim, unless it is refused.
    fn admit(&mut self, context: &Context, holder: Option<u64>, name: &str) -> Result<()> {
        if self.term != context.term {
            *self = Self { term: context.term, by_name: BTreeMap::new() };
        }
        match (self.by_name.get_mut(name), holder) {
            (Some(claim), Some(holder)) if claim.holder == holder => claim.used_ns = context.now_ns,
            (_, Some(_)) => {
                let error =
                    ErrorReason::ClaimLost.error(format_args!("{name}, or its vgroup has a new leader"));
                return Err(error.hint("stop its other writers first"));
            }
            (Some(claim), None)
                if claim.mode == ClaimMode::Hold && claim.used_ns.abs_diff(context.now_ns) < HOLD_NS =>
            {
                return Err(ErrorReason::TableHeld.error(name));
            }
            (Some(_), None) => {
                self.by_name.remove(name);
            }
            (None, None) => {}
        }
        Ok(())
    }
}
