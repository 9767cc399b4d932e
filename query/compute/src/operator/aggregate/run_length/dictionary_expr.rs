//! Adapts planned expressions to columns that arrive as dictionaries, and evaluates them once for each entry.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _, BooleanArray, DictionaryArray, Int32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::Int32Type;
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::PhysicalExpr;

use crate::function::{Evaluator, pack};
use crate::operator::aggregate::lineage::depends_only_on;
use crate::tree::Tree as _;

type Expr = Arc<dyn PhysicalExpr>;

/// The columns of an input.
#[derive(Clone)]
pub(super) struct InputColumns {
    /// What expressions were planned for.
    pub(super) planned: SchemaRef,
    /// What batches have: some columns are dictionaries of their planned type.
    pub(super) actual: SchemaRef,
}

impl InputColumns {
    fn is_dictionary(&self, column: &Column) -> bool {
        let field = self.actual.fields().get(column.index());
        field.is_some_and(
            |field| matches!(field.data_type(), DataType::Dictionary(key, _) if **key == DataType::Int32),
        )
    }

    /// The columns of `expr`, if it is a deterministic function of dictionaries only.
    pub(super) fn dictionaries_of(&self, expr: &Expr) -> Option<Vec<Column>> {
        let accept = |part: &Expr| part.downcast_ref::<Column>().map(|column| self.is_dictionary(column));
        let mut columns = Vec::from_iter(depends_only_on(expr, &accept).then(|| collect_columns(expr))?);
        columns.sort_by_key(Column::index);
        Some(columns)
    }

    /// An expression over the actual columns with the results that `expr` has over the planned ones.
    pub(super) fn adapt(&self, expr: &Expr) -> DfResult<Expr> {
        let adapted = Arc::clone(expr).rewrite_down(&mut |part| {
            let columns = self.dictionaries_of(&part);
            let Some([column]) = columns.as_deref() else { return Ok(Transformed::no(part)) };
            let schema = Arc::new(self.planned.project(&[column.index()])?);
            if part.is::<Column>()
                && schema.field(0).data_type() == self.actual.field(column.index()).data_type()
            {
                return Ok(Transformed::no(part));
            }
            let result = part.return_field(&self.planned)?;
            let expr = renumbered(part, &[column.index()])?;
            let body = Body { evaluator: Evaluator::new([Arc::clone(&expr)]), expr, schema, result };
            let adapted: Expr =
                Arc::new(DictionaryExpr { column: Arc::new(column.clone()), body: Arc::new(body) });
            Ok(Transformed::new(adapted, true, TreeNodeRecursion::Jump))
        });
        adapted.data()
    }
}

/// `expr` over a batch that has only `columns`, which are sorted.
pub(super) fn renumbered(expr: Expr, columns: &[usize]) -> DfResult<Expr> {
    let renumbered = expr.rewrite_up(&mut |part| {
        let Some(column) = part.downcast_ref::<Column>() else { return Ok(Transformed::no(part)) };
        let index = columns.partition_point(|index| *index < column.index());
        Ok(Transformed::yes(Arc::new(Column::new(column.name(), index)) as Expr))
    });
    renumbered.data()
}

pub(super) fn value_type(data_type: &DataType) -> &DataType {
    if let DataType::Dictionary(_, values) = data_type { values } else { data_type }
}

/// The plain values of a column that may be a dictionary.
pub(crate) fn decoded(column: &ArrayRef) -> DfResult<ArrayRef> {
    let Some(dictionary) = column.as_any_dictionary_opt() else { return Ok(Arc::clone(column)) };
    // A scan gives text that was not stored as a dictionary one entry for each row.
    if let Some(keys) =
        dictionary.keys().as_primitive_opt::<Int32Type>().filter(|keys| keys.null_count() == 0)
        && let Some(first) = keys.values().first().and_then(|first| usize::try_from(*first).ok())
        && keys.values().windows(2).all(|pair| pair[0].wrapping_add(1) == pair[1])
    {
        return Ok(dictionary.values().slice(first, keys.len()));
    }
    Ok(take(dictionary.values(), dictionary.keys(), None)?)
}

