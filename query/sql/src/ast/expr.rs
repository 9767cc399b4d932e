//! Expressions.

use model::{DataType, DurationLiteral, Value};

use super::{At, OrderBy, Query};

/// The function name of the operator `->`, which reads a member of a JSON tag. It cannot be written as a call.
pub const JSON_MEMBER: &str = "->";
/// The function name of the operator CONTAINS, which tests a JSON tag for a key. It cannot be written as a call.
pub const JSON_CONTAINS: &str = "json contains";

/// An expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Expr {
    /// `c`, `t.c`; pseudo columns too (`tbname`, `_wstart`, `_rowts`).
    Column {
        /// `t`
        qualifier: Option<String>,
        /// `c`
        name: String,
        /// Whether it stood in backticks (then it is no pseudo column).
        quoted: bool,
        /// Where it stands.
        at: At,
    },
    /// A literal: [`Value::Int`] ([`Value::UInt`] from 2^63), Double, Text, Bool or Null.
    Literal(Value),
    /// A number with more digits than BIGINT UNSIGNED or DOUBLE is sure to hold.
    LongNumber {
        /// The clipped integer or nearest DOUBLE.
        value: Value,
        /// As written, for use with a DECIMAL.
        text: String,
    },
    /// A string that begins with `\x`, unescaped: hexadecimal beside a binary value, ordinary text elsewhere.
    HexText(String),
    /// A duration as a value: BIGINT ticks.
    Duration(DurationLiteral),
    /// TIMESTAMP '...'
    TypedTimestamp(String),
    /// `-x`
    Negate(Box<Expr>),
    /// NOT x
    Not(Box<Expr>),
    /// x op y
    Binary {
        /// Left.
        left: Box<Expr>,
        /// Operator.
        op: BinaryOp,
        /// Right.
        right: Box<Expr>,
    },
    /// x [NOT] BETWEEN low AND high
    Between {
        /// x
        expr: Box<Expr>,
        /// NOT
        negated: bool,
        /// Low end, included.
        low: Box<Expr>,
        /// High end, included.
        high: Box<Expr>,
    },
    /// x [NOT] IN (..)
    InList {
        /// x
        expr: Box<Expr>,
        /// NOT
        negated: bool,
        /// Items.
        list: Vec<Expr>,
    },
    /// x IS [NOT] NULL
    IsNull {
        /// x
        expr: Box<Expr>,
        /// NOT
        negated: bool,
    },
    /// x [NOT] LIKE pattern
    Like {
        /// x
        expr: Box<Expr>,
        /// NOT
        negated: bool,
        /// Pattern.
        pattern: Box<Expr>,
    },
    /// x MATCH pattern, x NMATCH pattern
    Match {
        /// x
        expr: Box<Expr>,
        /// NMATCH
        negated: bool,
        /// Regular expression.
        pattern: Box<Expr>,
    },
    /// f(args); `count(*)` has one [`Expr::Star`]. `TRIM([side] r FROM s)` has the arguments side (`leading`,
    /// `trailing`, `both`), r, s; `TRIM(s)` has one. `POSITION(x IN s)` has x, s; `SUBSTR(s FROM p FOR n)` has s, p, n.
    /// `NOW` and `TODAY` without parentheses are calls too.
    Function {
        /// Lower case.
        name: String,
        /// Arguments.
        args: Vec<Expr>,
        /// Where its name stands.
        at: At,
    },
    /// `*` as an argument.
    Star,
    /// CAST(x AS type)
    Cast {
        /// x
        expr: Box<Expr>,
        /// Type; VARCHAR and NCHAR without length carry 0.
        data_type: DataType,
    },
    /// CASE
    Case {
        /// CASE x
        operand: Option<Box<Expr>>,
        /// WHEN a THEN b
        branches: Vec<(Expr, Expr)>,
        /// ELSE
        otherwise: Option<Box<Expr>>,
    },
    /// `DISTINCT x` as the first argument of an aggregate.
    Distinct(Box<Expr>),
    /// f(args) OVER (..). The parser resolves named windows.
    Over {
        /// Lower case.
        name: String,
        /// Arguments.
        args: Vec<Expr>,
        /// The window.
        window: Box<WindowSpec>,
        /// Where its name stands.
        at: At,
    },
    /// A subquery in an expression.
    Subquery {
        /// How its rows are used.
        kind: Box<SubqueryKind>,
        /// The query.
        query: Box<Query>,
        /// Where it starts.
        at: At,
    },
}

/// The window of an OVER clause.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WindowSpec {
    /// PARTITION BY
    pub partition_by: Vec<Expr>,
    /// ORDER BY
    pub order_by: Vec<OrderBy>,
    /// ROWS or RANGE
    pub frame: Option<Frame>,
}

/// The frame of an OVER clause.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// RANGE, else ROWS.
    pub is_range: bool,
    /// First row.
    pub start: FrameBound,
    /// Last row; CURRENT ROW if only the start is given.
    pub end: FrameBound,
}

/// One end of a frame.
#[derive(Clone, Debug, PartialEq)]
pub enum FrameBound {
    /// n PRECEDING; `None` for UNBOUNDED.
    Preceding(Option<Expr>),
    /// CURRENT ROW
    CurrentRow,
    /// n FOLLOWING; `None` for UNBOUNDED.
    Following(Option<Expr>),
}

/// How an expression uses the rows of a subquery.
#[derive(Clone, Debug, PartialEq)]
pub enum SubqueryKind {
    /// As a single value.
    Scalar,
    /// EXISTS. NOT EXISTS is [`Expr::Not`] around it.
    Exists,
    /// x [NOT] IN (query)
    In {
        /// x
        expr: Expr,
        /// NOT
        negated: bool,
    },
    /// x op ANY | SOME | ALL (query)
    Quantified {
        /// x
        expr: Expr,
        /// A comparison.
        op: BinaryOp,
        /// ALL, else ANY or SOME.
        is_all: bool,
    },
}

/// Binary operators, each with its own meaning for NULL (see the planner).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum BinaryOp {
    Or,
    And,
    Eq,
    NotEq,
    Lt,
    LtEq,
    Gt,
    GtEq,
    BitAnd,
    BitOr,
    Plus,
    Minus,
    Multiply,
    Divide,
    Modulo,
}
