//! Collects the grouping keys and aggregate calls of a SELECT while its expressions are bound.

use std::collections::HashMap;

use compute::expr::Typed;
use compute::function::multi_row::{Choice, POSITION};
use compute::function::selector;
use datafusion::common::Column;
use datafusion::functions_aggregate::expr_fn as df;
use datafusion::logical_expr::{Expr as DfExpr, lit};
use model::{Code, Error};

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
    /// Returns a list of rows.
    Rows(DfExpr),
    Selector(Box<SelectorCall>),
}

/// A selector and the values to take from its row.
#[derive(Clone, Debug)]
struct SelectorCall {
    choice: Choice,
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
    /// Expressions that are constant within a group without being keys, such as the state of a STATE_WINDOW.
    pub(crate) derived: Vec<Key>,
    pub(crate) window: Option<WindowColumns>,
    calls: Vec<Call>,
    /// Index into `calls`, so that a repeated call is computed once. Selectors are identified by choice and key.
    known: HashMap<(Option<Choice>, DfExpr), usize>,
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
            derived: Vec::new(),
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

    /// The column above the aggregation for `row`, if it is a key or derived from one.
    pub(crate) fn key_column(&self, row: &DfExpr) -> Option<&Typed> {
        self.keys.iter().chain(&self.derived).find(|key| key.row.expr == *row).map(|key| &key.column)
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

    fn add(&mut self, choice: Option<Choice>, key: DfExpr, call: impl FnOnce(DfExpr) -> Call) -> usize {
        let next = self.calls.len();
        let index = *self.known.entry((choice, key.clone())).or_insert(next);
        if index == next {
            self.calls.push(call(key));
        }
        index
    }

    /// Adds an aggregate call and returns its output column.
    pub(crate) fn add_aggregate(&mut self, expr: DfExpr) -> DfExpr {
        let index = self.add(None, expr, Call::Plain);
        DfExpr::Column(Column::new_unqualified(self.name(index)))
    }

    /// The calls that [`Self::add_aggregate`] has added.
    pub(crate) fn plain_calls(&self) -> impl Iterator<Item = &DfExpr> {
        self.calls.iter().filter_map(|call| match call {
            Call::Plain(expr) => Some(expr),
            Call::Rows(_) | Call::Selector(_) => None,
        })
    }

    /// Adds an aggregate call that returns a list of rows, and returns the columns of their `fields`.
    pub(super) fn add_rows(&mut self, expr: DfExpr, fields: &[&str]) -> Vec<DfExpr> {
        let index = self.add(None, expr, Call::Rows);
        fields.iter().map(|field| self.field(index, field)).collect()
    }

    /// The column that unnesting makes of a field of the struct that `call` returns.
    fn field(&self, call: usize, field: &str) -> DfExpr {
        DfExpr::Column(Column::new_unqualified(format!("{}.{field}", self.name(call))))
    }

    /// Adds a selector call and returns its index.
    pub(super) fn add_selector(
        &mut self,
        choice: Choice,
        key: DfExpr,
        time: DfExpr,
        tie: Option<DfExpr>,
    ) -> usize {
        let (values, fields) = (Vec::new(), HashMap::new());
        let call = |key| SelectorCall { choice, key, time, tie, values, fields };
        self.add(Some(choice), key, |key| Call::Selector(Box::new(call(key))))
    }

    /// The column for `value` in the row that selector `call` chooses.
    pub(super) fn selected(&mut self, call: usize, value: Typed) -> Typed {
        let mut field = 0;
        if let Some(Call::Selector(call)) = self.calls.get_mut(call) {
            let next = call.values.len();
            field = *call.fields.entry(value.expr.clone()).or_insert(next);
            if field == next {
                call.values.push(value.expr.clone());
            }
        }
        Typed { expr: self.field(call, &selector::field(field)), ..value }
    }

    /// The call that returns several rows for each group. A query has at most one.
    fn multi_row_call(&self) -> Option<usize> {
        self.calls.iter().position(|call| match call {
            Call::Plain(_) => false,
            Call::Rows(_) => true,
            Call::Selector(call) => call.choice.has_several_rows(),
        })
    }

    /// The list column to unnest, if each group has several rows.
    pub(crate) fn row_list(&self) -> Option<Column> {
        self.multi_row_call().map(|call| Column::new_unqualified(self.name(call)))
    }

    /// The column that orders the rows of a group, if it has several.
    pub(crate) fn row_position(&self) -> Option<DfExpr> {
        self.multi_row_call().map(|call| self.field(call, POSITION))
    }

    /// The struct columns of selectors. Unnesting turns each value into a column `<column>.<field>`.
    pub(crate) fn selected_rows(&self) -> Vec<Column> {
        let with_values = |call: &Call| match call {
            Call::Plain(_) => false,
            Call::Rows(_) => true,
            Call::Selector(call) => !call.values.is_empty(),
        };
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
                Call::Plain(expr) | Call::Rows(expr) => expr.alias(name),
                Call::Selector(call) => {
                    let SelectorCall { choice, key, time, tie, values, .. } = *call;
                    choice.call(key, time, tie, values).alias(name)
                }
            })
            .collect();
        (keys, aggregates)
    }
}

/// The error for an ungrouped column in a window query.
pub(super) fn ungrouped_in_window(name: &str, is_timeline: bool) -> Error {
    let hint = if is_timeline {
        format!("write _wstart for the start of each window, or LAST({name}) for the time of its last row")
    } else {
        format!(
            "put {name} into an aggregate such as LAST({name}), or add PARTITION BY {name} before the window"
        )
    };
    Error::with(Code::InvalidUsage, name).hint(hint)
}
