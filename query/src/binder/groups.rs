//! Collects the grouping keys and aggregate calls of a SELECT while its expressions are bound.

use std::collections::HashMap;

use datafusion::common::Column;
use datafusion::functions_aggregate::expr_fn as df;
use datafusion::logical_expr::{Expr as DfExpr, lit};
use model::{Code, Error};

use crate::expr::Typed;
use crate::function::selector::{self, RowOrder};

/// What a window gives its group: the columns behind `_wstart`, `_wend`, `_wduration`.
#[derive(Clone, Debug)]
pub(crate) struct WindowColumns {
    pub(crate) start: Typed,
    pub(crate) end: Typed,
    pub(crate) duration: Typed,
}

impl WindowColumns {
    pub(crate) fn column(&self, name: &str) -> Typed {
        match name {
            "_wstart" => self.start.clone(),
            "_wend" => self.end.clone(),
            _ => self.duration.clone(),
        }
    }
}

/// A grouping key.
#[derive(Clone, Debug)]
pub(crate) struct Key {
    /// The expression below the aggregation.
    pub(crate) row: Typed,
    /// Its column above the aggregation.
    pub(crate) column: Typed,
}

/// One aggregate function to compute.
#[derive(Clone, Debug)]
enum Call {
    Plain(DfExpr),
    Selector(Box<SelectorCall>),
}

/// A selector and the values to take from its row.
#[derive(Clone, Debug)]
struct SelectorCall {
    order: RowOrder,
    key: DfExpr,
    time: DfExpr,
    /// The composite key, which breaks ties between equal timestamps.
    tie: Option<DfExpr>,
    values: Vec<DfExpr>,
    /// Index into `values`. LAST_ROW of a wide table has thousands.
    fields: HashMap<DfExpr, usize>,
}

/// The groups of a SELECT while its expressions are bound.
#[derive(Debug)]
pub(crate) struct Groups {
    pub(crate) keys: Vec<Key>,
    pub(crate) window: Option<WindowColumns>,
    calls: Vec<Call>,
    /// Index into `calls`, so that a repeated call is computed once. Selectors are identified by order and key.
    known: HashMap<(Option<RowOrder>, DfExpr), usize>,
    /// The selector whose row supplies the ungrouped columns, as in `SELECT MAX(v), ts`.
    pub(super) companion: Option<usize>,
    /// Error of a column that is neither key nor companion.
    pub(crate) missing: Code,
    /// The keys include the table name, so any tag that is used becomes a key too.
    pub(crate) tags_follow: bool,
    /// A column that is true on real rows and NULL on the placeholder row of a child table.
    pub(crate) live: Option<DfExpr>,
    prefix: usize,
}

impl Groups {
    pub(crate) fn new(prefix: usize, missing: Code) -> Self {
        Self {
            keys: Vec::new(),
            window: None,
            calls: Vec::new(),
            known: HashMap::new(),
            companion: None,
            missing,
            tags_follow: false,
            live: None,
            prefix,
        }
    }

    /// Adds a key and gives it a column.
    pub(crate) fn add_key(&mut self, row: Typed) -> Typed {
        if let Some(known) = self.keys.iter().find(|k| k.row.expr == row.expr) {
            return known.column.clone();
        }
        let name = format!("k{}_{}", self.prefix, self.keys.len());
        let column = Typed::column(Column::new_unqualified(name), row.ty);
        self.keys.push(Key { row, column: column.clone() });
        column
    }

    fn name(&self, call: usize) -> String {
        format!("a{}_{call}", self.prefix)
    }

    fn add(&mut self, order: Option<RowOrder>, key: DfExpr, call: impl FnOnce(DfExpr) -> Call) -> usize {
        let next = self.calls.len();
        let index = *self.known.entry((order, key.clone())).or_insert(next);
        if index == next {
            self.calls.push(call(key));
        }
        index
    }

    /// Adds an aggregate call and returns its output column.
    pub(super) fn add_aggregate(&mut self, expr: DfExpr) -> DfExpr {
        let index = self.add(None, expr, Call::Plain);
        DfExpr::Column(Column::new_unqualified(self.name(index)))
    }

    /// Adds a selector call and returns its index.
    pub(super) fn add_selector(
        &mut self,
        order: RowOrder,
        key: DfExpr,
        time: DfExpr,
        tie: Option<DfExpr>,
    ) -> usize {
        let (values, fields) = (Vec::new(), HashMap::new());
        let call = |key| SelectorCall { order, key, time, tie, values, fields };
        self.add(Some(order), key, |key| Call::Selector(Box::new(call(key))))
    }

    /// The column for `value` in the row that selector `call` chooses.
    pub(super) fn selected(&mut self, call: usize, value: Typed) -> Typed {
        let name = self.name(call);
        let mut field = 0;
        if let Some(Call::Selector(call)) = self.calls.get_mut(call) {
            let next = call.values.len();
            field = *call.fields.entry(value.expr.clone()).or_insert(next);
            if field == next {
                call.values.push(value.expr.clone());
            }
        }
        let column = Column::new_unqualified(format!("{name}.{}", selector::field(field)));
        Typed { expr: DfExpr::Column(column), ..value }
    }

    /// The struct columns of selectors. Unnesting turns each value into a column `<column>.<field>`.
    pub(crate) fn selected_rows(&self) -> Vec<Column> {
        let with_values = |call: &Call| matches!(call, Call::Selector(call) if !call.values.is_empty());
        let calls = self.calls.iter().enumerate().filter(|(_, call)| with_values(call));
        calls.map(|(index, _)| Column::new_unqualified(self.name(index))).collect()
    }

    /// Number of rows of the group, for rules on empty input.
    pub(crate) fn row_count(&mut self) -> DfExpr {
        self.add_aggregate(df::count(lit(1_i64)))
    }

    /// Key expressions and aggregate expressions, each under its column's name.
    pub(crate) fn expressions(self) -> (Vec<DfExpr>, Vec<DfExpr>) {
        let keys = self
            .keys
            .iter()
            .map(|k| match &k.column.expr {
                DfExpr::Column(c) => k.row.expr.clone().alias(c.name.clone()),
                _ => k.row.expr.clone(),
            })
            .collect();
        let names: Vec<String> = (0..self.calls.len()).map(|i| self.name(i)).collect();
        let aggregates = self
            .calls
            .into_iter()
            .zip(names)
            .map(|(call, name)| match call {
                Call::Plain(expr) => expr.alias(name),
                Call::Selector(call) => {
                    let SelectorCall { order, key, time, tie, values, .. } = *call;
                    selector::call(order, key, time, tie, values.into_iter()).alias(name)
                }
            })
            .collect();
        (keys, aggregates)
    }
}

/// The error for an ungrouped column in a window query.
pub(crate) fn ungrouped_in_window(name: &str) -> Error {
    Error::with(Code::InvalidUsage, name).hint(format!(
        "put {name} into an aggregate such as LAST({name}), or add PARTITION BY {name} before the window"
    ))
}
