//! A query of standard mode.

use model::Place;
use sqlparser::ast::{DataType, TimezoneInfo};
use sqlparser::tokenizer::Span;

use super::{ObjectName, Query, SetExpr};
use crate::opaque::Opaque;

/// The name of a selected expression that suggests none.
pub const UNNAMED: &str = "?column?";

/// A query in standard SQL that is within the parser's limits and only reads tables.
#[derive(Clone, Debug, PartialEq)]
pub struct StandardQuery {
    /// The tree. Each parameter is replaced by a literal or a cast of one, and by NULL if no values are bound.
    /// Only a `QueryTemplate` keeps them.
    pub query: sqlparser::ast::Query,
    /// Every stored table or view that it reads, with repetitions. Unquoted names are in lower case.
    pub tables: Vec<ObjectName>,
    /// The query as written, from its first token to its last. It lacks the values of parameters.
    pub text: String,
    /// The byte offset of `text` in the statement.
    pub offset: usize,
    /// Whether a selected date or `timestamp` is returned as that time in UTC. The session's zone may skip it.
    pub keeps_wall_clocks: bool,
    /// Whether the days of `time_bucket` follow the session's zone. In what earlier releases stored, they are those of UTC.
    pub has_local_days: bool,
}

impl StandardQuery {
    /// Where a span of the tree starts in the statement. `None` for an empty span.
    #[must_use]
    pub fn place(&self, span: Span) -> Option<Place> {
        span_place(span)
    }
}

/// The parser gives each token its line and column in the whole statement.
pub fn span_place(span: Span) -> Option<Place> {
    let place = Place { line: span.start.line.try_into().ok()?, column: span.start.column.try_into().ok()? };
    (place.line > 0).then_some(place)
}

/// The name of a selected cast whose operand suggests none.
#[must_use]
pub fn cast_name(data_type: &DataType) -> String {
    let name = match data_type {
        DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => "timestamptz",
        DataType::SmallInt(_) => "int2",
        DataType::Int(_) | DataType::Integer(_) => "int4",
        DataType::BigInt(_) => "int8",
        DataType::Real => "float4",
        DataType::Float(_) | DataType::DoublePrecision => "float8",
        DataType::Decimal(_) => "numeric",
        DataType::Boolean => "bool",
        other => {
            let text = other.to_string().to_ascii_lowercase();
            return text.split(['(', ' ']).next().unwrap_or(UNNAMED).to_owned();
        }
    };
    name.to_owned()
}

impl Query {
    /// The query, if it is in standard SQL.
    #[must_use]
    pub fn standard(&self) -> Option<&StandardQuery> {
        match &self.body {
            SetExpr::Standard(query) => Some(query),
            SetExpr::Select(_) | SetExpr::Union { .. } | SetExpr::Nested(_) => None,
        }
    }

    /// Sets [`StandardQuery::has_local_days`] to what was stored with its text.
    #[must_use]
    pub fn with_stored_days(mut self, has_local_days: bool) -> Self {
        if let SetExpr::Standard(query) = &mut self.body
            && query.has_local_days != has_local_days
        {
            *query = Opaque::new(StandardQuery { has_local_days, ..StandardQuery::clone(query) });
        }
        self
    }

    /// Sets [`StandardQuery::keeps_wall_clocks`], if the query is in standard SQL.
    pub fn keep_wall_clocks(&mut self) {
        if let SetExpr::Standard(query) = &mut self.body {
            *query = Opaque::new(StandardQuery { keeps_wall_clocks: true, ..StandardQuery::clone(query) });
        }
    }
}

impl From<StandardQuery> for Query {
    fn from(query: StandardQuery) -> Self {
        Self { body: SetExpr::Standard(Opaque::new(query)), order_by: Vec::new(), slimit: None, limit: None }
    }
}
