//! Builds the queries behind SHOW as syntax trees, so that names and patterns never become SQL text.

use futures::future::BoxFuture;
use model::{Result, Value};
use query::ast::{
    At, BinaryOp, Expr, ObjectName, OrderBy, Query, Select, SelectItem, SetExpr, ShownTag, TableRef,
};
use query::plan::Relations;
use query::source::Relation;

use crate::engine::Engine;
use crate::execution::outcome::ResultStream;
use crate::session::{Session, StatementContext};
use crate::system;

/// A query on one table.
pub struct Listing {
    table: ObjectName,
    tags_only: bool,
    items: Vec<SelectItem>,
    conditions: Vec<Expr>,
    order_by: Vec<OrderBy>,
}

impl Listing {
    /// All of a system table.
    pub fn of(table: &str) -> Self {
        Self::new(ObjectName::new(Some(system::database_of(table)), table))
    }

    /// A row for each child of a super table, with `tags`, or else with its name and all its tags.
    pub(crate) fn tags(stable: ObjectName, mut tags: Vec<ShownTag>) -> Self {
        if tags.is_empty() {
            let pseudo = |name: &str| ShownTag { name: name.to_owned(), is_pseudo: true, alias: None };
            tags.extend(["tbname", "_tags"].map(pseudo));
        }
        let select = |ShownTag { name, is_pseudo, alias }| {
            let expr =
                Expr::Column { qualifier: None, name: name.clone(), quoted: !is_pseudo, at: At::default() };
            SelectItem::Expr { expr, alias, text: name }
        };
        let items = tags.into_iter().map(select).collect();
        Self { tags_only: true, items, ..Self::new(stable) }
    }

    /// All of a table or view.
    pub(crate) fn new(table: ObjectName) -> Self {
        Self {
            table,
            tags_only: false,
            items: vec![SelectItem::Wildcard],
            conditions: Vec::new(),
            order_by: Vec::new(),
        }
    }

    pub(crate) fn columns(self, names: &[&str]) -> Self {
        Self { items: names.iter().map(|name| item(name)).collect(), ..self }
    }

    /// Only this column, sorted.
    pub(crate) fn names(self, name: &str) -> Self {
        self.columns(&[name]).order_by(&[name])
    }

    /// Sorts by these columns.
    pub fn order_by(self, names: &[&str]) -> Self {
        let key = |name: &&str| OrderBy { expr: column(name), descending: false, nulls_first: None };
        Self { order_by: names.iter().map(key).collect(), ..self }
    }

    pub(crate) fn where_text(self, name: &str, text: &str) -> Self {
        self.filter(binary(column(name), BinaryOp::Eq, Expr::Literal(Value::Text(text.to_owned()))))
    }

    pub(crate) fn where_id(self, name: &str, id: u64) -> Self {
        self.filter(binary(
            column(name),
            BinaryOp::Eq,
            Expr::Literal(Value::Int(id.try_into().unwrap_or(i64::MAX))),
        ))
    }

    pub(crate) fn where_null(self, name: &str, is_null: bool) -> Self {
        self.filter(Expr::IsNull { expr: Box::new(column(name)), negated: !is_null })
    }

    /// Keeps the rows whose column `name` matches `pattern`, if there is one.
    pub fn like(self, name: &str, pattern: Option<String>) -> Self {
        let Some(pattern) = pattern else { return self };
        let pattern = Box::new(Expr::Literal(Value::Text(pattern)));
        self.filter(Expr::Like { expr: Box::new(column(name)), negated: false, pattern })
    }

    fn filter(mut self, condition: Expr) -> Self {
        self.conditions.push(condition);
        self
    }

    pub(crate) fn into_query(self) -> Query {
        let select = Select {
            tags_only: self.tags_only,
            items: self.items,
            from: Some(TableRef::Table { name: self.table, alias: None }),
            filter: self.conditions.into_iter().reduce(|left, right| binary(left, BinaryOp::And, right)),
            ..Select::default()
        };
        Query { body: SetExpr::Select(Box::new(select)), order_by: self.order_by, slimit: None, limit: None }
    }
}

impl Engine {
    /// Runs a listing on `relation` instead of the table that it names.
    #[inline(never)]
    pub fn list_from<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        listing: Listing,
        relation: Relation,
    ) -> BoxFuture<'a, Result<ResultStream>> {
        Box::pin(async move {
            let mut relations = Relations::new();
            relations.insert(listing.table.clone(), relation);
            self.select_from(session, cx, listing.into_query(), relations).await
        })
    }
}

fn column(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.to_owned(), quoted: true, at: At::default() }
}

fn item(name: &str) -> SelectItem {
    SelectItem::Expr { expr: column(name), alias: None, text: name.to_owned() }
}

fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right) }
}
