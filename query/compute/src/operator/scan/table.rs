//! A relation as a DataFusion table: its projection, filters and limit become a [`ScanRequest`].

use std::sync::Arc;

use arrow_schema::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::{BoxFuture, ready};
use model::{ColumnId, TableUid};

use super::{Reading, VnodeScan, ascending};
use crate::error::Invariant as _;
use crate::expr::{all_of, conjuncts, in_default_policy, physical_expr};
use crate::memory::QueryMemory;
use crate::operator::pushdown::{self, Pushed, can_fail, is_self_contained};
use crate::operator::stored_time::{stored_condition, stored_field, stored_schema};
use crate::source::{
    RowFilter, ScanColumn, ScanOrder, ScanRequest, TableFilter, TagCondition, TimeRange, VnodeSource,
};

/// A relation as a table of DataFusion.
#[derive(Debug)]
pub struct VnodeTable {
    /// The super table or normal table.
    pub relation: TableUid,
    /// The child, if only one is read.
    pub child: Option<TableUid>,
    /// The vnodes that hold its rows.
    pub vnodes: Vec<Arc<dyn VnodeSource>>,
    /// The columns and tags that can be read.
    pub columns: Vec<ScanColumn>,
    /// Bytes that a value of each may have at most.
    pub widths: Vec<u32>,
    /// The fields of `columns`. In standard SQL their timestamps have a zone.
    pub schema: SchemaRef,
    /// How the rows are read.
    pub reading: Reading,
    /// Rows are of one table: they come in order of time.
    pub single: bool,
    /// The column of a composite key: rows of one instant come in its order.
    pub key: Option<ColumnId>,
    /// The super table's tags in order, as [`SelectedTable`] has their values.
    pub tag_ids: Arc<[ColumnId]>,
    /// The tag `_rp` and the default retention policy, if the children of other policies are left out.
    pub default_policy: Option<(ColumnId, String)>,
}

impl VnodeTable {
    fn time_index(&self) -> Option<usize> {
        self.columns.iter().position(|c| *c == ScanColumn::Column(ColumnId::TIMESTAMP))
    }

    fn column(&self, index: usize) -> DfResult<ScanColumn> {
        self.columns.get(index).copied().invariant("each field of a table is a column")
    }

    fn is_column(&self, index: usize, id: ColumnId) -> bool {
        self.columns.get(index) == Some(&ScanColumn::Column(id))
    }

    /// Bytes that a row of these columns may have at most, by what they are declared with.
    pub fn row_bytes(&self, projection: Option<&[usize]>) -> DfResult<usize> {
        let add = |bytes: usize, width: &u32| bytes.saturating_add(*width as usize);
        let Some(indices) = projection else { return Ok(self.widths.iter().fold(0, add)) };
        indices.iter().try_fold(0, |bytes, index| {
            self.widths.get(*index).map(|width| add(bytes, width)).invariant("each column has a width")
        })
    }

    fn time_name(&self) -> Option<&str> {
        self.time_index().and_then(|i| self.schema.fields().get(i)).map(|f| f.name().as_str())
    }

    /// Whether every column of `expr` is a tag or the name.
    fn is_table_condition(&self, expr: &Expr) -> bool {
        let refs = expr.column_refs();
        !refs.is_empty()
            && refs.iter().all(|c| {
                self.schema
                    .index_of(&c.name)
                    .ok()
                    .and_then(|i| self.columns.get(i))
                    .is_some_and(|c| !matches!(c, ScanColumn::Column(_)))
            })
    }

    /// No rule of the optimizer sees this condition, so it holds for every scan.
    fn policy_condition(&self) -> DfResult<Option<Expr>> {
        let Some((tag, default)) = &self.default_policy else { return Ok(None) };
        let mut fields = self.columns.iter().zip(self.schema.fields());
        let (_, field) = fields
            .find(|(column, _)| **column == ScanColumn::Tag(*tag))
            .invariant("a table has all its tags")?;
        Ok(Some(in_default_policy(field.name(), default)))
    }

