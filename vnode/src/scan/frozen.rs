//! One scan that is read a few tables at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use model::{ColumnId, Result, TableUid, Value};
use query::source::{ScanRequest, SelectedTable, TableChunks, TableListRequest, VnodeSource};
use store::{FoundTables, ScanPlan, Selection, StoreSnapshot, TableDirectory};

use super::planner::ScanPlanner;

/// The most bytes of names and tags. They are not reserved in query memory.
const LIST_BYTES_MAX: usize = 32 << 20;

/// [`VnodeSource::frozen`] for a whole vnode.
pub(crate) fn freeze(
    planner: &ScanPlanner,
    request: ScanRequest,
    tag_ids: &[ColumnId],
) -> Result<Option<Arc<dyn VnodeSource>>> {
    let (snapshot, plan, _) = planner.plan_scan(request.clone(), false)?;
    FrozenScan::source(planner, request, tag_ids, snapshot, plan, &|_| true)
}

pub(super) struct FrozenScan {
    snapshot: StoreSnapshot,
    plan: ScanPlan,
    tables: Arc<TableList>,
    uids: BTreeMap<Arc<str>, TableUid>,
}

/// The names and tags of the scan's tables. They are copied, because the vnode forgets earlier tags along with its WAL.
#[derive(Debug)]
struct TableList(BTreeMap<TableUid, SelectedTable>);

impl FrozenScan {
    /// Lists the tables of `request` for which `is_own` holds. The list is newer than `snapshot`, so it has every table
    /// with rows.
    pub(super) fn source(
        planner: &ScanPlanner,
        request: ScanRequest,
        tag_ids: &[ColumnId],
        snapshot: StoreSnapshot,
        plan: ScanPlan,
        is_own: &dyn Fn(TableUid) -> bool,
    ) -> Result<Option<Arc<dyn VnodeSource>>> {
        let candidates = planner.candidates(request.relation, request.table_filter.as_ref())?;
        if candidates.tag_ids() != tag_ids || !plan.schema.tags.iter().map(|tag| &tag.id).eq(tag_ids) {
            return Ok(None);
        }
        let (mut tables, mut uids, mut bytes) = (BTreeMap::new(), BTreeMap::new(), 0);
        for chunk in candidates.passing(request.table_filter) {
            for table in chunk?.into_iter().filter(|table| is_own(table.uid)) {
                bytes += table_bytes(&table);
                uids.insert(Arc::clone(&table.name), table.uid);
                tables.insert(table.uid, table);
            }
            if bytes > LIST_BYTES_MAX {
                return Ok(None);
            }
        }
        Ok(Some(Arc::new(Self { snapshot, plan, tables: Arc::new(TableList(tables)), uids })))
    }
}

fn table_bytes(table: &SelectedTable) -> usize {
    let tags = table.tags.iter().map(|tag| match tag {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    });
    size_of::<SelectedTable>() + table.name.len() + size_of_val(&*table.tags) + tags.sum::<usize>()
}

impl VnodeSource for FrozenScan {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let uids: Vec<TableUid> = match request.table_filter.and_then(|filter| filter.names) {
            Some(names) => names.iter().filter_map(|name| self.uids.get(name.as_str())).copied().collect(),
            None => self.uids.values().copied().collect(),
        };
        let directory: Arc<dyn TableDirectory> = Arc::<TableList>::clone(&self.tables);
        let tables = Selection::listed(uids, Some(directory));
        Ok(self.snapshot.scan(ScanPlan { tables, memory: request.memory, ..self.plan.clone() }))
    }

    fn tables(&self, _request: TableListRequest) -> Result<TableChunks> {
        let tables: Vec<SelectedTable> = self.tables.0.values().cloned().collect();
        Ok(Box::new(std::iter::once(Ok(tables))))
    }
}

impl TableDirectory for TableList {
    fn find(&self, uids: &[Option<TableUid>], found: &mut FoundTables) -> Result<()> {
        for uid in uids {
            match uid.and_then(|uid| self.0.get(&uid)) {
                Some(table) => found.push(&table.name, &table.tags)?,
                None => found.push_hidden(),
            }
        }
        Ok(())
    }
}

impl fmt::Debug for FrozenScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrozenScan").finish_non_exhaustive()
    }
}
