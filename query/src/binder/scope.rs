//! Name resolution within one SELECT.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::sync::Arc;

use compute::expr::{Ty, Typed};
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use model::{Code, DataType, Error, Precision, Result};
use sql::ast;

/// How `tbname` is declared.
pub(crate) const TBNAME: DataType = model::limits::NAME_TYPE;

/// The role of a column in its relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Data,
    Tag,
    Tbname,
}

/// The kind of a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SourceKind {
    Stable,
    Child,
    Normal,
    System,
    Subquery,
}

impl SourceKind {
    /// Whether its rows come from one table, hence in order of time.
    pub(crate) fn is_single(self) -> bool {
        matches!(self, Self::Child | Self::Normal)
    }
}

/// A column that expressions can refer to.
#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    pub(crate) name: Arc<str>,
    pub(crate) column: Column,
    pub(crate) ty: Ty,
    pub(crate) role: Role,
    /// An expression without alias in a subquery has a name to show but none to refer to it by.
    pub(crate) nameless: bool,
}

/// A relation that expressions can refer to.
#[derive(Clone, Debug)]
pub(crate) struct ScopeTable {
    /// Alias, or the table's name.
    pub(crate) alias: Option<Arc<str>>,
    pub(crate) kind: SourceKind,
    pub(crate) columns: Vec<ScopeColumn>,
    /// Index of the primary timestamp.
    pub(crate) timeline: Option<usize>,
    /// Index of the column that makes the primary key composite.
    pub(crate) key: Option<usize>,
    /// Rows arrive in order of the timeline.
    pub(crate) ordered: bool,
    pub(crate) precision: Precision,
    /// Columns by name, made when first asked for.
    pub(crate) names: ColumnNames,
}

/// Column indices by name. Avoids a quadratic search in wide tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct ColumnNames(OnceCell<HashMap<Arc<str>, Vec<usize>>>);

impl ScopeTable {
    /// Whether the column at `index` is the hidden key of a table.
    pub(crate) fn is_hidden_key(&self, index: usize) -> bool {
        self.kind == SourceKind::Normal
            && index == 1
            && self.columns.get(index).is_some_and(|column| &*column.name == model::HIDDEN_KEY)
    }

    /// The columns without the hidden key.
    pub(crate) fn visible_columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.columns
            .iter()
            .enumerate()
            .filter(|(index, _)| !self.is_hidden_key(*index))
            .map(|(_, column)| column)
    }

    fn called<'t>(&'t self, name: &str) -> impl Iterator<Item = &'t ScopeColumn> + use<'t> {
        let names = self.names.0.get_or_init(|| {
            let mut names: HashMap<Arc<str>, Vec<usize>> = HashMap::new();
            for (index, column) in self.columns.iter().enumerate() {
                names.entry(Arc::clone(&column.name)).or_default().push(index);
            }
            names
        });
        names.get(name).into_iter().flatten().filter_map(|&index| self.columns.get(index))
    }
}

/// The relations of a FROM clause.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) tables: Vec<ScopeTable>,
    /// The table that gives the result its timeline; `None` for a full join.
    pub(crate) driving: Option<usize>,
    /// Expressions that a planner step has evaluated already, such as subqueries and time-series functions.
    pub(crate) computed: Vec<(ast::Expr, Typed)>,
    /// The calls of COUNTER_EVENT, each with the name of the column that it stands for.
    pub(crate) counter_events: Vec<(ast::Expr, Arc<str>)>,
    /// Grouping keys that a WINDOW JOIN implies: the driving row, then what may be selected beside aggregates.
    pub(crate) implicit_keys: Vec<Typed>,
    /// The non-driving table of an ASOF or WINDOW JOIN. Its timestamp is not a timeline of the result.
    pub(crate) matched_table: Option<usize>,
    /// Orders the rows that an ASOF or WINDOW JOIN produces for one driving timestamp.
    pub(crate) match_order: Option<Column>,
    /// Whether `*` and unqualified names prefer the driving table.
    pub(crate) is_semi_join: bool,
}

impl Scope {
    /// The value of `expr`, if a planner step has evaluated it.
    pub(crate) fn computed_value(&self, expr: &ast::Expr) -> Option<&Typed> {
        self.computed.iter().find(|(source, _)| source == expr).map(|(_, value)| value)
    }

    /// The column of `expr`, if that is a call of COUNTER_EVENT.
    pub(crate) fn counter_event(&self, expr: &ast::Expr) -> Option<&ScopeColumn> {
        let (_, name) = self.counter_events.iter().find(|(source, _)| source == expr)?;
        self.columns().find(|column| column.nameless && column.name == *name)
    }