    /// The condition on children that `filters` and the retention policy make together.
    fn table_filter(&self, filters: &[&Expr]) -> DfResult<Option<TableFilter>> {
        let conditions = filters.iter().map(|e| (*e).clone()).chain(self.policy_condition()?);
        let Some(predicate) = all_of(conditions.collect()) else { return Ok(None) };
        let refs = predicate.column_refs();
        let mut columns = Vec::new();
        let mut fields = Vec::new();
        let mut name_column = None;
        for (column, field) in self.columns.iter().zip(self.schema.fields()) {
            if refs.iter().any(|c| &c.name == field.name()) {
                if *column == ScanColumn::Tbname {
                    name_column = Some(field.name().clone());
                }
                columns.push(*column);
                fields.push(stored_field(field));
            }
        }
        let schema = Arc::new(Schema::new(fields));
        let predicate = stored_condition(pushdown::unqualified(predicate)?, &self.schema)?;
        let names = name_column.and_then(|n| pushdown::names(&predicate, &n));
        let (tags, tags_suffice) = tag_conditions(&predicate, &columns, &schema)?;
        let df_schema = DFSchema::try_from(Arc::clone(&schema))?;
        let predicate = physical_expr(&predicate, &df_schema)?;
        let predicate = Some(predicate);
        Ok(Some(TableFilter { within: None, names, tags, tags_suffice, predicate, columns, schema }))
    }

    /// `filter` for a vnode to evaluate; `None` if it needs tags or the name too. It may have no column at all,
    /// because the optimizer still simplifies a filter after it is pushed down.
    fn row_filter(&self, filter: &Expr) -> DfResult<Option<RowFilter>> {
        if self.reading == Reading::Children {
            return Ok(None);
        }
        let refs = filter.column_refs();
        let (mut columns, mut fields) = (Vec::new(), Vec::new());
        for (column, field) in self.columns.iter().zip(self.schema.fields()) {
            match column {
                _ if !refs.iter().any(|c| &c.name == field.name()) => {}
                ScanColumn::Column(id) => {
                    columns.push(*id);
                    fields.push(stored_field(field));
                }
                ScanColumn::Tag(_) | ScanColumn::Tbname => return Ok(None),
            }
        }
        let schema = Arc::new(Schema::new(fields));
        let filter = stored_condition(pushdown::unqualified(filter.clone())?, &self.schema)?;
        let predicate = physical_expr(&filter, &DFSchema::try_from(Arc::clone(&schema))?)?;
        Ok(Some(RowFilter { predicate, columns, schema }))
    }

    /// Who evaluates `filter`. `is_guarded` means that an earlier condition stays in the plan. That one may reject
    /// the rows on which this one fails, so the scan must not evaluate this one first.
    fn support(&self, filter: &Expr, is_guarded: bool) -> TableProviderFilterPushDown {
        if !is_self_contained(filter) {
            return TableProviderFilterPushDown::Unsupported;
        }
        let time = self.time_name().and_then(|name| pushdown::time_range(filter, name));
        if self.is_table_condition(filter) || time.is_some_and(|bound| bound.exact) {
            return TableProviderFilterPushDown::Exact;
        }
        match self.row_filter(filter) {
            Ok(Some(_)) if !(is_guarded && can_fail(filter)) => TableProviderFilterPushDown::Exact,
            // It can still narrow the time range.
            Ok(None) => TableProviderFilterPushDown::Inexact,
            Ok(Some(_)) | Err(_) => TableProviderFilterPushDown::Unsupported,
        }
    }

    /// Ticks and children that `filters` (which must all hold) allow, where they say nothing else.
    pub fn definite<'e>(
        &self,
        filters: impl Iterator<Item = &'e Expr>,
    ) -> DfResult<Option<(TimeRange, Option<TableFilter>)>> {
        let pushed = self.split(filters);
        if !pushed.rows.is_empty() {
            return Ok(None);
        }
        Ok(Some((pushed.time, self.table_filter(&pushed.tables)?)))
    }

    fn split<'e>(&self, filters: impl Iterator<Item = &'e Expr>) -> Pushed<'e> {
        let mut pushed = Pushed::default();
        for filter in filters {
            if self.is_table_condition(filter) {
                pushed.tables.push(filter);
                continue;
            }
            match self.time_name().and_then(|t| pushdown::time_range(filter, t)) {
                Some(bound) => {
                    pushed.time = pushed.time.intersect(bound.range);
                    if !bound.exact {
                        pushed.rows.push(filter);
                    }
                }
                None => pushed.rows.push(filter),
            }
        }
        pushed
    }
}

