//! SELECT, UNION and FROM.

use model::DurationLiteral;

use super::{Expr, Fill, InterpRange, ObjectName, StandardQuery, Surround, Window};
use crate::opaque::Opaque;

/// A SELECT, or several under UNION, with what stands behind them.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// SELECT or UNION.
    pub body: SetExpr,
    /// ORDER BY
    pub order_by: Vec<OrderBy>,
    /// SLIMIT
    pub slimit: Option<Limit>,
    /// LIMIT
    pub limit: Option<Limit>,
}

/// SELECT, UNION, or a query in parentheses.
#[derive(Clone, Debug, PartialEq)]
pub enum SetExpr {
    /// SELECT
    Select(Box<Select>),
    /// UNION
    Union {
        /// UNION ALL
        all: bool,
        /// Left.
        left: Box<SetExpr>,
        /// Right.
        right: Box<SetExpr>,
    },
    /// ( query )
    Nested(Box<Query>),
    /// A query of standard mode. It is always the whole body of an outermost [`Query`] without ORDER BY or limits.
    Standard(Opaque<StandardQuery>),
}

/// LIMIT n [OFFSET m].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// Rows at most; `None` for OFFSET alone.
    pub count: Option<u64>,
    /// Rows left out first.
    pub offset: u64,
}

/// One item of ORDER BY.
#[derive(Clone, Debug, PartialEq)]
pub struct OrderBy {
    /// Expression, output name, or 1-based position.
    pub expr: Expr,
    /// DESC
    pub descending: bool,
    /// NULLS FIRST (true) or LAST; `None` where not said.
    pub nulls_first: Option<bool>,
}

/// One SELECT.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Select {
    /// DISTINCT
    pub distinct: bool,
    /// SELECT TAGS
    pub tags_only: bool,
    /// Select list.
    pub items: Vec<SelectItem>,
    /// FROM.
    pub from: Option<TableRef>,
    /// WHERE
    pub filter: Option<Expr>,
    /// PARTITION BY
    pub partition_by: Vec<PartitionBy>,
    /// INTERVAL and its kin.
    pub window: Option<Window>,
    /// RANGE and EVERY; present if either is.
    pub interp: Option<InterpRange>,
    /// FILL, of the window or of INTERP.
    pub fill: Option<Fill>,
    /// The values of `FILL(PREV | NEXT | NEAR, value, ..)`.
    pub fill_defaults: Vec<Expr>,
    /// SURROUND after FILL.
    pub surround: Option<Surround>,
    /// GROUP BY
    pub group_by: Vec<Expr>,
    /// HAVING
    pub having: Option<Expr>,
    /// Whether it reads the stored time of each row even if it has CONSUMPTION or INCREASE. CLOSED LEFT sets it.
    pub keeps_times: bool,
}

/// One item of the select list.
#[derive(Clone, Debug, PartialEq)]
pub enum SelectItem {
    /// `*`
    Wildcard,
    /// `t.*`
    QualifiedWildcard(String),
    /// An expression.
    Expr {
        /// It.
        expr: Expr,
        /// AS
        alias: Option<String>,
        /// Source text, lower-cased outside quotes: the column's name where there is no alias.
        text: String,
    },
}

/// One item of PARTITION BY.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionBy {
    /// Expression, alias or position.
    pub expr: Expr,
    /// Alias.
    pub alias: Option<String>,
}

/// FROM.
#[derive(Clone, Debug, PartialEq)]
pub enum TableRef {
    /// A table.
    Table {
        /// Name.
        name: ObjectName,
        /// Alias.
        alias: Option<String>,
    },
    /// A query in parentheses.
    Subquery {
        /// It.
        query: Box<Query>,
        /// Alias.
        alias: Option<String>,
    },
    /// JOIN, or a comma (an inner join with its condition in WHERE).
    Join {
        /// Left.
        left: Box<TableRef>,
        /// Right.
        right: Box<TableRef>,
        /// Kind.
        kind: JoinKind,
        /// ON
        on: Option<Expr>,
        /// WINDOW_OFFSET of a window join. The counts may be negative.
        window_offset: Option<(DurationLiteral, DurationLiteral)>,
        /// JLIMIT
        limit: Option<u64>,
    },
}

/// Kinds of join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum JoinKind {
    Inner,
    LeftOuter,
    RightOuter,
    FullOuter,
    LeftSemi,
    RightSemi,
    LeftAnti,
    RightAnti,
    LeftAsof,
    RightAsof,
    LeftWindow,
    RightWindow,
}
