//! Which tables a scan reads.

use std::fmt;
use std::sync::Arc;

use model::TableUid;

pub use query::source::SelectedTable;

/// Finds tables by their uids. Called for tables as their rows come up, so that reading all children of a super table
/// does not begin with a list of them.
pub trait TableDirectory: Send + Sync + fmt::Debug {
    /// These tables, one by one; `None` hides the rows of one. Tags may be missing where they are not asked for.
    fn find(&self, uids: &[TableUid], with_tags: bool) -> Vec<Option<SelectedTable>>;
}

/// The tables of a scan. The directory is needed only where tags or `tbname` are read.
#[derive(Clone, Debug)]
pub enum Selection {
    /// All of the owner, without those that the directory does not know.
    All(Option<Arc<dyn TableDirectory>>),
    /// These. Kept in uid order.
    Listed(Arc<[TableUid]>, Option<Arc<dyn TableDirectory>>),
}

impl Selection {
    /// These tables, whatever their order.
    #[must_use]
    pub fn listed(mut tables: Vec<TableUid>, directory: Option<Arc<dyn TableDirectory>>) -> Self {
        tables.sort_unstable();
        tables.dedup();
        Self::Listed(tables.into(), directory)
    }

    /// The listed tables from the first one that is not below `from`; `None` where all are meant.
    pub(crate) fn listed_from(&self, from: TableUid) -> Option<&[TableUid]> {
        match self {
            Self::All(_) => None,
            Self::Listed(tables, _) => {
                let at = tables.partition_point(|table| *table < from);
                Some(tables.get(at..).unwrap_or_default())
            }
        }
    }

    /// Tables with their names, and with their tags if these are asked for.
    pub(crate) fn lookup(&self, uids: &[TableUid], with_tags: bool) -> Vec<Option<SelectedTable>> {
        let (Self::All(directory) | Self::Listed(_, directory)) = self;
        directory.as_ref().map_or_else(|| vec![None; uids.len()], |directory| directory.find(uids, with_tags))
    }

    /// Whether it is a single table at most.
    pub(crate) fn is_single(&self) -> bool {
        matches!(self, Self::Listed(tables, _) if tables.len() <= 1)
    }
}
