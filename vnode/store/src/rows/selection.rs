//! Which tables a scan reads.

use std::fmt;
use std::sync::Arc;

use model::{Result, TableUid, invariant};

use super::FoundTables;

/// Looks up tables by uid as a scan reaches their rows, so that scanning a super table need not list all its
/// children first.
pub trait TableDirectory: Send + Sync + fmt::Debug {
    /// Adds one entry per uid to `found`. It is hidden if the uid is `None` or the table does not exist.
    ///
    /// # Errors
    /// Only internal errors.
    fn find(&self, uids: &[Option<TableUid>], found: &mut FoundTables) -> Result<()>;
}

/// The tables of a scan. The directory is needed only where tags or `tbname` are read.
#[derive(Clone, Debug)]
pub enum Selection {
    /// All tables of the owner, except those missing from the directory.
    All(Option<Arc<dyn TableDirectory>>),
    /// The listed tables, sorted by uid.
    Listed(Arc<[TableUid]>, Option<Arc<dyn TableDirectory>>),
}

impl Selection {
    /// Selects `tables`, which may be in any order.
    #[must_use]
    pub fn listed(mut tables: Vec<TableUid>, directory: Option<Arc<dyn TableDirectory>>) -> Self {
        tables.sort_unstable();
        tables.dedup();
        Self::Listed(tables.into(), directory)
    }

    /// The listed tables with a uid of at least `from`; `None` if all tables are selected.
    pub(crate) fn listed_from(&self, from: TableUid) -> Option<&[TableUid]> {
        match self {
            Self::All(_) => None,
            Self::Listed(tables, _) => {
                let at = tables.partition_point(|table| *table < from);
                Some(tables.split_at(at).1)
            }
        }
    }

    /// Looks up the tags at the indexes `tags`, and table names if they are needed.
    pub(crate) fn lookup<U: Copy + Into<Option<TableUid>>>(
        &self,
        uids: &[U],
        tags: &[usize],
        needs_names: bool,
    ) -> Result<FoundTables> {
        let (Self::All(directory) | Self::Listed(_, directory)) = self;
        let mut found = FoundTables::new(tags).with_names(needs_names);
        match directory {
            Some(directory) => {
                directory.find(&uids.iter().copied().map(Into::into).collect::<Vec<_>>(), &mut found)?;
            }
            None => uids.iter().for_each(|_| found.push_hidden()),
        }
        invariant::ensure(found.widths().len() == uids.len(), "a lookup has an entry for each table")?;
        Ok(found)
    }

    /// Whether at most one table is selected.
    pub(crate) fn is_single(&self) -> bool {
        matches!(self, Self::Listed(tables, _) if tables.len() <= 1)
    }
}
