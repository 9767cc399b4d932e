//! Finds the tables of series by their tags, and gives tables the tags that they lack.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, Literal, in_list};
use ingest::points::{Chunk, MissingTags, NewTable, PointError, TagSearch};
use model::{ColumnDef, DatabaseId, DatabaseInfo, Error, Precision, Result, Retry, Value};
use query::source::{TableFilter, TableListRequest, TagCondition};
use vnode::{ChildTags, TableDdl, value_array};

use crate::engine::Engine;
use crate::session::Session;

/// The most tables that are listed with one request, or changed with one round of WAL records.
const PAGE_TABLES: usize = 256;

impl Engine {
    /// Finds the new series of a chunk that have a table under another name.
    pub(super) async fn find_by_tags(&self, chunk: &mut Chunk) -> Result<()> {
        let mut layout = Arc::clone(chunk.database());
        let searches = chunk.tag_searches(&self.cache.catalog().database(&layout.name)?.retagged);
        for mut search in searches {
            while let Err(error) = self.offer_children(&layout, &mut search).await {
                layout = self.await_new_layout(&layout, error).await?;
            }
            chunk.resolve_by_tags(&search);
        }
        Ok(())
    }

    async fn offer_children(&self, layout: &DatabaseInfo, search: &mut TagSearch) -> Result<()> {
        let mut filter = TableFilter::all();
        for (tag, values) in search.conditions() {
            filter.tags.push(one_of(tag, &values, layout.options.precision).map_err(query::from_datafusion)?);
        }
        let request = TableListRequest { stable: search.stable(), filter: Some(filter) };
        for &vgroup in &layout.vgroups {
            let vnode = self.vnode(vgroup)?;
            let mut uids = vnode.select_children(request.clone()).await?;
            uids.sort_unstable();
            let mut rest = uids.as_slice();
            while let Some(&first) = rest.first() {
                let page = vnode.list_tables(first, rest.len().min(PAGE_TABLES)).await?;
                let Some(last) = page.last().map(|table| table.uid) else { break };
                for table in &page {
                    search.offer(table);
                }
                rest = rest.get(rest.partition_point(|uid| *uid <= last)..).unwrap_or_default();
            }
        }
        Ok(())
    }

    /// Sets the tags that new tables lack because another request created them first. Returns the notes of those that stay NULL.
    pub(super) async fn complete_tags(
        &self,
        session: &Session,
        database: DatabaseId,
        tables: &[NewTable],
    ) -> Result<Vec<PointError>> {
        let (mut missing, mut notes) = (Vec::new(), Vec::new());
        for page in tables.chunks(PAGE_TABLES) {
            let names = Vec::from_iter(page.iter().map(|table| (database, table.name.as_str())));
            for (table, found) in page.iter().zip(self.lookup_tables(&names).await?) {
                missing.extend(found.and_then(|found| table.missing_tags(&found, &mut notes)));
            }
        }
        notes.extend(self.set_missing_tags(session, database, &missing).await?);
        Ok(notes)
    }

    /// Returns the notes of the tags that stay NULL, as after SET TAG to NULL or because of their length.
    pub(super) async fn set_missing_tags(
        &self,
        session: &Session,
        database: DatabaseId,
        missing: &[MissingTags],
    ) -> Result<Vec<PointError>> {
        let mut notes = Vec::new();
        for round in missing.chunks(PAGE_TABLES) {
            let (mut children, mut names) =
                (Vec::with_capacity(round.len()), Vec::with_capacity(round.len()));
            for MissingTags { table, uid, values, .. } in round {
                let values = values.clone().into_iter().collect();
                children.push((database, ChildTags { name: table.clone(), uid: *uid, values }));
                names.push((database, table.as_str()));
            }
            let filled = self
                .define_parts(session, children, |child| &child.name, TableDdl::FillTags, Retry::SetTags)
                .await;
            if let Some(error) = filled.err().filter(Error::may_retry) {
                return Err(error);
            }
            let tables = self.lookup_tables(&names).await?;
            for (wanted, found) in round.iter().zip(tables) {
                if let Some(table) = found {
                    notes.extend(wanted.still_unset(&table));
                }
            }
        }
        Ok(notes)
    }
}

fn one_of(tag: &ColumnDef, values: &[&Value], precision: Precision) -> DfResult<TagCondition> {
    let data_type = tag.data_type.arrow(precision);
    let array = value_array(&data_type, values.iter().copied().map(Some));
    let mut list: Vec<Arc<dyn PhysicalExpr>> = Vec::with_capacity(values.len());
    for row in 0..values.len() {
        list.push(Arc::new(Literal::new(ScalarValue::try_from_array(&array, row)?)));
    }
    let schema = Arc::new(Schema::new(vec![Field::new(tag.name.clone(), data_type, true)]));
    let predicate = in_list(Arc::new(Column::new(&tag.name, 0)), list, &false, &schema)?;
    Ok(TagCondition { tag: tag.id, predicate, schema })
}