/// A deterministic function of one dictionary column.
#[derive(Debug)]
struct DictionaryExpr {
    column: Expr,
    body: Arc<Body>,
}

#[derive(Debug)]
struct Body {
    /// Over `schema`, which has only the planned column.
    expr: Expr,
    evaluator: Evaluator,
    schema: SchemaRef,
    result: FieldRef,
}

impl Body {
    fn of_rows(&self, column: ArrayRef) -> DfResult<ArrayRef> {
        let field = self.schema.field(0);
        let column = if column.data_type() == field.data_type() { column } else { decoded(&column)? };
        self.evaluator.evaluate_one(&RecordBatch::try_new(Arc::clone(&self.schema), vec![column])?)
    }

    fn of_entries(&self, column: &DictionaryArray<Int32Type>) -> Option<ArrayRef> {
        let count = i32::try_from(column.values().len()).ok()?;
        let nulls = column.keys().nulls().filter(|nulls| nulls.null_count() > 0);
        let entries: Int32Array = (0..count).map(Some).chain(nulls.map(|_| None)).collect();
        let entries = DictionaryArray::try_new(entries, Arc::clone(column.values())).ok()?;
        let results = self.of_rows(Arc::new(entries)).ok()?;
        let Some(nulls) = nulls else { return spread(&results, column.keys()) };
        let mut keys = column.keys().values().to_vec();
        (!nulls.inner()).set_indices().for_each(|row| keys[row] = count);
        spread(&results, &Int32Array::from(keys))
    }
}

/// The result of each row's entry. No key is NULL.
fn spread(results: &ArrayRef, keys: &Int32Array) -> Option<ArrayRef> {
    let Some(results) = results.as_boolean_opt() else { return take(results, keys, None).ok() };
    // Arrow takes booleans bit by bit.
    let bits = |of_entries: &BooleanBuffer| {
        let flags: Vec<bool> = of_entries.iter().collect();
        pack(keys.values(), |key: i32| flags[key.cast_unsigned() as usize])
    };
    let nulls = results.nulls().filter(|nulls| nulls.null_count() > 0);
    Some(Arc::new(BooleanArray::new(bits(results.values()), nulls.map(|nulls| bits(nulls.inner()).into()))))
}

impl PhysicalExpr for DictionaryExpr {
    fn evaluate(&self, batch: &RecordBatch) -> DfResult<ColumnarValue> {
        let column = self.column.evaluate(batch)?.into_array(batch.num_rows())?;
        let is_worthwhile = |all: &&DictionaryArray<_>| all.values().len() * 2 < all.len();
        let dictionary = column.as_dictionary_opt().filter(|_| !self.body.expr.is::<Column>());
        // An error may come from an entry that no row uses, so the rows decide.
        let results = dictionary.filter(is_worthwhile).and_then(|all| self.body.of_entries(all));
        results.map_or_else(|| self.body.of_rows(column), Ok).map(ColumnarValue::Array)
    }

    fn return_field(&self, _input: &Schema) -> DfResult<FieldRef> {
        Ok(Arc::clone(&self.body.result))
    }

    fn children(&self) -> Vec<&Expr> {
        vec![&self.column]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Expr>) -> DfResult<Expr> {
        let Some(column) = children.pop() else {
            return internal_err!("a dictionary expression needs a column");
        };
        Ok(Arc::new(Self { column, body: Arc::clone(&self.body) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.body.expr.fmt_sql(f)
    }
}

impl fmt::Display for DictionaryExpr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} over {}", self.body.expr, self.column)
    }
}

impl PartialEq for DictionaryExpr {
    fn eq(&self, other: &Self) -> bool {
        self.column.eq(&other.column) && self.body.expr.eq(&other.body.expr)
    }
}

impl Eq for DictionaryExpr {}

impl Hash for DictionaryExpr {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.column, &self.body.expr).hash(state);
    }
}
