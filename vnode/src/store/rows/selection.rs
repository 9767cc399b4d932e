//! Which tables a scan reads.

use std::fmt;
use std::sync::Arc;

use model::TableUid;

pub use query::source::SelectedTable;

/// Looks up tables by uid as a scan reaches their rows, so that scanning a super table need not list all its
/// children first.
pub trait TableDirectory: Send + Sync + fmt::Debug {
    /// Returns one entry per uid; `None` hides that table's rows. Tags may be omitted unless `with_tags` is set.
    fn find(&self, uids: &[TableUid], with_tags: bool) -> Vec<Option<SelectedTable>>;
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
                Some(tables.get(at..).unwrap_or_default())
            }
        }
    }

    /// Looks up table names and, optionally, tags.
    pub(crate) fn lookup(&self, uids: &[TableUid], with_tags: bool) -> Vec<Option<SelectedTable>> {
        let (Self::All(directory) | Self::Listed(_, directory)) = self;
        directory.as_ref().map_or_else(|| vec![None; uids.len()], |directory| directory.find(uids, with_tags))
    }

    /// Whether at most one table is selected.
    pub(crate) fn is_single(&self) -> bool {
        matches!(self, Self::Listed(tables, _) if tables.len() <= 1)
    }
}
