//! Evaluates the filters of a scan exactly.
//!
//! Cheap and selective filters run first, and a column is read only when a filter needs it. A filter may also see
//! rows that are already rejected, which is faster than removing them. If that fails, the filters run again in the
//! order of the query, each on the rows that are left. Only an error of that run is reported.
//!
//! A filter on one column of a sparse block sees its common value, its outliers and NULL once each.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{Array as _, ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
use arrow_schema::SchemaRef;
use datafusion::error::Result as DfResult;
use datafusion::physical_plan::PhysicalExpr;
use model::{Result, invariant};
use query::function::Evaluator;
use query::source::RowFilter;

use super::dictionary_filter::DictionaryFilter;
use super::error::ScanError;
use super::row_selection::RowSelection;
use crate::file::{SparseRows, materialize};
use crate::rows::Projection;

/// Estimated cost per row of one operation on text, relative to one on numbers.
const TEXT_COST: u64 = 8;
/// Estimated cost of copying out a remaining row and scattering its result, in the same unit.
const SELECT_COST: u64 = 8;
/// Pass rates are halved after this many rows, so that they follow the data.
const ROWS_REMEMBERED: u64 = 1 << 20;

/// Returns all rows of the column at an index of the projection.
type ReadColumn<'a> = &'a mut dyn FnMut(usize) -> Result<ArrayRef>;

/// The rows that are filtered. Columns are given by their index into the projection.
pub(super) trait FilterInput {
    /// All rows of a column.
    fn column(&mut self, at: usize) -> Result<ArrayRef>;

    /// The same in compact form, if they have one.
    fn sparse(&mut self, at: usize) -> Result<Option<SparseRows>>;
}

/// Rows that exist only as arrays.
struct Arrays<'a>(ReadColumn<'a>);

impl FilterInput for Arrays<'_> {
    fn column(&mut self, at: usize) -> Result<ArrayRef> {
        (self.0)(at)
    }

    fn sparse(&mut self, _: usize) -> Result<Option<SparseRows>> {
        Ok(None)
    }
}

/// Filters that must all be true.
#[derive(Debug, Default)]
pub(super) struct RowFilters {
    conjuncts: Vec<Conjunct>,
    /// A filter has failed, so no filter may see rejected rows any more.
    is_strict: bool,
}

#[derive(Debug)]
struct Conjunct {
    predicate: Predicate,
    /// Position in the query.
    position: usize,
    /// Index into the projection of each column; `None` for a column that was dropped.
    columns: Vec<Option<usize>>,
    dictionary: DictionaryFilter,
    /// Estimated cost per row of evaluating the expression.
    cost: u64,
    /// The last rows were answered from a dictionary or a sparse block.
    is_cheap: bool,
    /// The result for NULL, once a sparse block has needed it.
    null_passes: Option<bool>,
    tested: u64,
    passed: u64,
}

#[derive(Debug)]
struct Predicate {
    evaluator: Evaluator,
    schema: SchemaRef,
}

impl RowFilters {
    /// `projection` must have every column of the filters that exists.
    pub(super) fn new(filters: &[RowFilter], projection: &Projection) -> Self {
        let conjuncts = filters.iter().enumerate().map(|(position, filter)| {
            let index = |id| projection.columns.iter().position(|column| column.id == id);
            let has_text = filter.schema.fields().iter().any(|field| !field.data_type().is_primitive());
            Conjunct {
                predicate: Predicate {
                    evaluator: Evaluator::new([Arc::clone(&filter.predicate)]),
                    schema: Arc::clone(&filter.schema),
                },
                position,
                columns: filter.columns.iter().copied().map(index).collect(),
                dictionary: DictionaryFilter::default(),
                cost: operations(&filter.predicate).max(1) * if has_text { TEXT_COST } else { 1 },
                is_cheap: false,
                null_passes: None,
                tested: 0,
                passed: 0,
            }
        });
        Self { conjuncts: conjuncts.collect(), is_strict: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.conjuncts.is_empty()
    }

    /// Those of the `visible` rows that pass. In both, `None` stands for all `rows`.
    pub(super) fn mask(
        &mut self,
        rows: usize,
        visible: Option<BooleanBuffer>,
        read: ReadColumn<'_>,
    ) -> Result<Option<BooleanBuffer>, ScanError> {
        self.mask_of(rows, visible, &mut Arrays(read))
    }

    /// As [`Self::mask`], for any input.
    pub(super) fn mask_of(
        &mut self,
        rows: usize,
        visible: Option<BooleanBuffer>,
        input: &mut dyn FilterInput,
    ) -> Result<Option<BooleanBuffer>, ScanError> {
        if !self.is_strict {
            self.conjuncts.sort_by_key(Conjunct::rank);
            match self.evaluate(rows, visible.clone(), input) {
                Err(ScanError::Filter(_)) => {}
                outcome => return outcome,
            }
            self.is_strict = true;
            self.conjuncts.sort_by_key(|conjunct| conjunct.position);
        }
        self.evaluate(rows, visible, input)
    }

    fn evaluate(
        &mut self,
        rows: usize,
        mut mask: Option<BooleanBuffer>,
        input: &mut dyn FilterInput,
    ) -> Result<Option<BooleanBuffer>, ScanError> {
        let mut left = mask.as_ref().map_or(rows, BooleanBuffer::count_set_bits);
        for conjunct in &mut self.conjuncts {
            if left == 0 {
                break;
            }
            let is_sparse = left as u64 * (conjunct.cost + SELECT_COST) < rows as u64 * conjunct.cost;
            let only = mask.as_ref().filter(|_| left < rows && (self.is_strict || is_sparse));
            let compact = match conjunct.columns.as_slice() {
                [Some(at)] if !self.is_strict => input.sparse(*at)?,
                _ => None,
            };
            let passing = match compact {
                Some(compact) => conjunct.evaluate_sparse(&compact)?,
                None => conjunct.evaluate(rows, only, input)?,
            };
            let passing = mask.map_or_else(|| passing.clone(), |mask| &mask & &passing);
            let passed = passing.count_set_bits();
            conjunct.record(left, passed);
            (mask, left) = (Some(passing), passed);
        }
        Ok(mask)
    }
}

impl Conjunct {
    /// The cost per rejected row. A filter that has not run yet is assumed to reject half of the rows.
    fn rank(&self) -> u64 {
        let cost = if self.is_cheap { 1 } else { self.cost };
        (cost << 10).saturating_mul(self.tested + 2) / (self.tested - self.passed + 1)
    }