    /// The columns of all calls of COUNTER_EVENT.
    pub(crate) fn event_columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.counter_events.iter().filter_map(|(source, _)| self.counter_event(source))
    }

    /// Precision of times without one of their own.
    pub(crate) fn precision(&self) -> Precision {
        self.tables.first().map_or(Precision::Ms, |t| t.precision)
    }

    /// The tables that `*` stands for.
    pub(crate) fn main_tables(&self) -> &[ScopeTable] {
        let driving = self.driving.filter(|_| self.is_semi_join);
        driving.and_then(|index| self.tables.get(index..=index)).unwrap_or(&self.tables)
    }

    /// Whether `table` is the other table of a SEMI JOIN.
    pub(crate) fn is_shadowed(&self, table: &ScopeTable) -> bool {
        !self.main_tables().iter().any(|main| std::ptr::eq(main, table))
    }

    pub(crate) fn tables_called<'s, 'q>(
        &'s self,
        qualifier: Option<&'q str>,
    ) -> impl Iterator<Item = &'s ScopeTable> + use<'s, 'q> {
        self.tables.iter().filter(move |t| match qualifier {
            Some(q) => t.alias.as_deref() == Some(q),
            None => true,
        })
    }

    /// The column of this name.
    pub(crate) fn column(&self, qualifier: Option<&str>, name: &str) -> Result<&ScopeColumn> {
        let mut found = None;
        let has_name = |table: &ScopeTable| table.called(name).any(|column| !column.nameless);
        let is_main = qualifier.is_none() && self.is_semi_join && self.main_tables().iter().any(has_name);
        for table in self.tables_called(qualifier).filter(|table| !is_main || !self.is_shadowed(table)) {
            for column in table.called(name) {
                if !column.nameless && column.role != Role::Tbname {
                    if found.is_some() {
                        return Err(Error::with(Code::AmbiguousColumn, name));
                    }
                    found = Some(column);
                }
            }
        }
        found.ok_or_else(|| {
            if let Some(qualifier) = qualifier
                && self.tables_called(Some(qualifier)).next().is_none()
            {
                let known: Vec<_> = self.tables.iter().filter_map(|table| table.alias.as_deref()).collect();
                let hint = match known.as_slice() {
                    [] => format!("FROM has no table named {qualifier}"),
                    _ => format!("FROM has no table named {qualifier}; use one of: {}", known.join(", ")),
                };
                return Error::with(Code::InvalidColumn, name).hint(hint);
            }
            let columns = self.tables_called(qualifier).flat_map(|table| &table.columns);
            Error::with(Code::InvalidColumn, name).hint_case(name, columns.map(|column| &*column.name))
        })
    }

    /// `tbname`.
    pub(crate) fn tbname(&self, qualifier: Option<&str>) -> Result<&ScopeColumn> {
        let mut found = None;
        for table in
            self.tables_called(qualifier).filter(|table| qualifier.is_some() || !self.is_shadowed(table))
        {
            for column in &table.columns {
                let is = match table.kind {
                    SourceKind::Subquery => &*column.name == "tbname",
                    _ => column.role == Role::Tbname,
                };
                if is {
                    if found.is_some() {
                        return Err(Error::with(Code::AmbiguousColumn, "tbname"));
                    }
                    found = Some(column);
                }
            }
        }
        found.ok_or_else(|| Error::of(Code::InvalidTbname))
    }

    /// The timeline: of the named table, or of the result.
    pub(crate) fn timeline(&self, qualifier: Option<&str>) -> Option<&ScopeColumn> {
        let table = match qualifier {
            Some(_) => self.tables_called(qualifier).next(),
            None => self.driving.and_then(|d| self.tables.get(d)),
        }?;
        table.columns.get(table.timeline?)
    }

    /// The column that tells rows of one instant apart, where `time` is the timeline of a table with a composite key.
    pub(crate) fn key_beside(&self, time: &Expr) -> Option<Expr> {
        let Expr::Column(time) = time else { return None };
        if let Some(order) = &self.match_order
            && self.timeline(None).is_some_and(|driving| driving.column == *time)
        {
            return Some(Expr::Column(order.clone()));
        }
        let is_time =
            |t: &&ScopeTable| t.timeline.and_then(|i| t.columns.get(i)).is_some_and(|c| c.column == *time);
        let table = self.tables.iter().find(is_time)?;
        table.columns.get(table.key?).map(|key| Expr::Column(key.column.clone()))
    }

    /// Whether `column` is the timeline of one of the tables.
    pub(crate) fn is_timeline(&self, column: &Column) -> bool {
        self.tables
            .iter()
            .any(|t| t.timeline.and_then(|i| t.columns.get(i)).is_some_and(|c| &c.column == column))
    }

    /// What `column` is, where a relation of the scope has it.
    pub(crate) fn role(&self, column: &Column) -> Option<Role> {
        self.tables.iter().flat_map(|t| &t.columns).find(|c| &c.column == column).map(|c| c.role)
    }

    /// The bound column.
    pub(crate) fn typed(&self, column: &ScopeColumn) -> Typed {
        let matched = self.matched_table.and_then(|index| self.tables.get(index));
        let is_matched =
            matched.and_then(|t| t.columns.get(t.timeline?)).is_some_and(|c| c.column == column.column);
        let timeline = self.is_timeline(&column.column) && !is_matched;
        Typed { timeline, ..Typed::column(column.column.clone(), column.ty) }
    }

    pub(crate) fn columns(&self) -> impl Iterator<Item = &ScopeColumn> {
        self.tables.iter().flat_map(|t| &t.columns)
    }
}
