//! CREATE MATERIALIZED VIEW, before it is translated into a stream.

use model::Zone;

use super::{At, Expr, ObjectName, Query, Select, SetExpr, TableRef, Window};

/// CREATE MATERIALIZED VIEW
#[derive(Clone, Debug, PartialEq)]
pub struct CreateMaterializedView {
    /// OR REPLACE
    pub or_replace: bool,
    /// IF NOT EXISTS. Never together with `or_replace`.
    pub if_not_exists: bool,
    /// The view, which is the target of its stream.
    pub name: ObjectName,
    /// The option `closed`.
    pub closes_right: Option<bool>,
    /// The option `time_zone`, which replaces the session's zone.
    pub zone: Option<Zone>,
    /// False for WITH NO DATA.
    pub waits: bool,
    /// The query.
    pub query: ViewQuery,
    /// Where the query begins.
    pub query_at: At,
}

/// The query of a materialized view.
#[derive(Clone, Debug, PartialEq)]
pub enum ViewQuery {
    /// In standard SQL.
    Standard(Query),
    /// In the dialect, with `time_bucket` as a possible key.
    Dialect(Box<ViewSelect>),
}

impl ViewQuery {
    /// A query that names the tables which the view reads.
    #[must_use]
    pub fn source(&self) -> Query {
        match self {
            Self::Standard(query) => query.clone(),
            Self::Dialect(select) => {
                let from = Some(TableRef::Table { name: select.from.clone(), alias: None });
                let body = SetExpr::Select(Box::new(Select { from, ..Select::default() }));
                Query { body, order_by: Vec::new(), slimit: None, limit: None }
            }
        }
    }
}

/// The clauses that a materialized view can have.
#[derive(Clone, Debug, PartialEq)]
pub struct ViewSelect {
    /// The select list.
    pub items: Vec<ViewTerm>,
    /// The table in FROM.
    pub from: ObjectName,
    /// Its alias.
    pub alias: Option<String>,
    /// WHERE
    pub filter: Option<ViewTerm>,
    /// The keys of PARTITION BY and GROUP BY.
    pub keys: Vec<ViewTerm>,
    /// The window clause.
    pub window: Option<Window>,
    /// Whether CLOSED LEFT follows it.
    pub closes_left: bool,
    /// HAVING
    pub having: Option<ViewTerm>,
}

/// An expression with its text, because a stream is stored as text.
#[derive(Clone, Debug, PartialEq)]
pub struct ViewTerm {
    /// The expression.
    pub expr: Expr,
    /// Its text, with the dialect's quotes.
    pub text: String,
    /// AS
    pub alias: Option<String>,
    /// Where it begins.
    pub at: At,
}