    fn record(&mut self, tested: usize, passed: usize) {
        if self.tested > ROWS_REMEMBERED {
            (self.tested, self.passed) = (self.tested / 2, self.passed / 2);
        }
        self.tested += tested as u64;
        self.passed += passed as u64;
    }

    /// One bit for each row. With `only`, the other rows cause no error and their bits mean nothing.
    fn evaluate(
        &mut self,
        rows: usize,
        only: Option<&BooleanBuffer>,
        input: &mut dyn FilterInput,
    ) -> Result<BooleanBuffer, ScanError> {
        let columns = self.columns.iter().zip(self.predicate.schema.fields()).map(|(at, field)| match at {
            Some(at) => input.column(*at),
            None => Ok(new_null_array(field.data_type(), rows)),
        });
        let columns: Vec<ArrayRef> = columns.collect::<Result<_>>()?;
        self.evaluate_arrays(rows, only, &columns)
    }

    /// One bit for each row. Any row of the block may cause an error.
    fn evaluate_sparse(
        &mut self,
        SparseRows { block, rows }: &SparseRows,
    ) -> Result<BooleanBuffer, ScanError> {
        let passing = match block.values().len() {
            0 => BooleanBuffer::new_unset(0),
            count => self.evaluate_arrays(count, None, std::slice::from_ref(block.values()))?,
        };
        if block.has_nulls() && self.null_passes.is_none() {
            let null =
                self.predicate.schema.fields().iter().map(|field| new_null_array(field.data_type(), 1));
            let passing = self.predicate.passing(1, null.collect()).map_err(ScanError::Filter)?;
            self.null_passes = Some(passing.has_true());
        }
        self.is_cheap = true;
        Ok(block.mask(&passing, self.null_passes == Some(true)).slice(rows.start, rows.len()))
    }

    /// As [`Self::evaluate`], for the filter's own `columns`.
    fn evaluate_arrays(
        &mut self,
        rows: usize,
        only: Option<&BooleanBuffer>,
        columns: &[ArrayRef],
    ) -> Result<BooleanBuffer, ScanError> {
        self.is_cheap = false;
        if let [column] = columns
            && let Some(column) = column.as_dictionary_opt()
            && let Some(mask) = self
                .dictionary
                .mask(column, |values| self.predicate.passing(values.len(), vec![values]).ok())?
        {
            self.is_cheap = true;
            return Ok(mask);
        }
        let selection = only.map(RowSelection::new);
        let columns = columns.iter().map(|column| match &selection {
            Some(rows) => materialize(&rows.apply(&column.slice(rows.span.start, rows.span.len()))?),
            None => materialize(column),
        });
        let count = selection.as_ref().map_or(rows, |rows| rows.count);
        let results =
            self.predicate.passing(count, columns.collect::<Result<_>>()?).map_err(ScanError::Filter)?;
        invariant::ensure(results.len() == count, "a filter has a result for each row")?;
        Ok(match only {
            Some(only) => scatter(&results, only),
            None => results,
        })
    }
}

impl Predicate {
    /// The rows of plain `columns` for which it is true.
    fn passing(&self, rows: usize, columns: Vec<ArrayRef>) -> DfResult<BooleanBuffer> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        let results = self.evaluator.evaluate_one(&batch)?;
        // A filter that is the constant NULL has no boolean type.
        let Some(results) = results.as_boolean_opt() else {
            let is_null = results.logical_null_count() == results.len();
            invariant::ensure(is_null, "a filter is boolean or NULL").map_err(ScanError::Store)?;
            return Ok(BooleanBuffer::new_unset(rows));
        };
        Ok(match results.nulls() {
            Some(nulls) => results.values() & nulls.inner(),
            None => results.values().clone(),
        })
    }
}

/// Moves one result for each set bit of `rows` to the position of that bit.
fn scatter(results: &BooleanBuffer, rows: &BooleanBuffer) -> BooleanBuffer {
    let mut mask = BooleanBufferBuilder::new(rows.len());
    mask.append_n(rows.len(), false);
    for (row, _) in rows.set_indices().zip(results).filter(|(_, passes)| *passes) {
        mask.set_bit(row, true);
    }
    mask.finish()
}

/// The number of nodes in an expression that are no column or literal.
fn operations(expr: &Arc<dyn PhysicalExpr>) -> u64 {
    let children = expr.children();
    u64::from(!children.is_empty()) + children.into_iter().map(operations).sum::<u64>()
}
