//! The copies that transaction blocks have saved for a rollback. They are listed here, so that any node can finish a block
//! whose own node has stopped.
//!
//! One node, the *holder*, may change the copies of a block. A takeover therefore fences the previous holder: it can neither
//! save more rows nor commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Code, DnodeId, Error, Result, TableUid};

use super::{Event, MnodeState};

/// The copies of all blocks that have any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedCopies {
    /// By the random id of the block.
    pub by_block: BTreeMap<u64, BlockCopies>,
}

/// The copies of one block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockCopies {
    /// The node of its session, or the node that has taken it over.
    pub holder: DnodeId,
    /// Numbers rise in the order of creation. Never empty.
    pub by_number: BTreeMap<u64, Arc<SavedCopy>>,
}

/// A normal table with rows of another table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedCopy {
    /// The database of both tables.
    pub database: String,
    /// The table or super table whose rows it has.
    pub table: String,
    /// Its own name. It may not exist yet, or no longer.
    pub name: String,
    /// What a rollback does with it.
    pub undo: Undo,
    /// Whether its block has decided to commit, so that it is only dropped.
    pub is_committed: bool,
}

/// How a copy is restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undo {
    /// The copy may be incomplete, and the original is untouched.
    Nothing {},
    /// Writes the rows back.
    Delete {
        /// One for each DELETE.
        ranges: Vec<DeletedRange>,
    },
    /// Creates the table again, unless it was not dropped after all.
    Drop(DroppedTable),
    /// Completes a table that was replaced to get a hidden key.
    Rekey {},
}

/// The times of the rows that one DELETE has saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletedRange {
    /// In ticks of the database.
    pub first: i64,
    /// In ticks of the database.
    pub last_inclusive: i64,
}

/// What it takes to create a dropped table again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedTable {
    /// The uid that it had.
    pub uid: TableUid,
    /// Whether it has a super table.
    pub is_child: bool,
    /// The statement that creates it.
    pub create_table: String,
    /// Whether the block or its rollback has gone on to create a table of that name.
    pub is_replaced: bool,
}

/// A change of the copies of one block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiesChange {
    /// The block's id.
    pub block: u64,
    /// The change is refused if the block has another holder.
    pub holder: DnodeId,
    /// What changes.
    pub action: CopiesAction,
}

/// See [`CopiesChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum CopiesAction {
    /// Lists a copy.
    Add { number: u64, copy: SavedCopy },
    /// Applies [`SavedCopy::update`] to a listed copy.
    Update { number: u64, undo: Undo },
    /// Sets [`SavedCopy::is_committed`] of copies that must all be listed.
    Decide { numbers: Vec<u64>, is_committed: bool },
    /// Gives the block another holder.
    TakeOver { successor: DnodeId },
    /// Removes copies from the list.
    Forget { numbers: Vec<u64> },
}

impl SavedCopy {
    /// Replaces how it is restored. The ranges of a further DELETE are added to the earlier ones.
    pub fn update(&mut self, undo: Undo) {
        match (&mut self.undo, undo) {
            (Undo::Delete { ranges }, Undo::Delete { ranges: more }) => ranges.extend(more),
            (old, new) => *old = new,
        }
    }
}

impl MnodeState {
    pub(super) fn check_saved_copies(&self, change: &CopiesChange) -> Result<()> {
        let block = self.saved_copies.by_block.get(&change.block);
        let is_listed = |number: &u64| block.is_some_and(|block| block.by_number.contains_key(number));
        let has_copies = match &change.action {
            CopiesAction::Add { .. } | CopiesAction::Forget { .. } => true,
            CopiesAction::Update { number, .. } => is_listed(number),
            CopiesAction::Decide { numbers, .. } => numbers.iter().all(is_listed),
            CopiesAction::TakeOver { .. } => block.is_some(),
        };
        if has_copies && block.is_none_or(|block| block.holder == change.holder) {
            return Ok(());
        }
        Err(Error::of(Code::BlockRolledBack))
    }

    pub(super) fn apply_saved_copies(&mut self, change: &CopiesChange) -> Vec<Event> {
        let by_block = &mut Arc::make_mut(&mut self.saved_copies).by_block;
        let new = || BlockCopies { holder: change.holder, by_number: BTreeMap::new() };
        let BlockCopies { holder, by_number } = by_block.entry(change.block).or_insert_with(new);
        match &change.action {
            CopiesAction::Add { number, copy } => _ = by_number.insert(*number, Arc::new(copy.clone())),
            CopiesAction::Update { number, undo } => {
                by_number.entry(*number).and_modify(|copy| Arc::make_mut(copy).update(undo.clone()));
            }
            CopiesAction::Decide { numbers, is_committed } => {
                for number in numbers {
                    by_number
                        .entry(*number)
                        .and_modify(|copy| Arc::make_mut(copy).is_committed = *is_committed);
                }
            }
            CopiesAction::TakeOver { successor } => *holder = *successor,
            CopiesAction::Forget { numbers } => {
                numbers.iter().for_each(|number| _ = by_number.remove(number))
            }
        }
        if by_number.is_empty() {
            by_block.remove(&change.block);
        }
        vec![Event::Catalog]
    }
}

#[cfg(test)]
mod tests {
    use model::Version;

    use super::*;
    use crate::state::Command;

    fn run(state: &mut MnodeState, holder: u32, action: CopiesAction) -> bool {
        let command = Command::SavedCopies(CopiesChange { block: 7, holder: DnodeId(holder), action });
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        !matches!(state.apply(Version(1), &command, 0)[..], [Event::Refused(_)])
    }

    fn add(number: u64) -> CopiesAction {
        let (database, table, name) = ("d".into(), "t".into(), format!("t_saved_{number}"));
        CopiesAction::Add {
            number,
            copy: SavedCopy { database, table, name, undo: Undo::Nothing {}, is_committed: false },
        }
    }

    fn delete(number: u64, tick: i64) -> CopiesAction {
        let ranges = vec![DeletedRange { first: tick, last_inclusive: tick }];
        CopiesAction::Update { number, undo: Undo::Delete { ranges } }
    }

    #[test]
    fn a_block_that_was_taken_over_can_neither_delete_nor_commit() {
        let state = &mut MnodeState::default();
        let commit = |numbers: &[u64]| CopiesAction::Decide { numbers: numbers.to_vec(), is_committed: true };
        assert!(run(state, 1, add(0)) && run(state, 1, delete(0, 5)) && run(state, 1, delete(0, -3)));
        let undo = &state.saved_copies.by_block[&7].by_number[&0].undo;
        assert!(matches!(undo, Undo::Delete { ranges } if ranges.len() == 2), "{undo:?}");

        let take_over = |successor| CopiesAction::TakeOver { successor: DnodeId(successor) };
        assert!(run(state, 1, take_over(2)) && !run(state, 1, take_over(3)));
        let forget = CopiesAction::Forget { numbers: vec![0] };
        for action in [add(1), delete(0, 6), commit(&[0]), forget.clone()] {
            assert!(!run(state, 1, action));
        }

        assert!(run(state, 2, forget));
        assert_eq!(*state.saved_copies, SavedCopies::default());
        assert!(!run(state, 1, delete(0, 6)) && !run(state, 1, commit(&[0])));
        assert!(run(state, 1, add(1)) && !run(state, 1, commit(&[0, 1])));
    }
}
