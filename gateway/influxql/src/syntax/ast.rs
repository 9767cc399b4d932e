//! The syntax tree of InfluxQL. Names and strings are unquoted, and bound parameters have become literals and names.
//!
//! A tree has at most [`LEVELS_MAX`] levels above its leaves, subqueries included, so code may recurse over it. A chain of `AND` or of
//! `OR` is one level with a list of any length: loop over the list, and do not fold it into nested pairs.
//!
//! Parentheses leave no node. `-x` is `-1 * x`, as in InfluxDB, and the sign of a literal is part of its value.

/// Greatest height of a tree.
pub const LEVELS_MAX: usize = 128;

/// Where a node starts in the text. Both numbers count from 1, and `Display` writes `line 1, char 8`.
///
/// All places are equal, so that two trees are equal if they say the same.
#[derive(Clone, Copy, Debug, Default)]
pub struct Place {
    pub line: u32,
    pub column: u32,
}

impl PartialEq for Place {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl From<Place> for model::Place {
    fn from(Place { line, column }: Place) -> Self {
        Self { line, column }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    Select(Box<Select>),
    SelectInto(Box<SelectInto>),
    ShowDatabases,
    ShowContinuousQueries,
    /// `SHOW CONTINUOUS QUERIES STATUS`, which InfluxDB lacks.
    ShowContinuousStatus,
    /// `SHOW RETENTION POLICIES [ON database]`.
    ShowRetentionPolicies {
        database: Option<String>,
    },
    Show(Box<Show>),
    /// `CREATE DATABASE name [WITH ..]`. Without `WITH`, `policy` is the default value.
    CreateDatabase {
        name: String,
        policy: Policy,
    },
    /// `policy.name`, `policy.duration_ns` and `policy.replication` are present.
    CreateRetentionPolicy {
        database: String,
        policy: Policy,
    },
    /// `policy.name` is present.
    AlterRetentionPolicy {
        database: String,
        policy: Policy,
    },
    DropRetentionPolicy {
        database: String,
        name: String,
    },
    CreateContinuousQuery(Box<ContinuousQuery>),
    DropContinuousQuery {
        database: String,
        name: String,
    },
    DropDatabase {
        name: String,
    },
    DropMeasurement {
        name: String,
    },
    DropSeries(Deletion),
    Delete(Deletion),
    /// A statement that Tidemark does not run. It fails when its turn comes, as an error of that statement.
    Refused(Refusal),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Refusal {
    /// What is not supported, such as `Flux`.
    pub what: &'static str,
    pub hint: &'static str,
    pub place: Place,
}

/// The options of a retention policy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Policy {
    pub name: Option<String>,
    /// `INF` is 0.
    pub duration_ns: Option<i64>,
    /// At least 1.
    pub replication: Option<u32>,
    pub shard_duration_ns: Option<i64>,
    /// Whether the statement says `DEFAULT`.
    pub default: bool,
}

/// `[FROM ..] [WHERE ..]`, with at least one of them. No measurement names a database or a policy.
#[derive(Clone, Debug, PartialEq)]
pub struct Deletion {
    pub from: Vec<Measurement>,
    pub condition: Option<Expr>,
}

/// A SHOW statement about the contents of a database.
#[derive(Clone, Debug, PartialEq)]
pub struct Show {
    pub subject: Subject,
    /// `CARDINALITY`, which only SHOW TAG VALUES has.
    pub counts: bool,
    /// `ON database`.
    pub database: Option<String>,
    /// `FROM`, or `WITH MEASUREMENT`. Empty means all measurements.
    pub from: Vec<Measurement>,
    pub condition: Option<Expr>,
    pub rows: Page,
    /// `SLIMIT` and `SOFFSET`, which only SHOW TAG KEYS has.
    pub series: Page,
    pub place: Place,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Subject {
    Measurements,
    TagKeys,
    TagValues(KeyFilter),
    FieldKeys,
    Series,
}

/// `WITH KEY ..`.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyFilter {
    /// `= key`, or `IN (key, ..)`.
    In(Vec<String>),
    NotEqual(String),
    Matches {
        regex: Regex,
        negated: bool,
    },
}

/// `CREATE CONTINUOUS QUERY name ON database [RESAMPLE [EVERY ..] [FOR ..]] BEGIN .. END`.
#[derive(Clone, Debug, PartialEq)]
pub struct ContinuousQuery {
    pub name: String,
    pub database: String,
    /// Positive.
    pub every_ns: Option<i64>,
    /// Positive, and at least `every_ns` and the interval.
    pub for_ns: Option<i64>,
    /// It has [`Select::interval_ns`] if its select list has a call. InfluxDB stores one without, and never runs it.
    pub into: SelectInto,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SelectInto {
    pub target: Target,
    pub select: Box<Select>,
}

/// What follows `INTO`: `[[database.]policy.]name`. An empty part is `None`.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    pub database: Option<String>,
    pub policy: Option<String>,
    /// `None` for `:MEASUREMENT`, which is the name of each series.
    pub name: Option<String>,
    pub place: Place,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Select {
    /// Not empty.
    pub fields: Vec<Field>,
    /// Whether it is the statement of a [`SelectInto`].
    pub has_target: bool,
    /// Not empty.
    pub sources: Vec<Source>,
    pub condition: Option<Expr>,
    pub dimensions: Vec<Dimension>,
    pub fill: Fill,
    /// `None` without `ORDER BY`, so that a subquery can inherit the order.
    pub order: Option<Order>,
    /// `LIMIT` and `OFFSET`.
    pub rows: Page,
    /// `SLIMIT` and `SOFFSET`.
    pub series: Page,
    /// The argument of `tz()`. The parser has checked that `model::Zone::parse` reads it.
    pub zone: Option<String>,
    pub place: Place,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Ascending,
    Descending,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// `LIMIT 0` is `None`. Both numbers are at most `i64::MAX`.
    pub limit: Option<u64>,
    pub offset: u64,
}

/// An item of the select list. It contains no comparison, `AND` or `OR`.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    pub expr: Expr,
    pub alias: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    Measurement(Measurement),
    Subquery(Box<Select>),
}

/// `[[database.]policy.]name`. An empty database or policy is `None`.
#[derive(Clone, Debug, PartialEq)]
pub struct Measurement {
    pub database: Option<String>,
    pub policy: Option<String>,
    pub name: MeasurementName,
    pub place: Place,
}

#[derive(Clone, Debug, PartialEq)]
pub enum MeasurementName {
    Exact(String),
    Regex(Regex),
}

/// An item of `GROUP BY`.
#[derive(Clone, Debug, PartialEq)]
pub enum Dimension {
    /// `time(..)`. The planner checks the arguments: an interval, and perhaps an offset.
    Time {
        arguments: Vec<Expr>,
        place: Place,
    },
    /// A name, without its cast.
    Tag(String),
    Regex(Regex),
    /// `*`.
    All,
    /// Anything else, a bare `time` included. InfluxDB reports it as an error of the statement, so the planner does.
    Invalid(Expr),
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Fill {
    #[default]
    Null,
    None,
    Previous,
    Linear,
    Integer(i64),
    Float(f64),
}

/// A regular expression in Go's syntax, without the slashes, and with `\/` as `/`. Compiling it can still fail.
#[derive(Clone, Debug, PartialEq)]
pub struct Regex {
    pub text: String,
    pub place: Place,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Expr {
    pub kind: ExprKind,
    pub place: Place,
}

impl Expr {
    /// `name::cast`, for messages.
    pub fn name(name: &str, cast: Cast) -> Self {
        Self { kind: ExprKind::Name { name: name.to_owned(), cast: Some(cast) }, place: Place::default() }
    }