/// For each tag that `predicate` is about, the parts of it that are about no other column; and whether these are all.
fn tag_conditions(
    predicate: &Expr,
    columns: &[ScanColumn],
    schema: &SchemaRef,
) -> DfResult<(Vec<TagCondition>, bool)> {
    let mut parts = Vec::new();
    conjuncts(predicate, &mut parts);
    let mut of_column: Vec<Vec<Expr>> = vec![Vec::new(); columns.len()];
    let mut suffice = true;
    for part in parts {
        let mut refs = part.column_refs().into_iter();
        let at = match (refs.next(), refs.next()) {
            (Some(column), None) => schema.index_of(&column.name).ok(),
            _ => None,
        };
        let at = at.filter(|at| matches!(columns.get(*at), Some(ScanColumn::Tag(_))));
        match at.and_then(|at| of_column.get_mut(at)) {
            Some(parts) => parts.push(part.clone()),
            None => suffice = false,
        }
    }
    let mut conditions = Vec::new();
    for ((column, parts), field) in columns.iter().zip(of_column).zip(schema.fields()) {
        let ScanColumn::Tag(tag) = column else { continue };
        let Some(predicate) = all_of(parts) else { continue };
        let schema = Arc::new(Schema::new(vec![Arc::clone(field)]));
        let predicate = physical_expr(&predicate, &DFSchema::try_from(Arc::clone(&schema))?)?;
        conditions.push(TagCondition { tag: *tag, predicate, schema });
    }
    Ok((conditions, suffice))
}

impl TableProvider for VnodeTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        let mut is_guarded = false;
        let support = |filter: &&Expr| {
            let support = self.support(filter, is_guarded);
            is_guarded |= support != TableProviderFilterPushDown::Exact;
            support
        };
        Ok(filters.iter().map(support).collect())
    }

    // Not `#[async_trait]`, for the build time: docs/decisions/0027-build-time.md.
    fn scan<'a: 'f, 'b: 'f, 'c: 'f, 'd: 'f, 'f>(
        &'a self,
        _state: &'b dyn Session,
        projection: Option<&'c Vec<usize>>,
        filters: &'d [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'f, DfResult<Arc<dyn ExecutionPlan>>> {
        Box::pin(ready(self.plan_scan(projection, filters, limit)))
    }
}

impl VnodeTable {
    fn plan_scan(
        &self,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let pushed = self.split(filters.iter());
        let (output, indices) = match projection {
            Some(indices) => (Arc::new(self.schema.project(indices)?), indices.clone()),
            None => (Arc::clone(&self.schema), (0..self.columns.len()).collect()),
        };
        let columns = indices.iter().map(|index| self.column(*index)).collect::<DfResult<Vec<_>>>()?;
        let row_filters = pushed.rows.iter().filter_map(|filter| self.row_filter(filter).transpose());
        let row_filters: Vec<RowFilter> = row_filters.collect::<DfResult<_>>()?;
        // Block sums and the last cache need some column: the timestamp stands in and is dropped again.
        let (request_columns, schema) = if columns.is_empty() && row_filters.is_empty() {
            let index = self.time_index().unwrap_or(0);
            (vec![self.column(index)?], Arc::new(self.schema.project(&[index])?))
        } else {
            (columns, Arc::clone(&output))
        };
        let table_filter = self.table_filter(&pushed.tables)?;
        let request = ScanRequest {
            relation: self.relation,
            child: self.child,
            columns: request_columns,
            schema: stored_schema(schema),
            time: pushed.time,
            table_filter,
            row_filters,
            order: if self.single { ScanOrder::TableTime } else { ScanOrder::Any },
            limit,
            top: None,
            as_of: None,
            bounds: None,
            memory: QueryMemory::default(),
        };
        let time_name = self.time_name().filter(|_| self.single && self.reading == Reading::Rows);
        let mut ordering: Vec<usize> = time_name.and_then(|n| output.index_of(n).ok()).into_iter().collect();
        if !ordering.is_empty() {
            let key = self.key.and_then(|id| indices.iter().position(|index| self.is_column(*index, id)));
            ordering.extend(key);
        }
        let vnodes = if request.time.is_empty() { Vec::new() } else { self.vnodes.clone() };
        let tag_ids = Arc::clone(&self.tag_ids);
        let ordering = ascending(&output, &ordering)?;
        let scan = VnodeScan::new(vnodes, request, output, self.reading, ordering, tag_ids);
        Ok(Arc::new(VnodeScan { key: self.key, ..scan }))
    }
}
