//! Predicate pushdown for system tables that have a row for each table, tag or column.

use model::Value;
use query::ast::{BinaryOp, Expr, Query, SelectItem, SetExpr, TableRef};

/// The only database and table whose rows a query can return. The query still applies its own filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scope<'a> {
    pub database: Option<&'a str>,
    pub table: Option<&'a str>,
}

impl<'a> Scope<'a> {
    /// No database has an empty name. This is for callers that need only the columns.
    pub const NOTHING: Self = Self { database: Some(""), table: None };

    /// Finds `db_name = '..'` and `table_name = '..'` among the conjuncts of a query on a single table.
    pub fn of(query: &'a Query) -> Self {
        // The scope applies to every system table of the statement, and a subquery has its own filter.
        if query.has_subquery_outside_from() {
            return Self::default();
        }
        let SetExpr::Select(select) = &query.body else { return Self::default() };
        let (Some(TableRef::Table { .. }), Some(filter)) = (&select.from, &select.filter) else {
            return Self::default();
        };
        let required = |column: &str| {
            let shadows = |item: &SelectItem| matches!(item, SelectItem::Expr { alias: Some(alias), .. } if alias == column);
            if select.items.iter().any(shadows) { None } else { required_text(filter, column) }
        };
        Self { database: required("db_name"), table: required("table_name") }
    }

    pub fn has_database(self, name: &str) -> bool {
        self.database.is_none_or(|only| only == name)
    }

    pub fn has_table(self, name: &str) -> bool {
        self.table.is_none_or(|only| only == name)
    }
}

fn required_text<'a>(filter: &'a Expr, column: &str) -> Option<&'a str> {
    let Expr::Binary { left, op, right } = filter else { return None };
    match (op, &**left, &**right) {
        (BinaryOp::And, ..) => required_text(left, column).or_else(|| required_text(right, column)),
        (BinaryOp::Eq, Expr::Column { name, .. }, Expr::Literal(Value::Text(text))) if name == column => {
            Some(text)
        }
        _ => None,
    }
}