    /// The expression and all that it contains, from left to right.
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        let (mut next, mut rest) = (Some(self), Vec::new());
        std::iter::from_fn(move || {
            let part = next.take().or_else(|| rest.pop())?;
            match &part.kind {
                ExprKind::Arithmetic { left, right, .. } | ExprKind::Comparison { left, right, .. } => {
                    rest.extend([&**right, &**left]);
                }
                ExprKind::Matches { operand, .. } => rest.push(&**operand),
                ExprKind::Call { arguments: all, .. } | ExprKind::And(all) | ExprKind::Or(all) => {
                    rest.extend(all.iter().rev());
                }
                ExprKind::Literal(_) | ExprKind::Name { .. } | ExprKind::Wildcard(_) | ExprKind::Regex(_) => {
                }
            }
            Some(part)
        })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum ExprKind {
    Literal(Literal),
    /// A field, a tag or `time`. The name of `a.b` is `a.b`.
    Name {
        name: String,
        cast: Option<Cast>,
    },
    /// `*`, `*::field` or `*::tag`.
    Wildcard(Option<Cast>),
    /// A whole item of the select list, or a whole argument.
    Regex(Regex),
    /// `name` is in lower case. `DISTINCT v` is the call `distinct(v)`.
    Call {
        name: String,
        arguments: Vec<Expr>,
    },
    Arithmetic {
        operator: Arithmetic,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    Comparison {
        operator: Comparison,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    /// `=~`, or `!~` if `negated`.
    Matches {
        operand: Box<Expr>,
        regex: Regex,
        negated: bool,
    },
    /// Two or more operands, none of which is an `And`.
    And(Vec<Expr>),
    /// Two or more operands, none of which is an `Or`.
    Or(Vec<Expr>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    Integer(i64),
    /// Above `i64::MAX`.
    Unsigned(u64),
    /// Finite.
    Float(f64),
    String(String),
    Boolean(bool),
    /// In nanoseconds.
    Duration(i64),
}

/// What follows `::`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cast {
    Float,
    Integer,
    Unsigned,
    String,
    Boolean,
    Field,
    Tag,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    BitAnd,
    BitOr,
    BitXor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}
