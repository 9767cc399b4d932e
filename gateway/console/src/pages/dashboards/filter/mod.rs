//! Makes a panel's query follow the dashboard, by changing its syntax tree.
//!
//! Each SELECT that reads a table gets conditions on that table's time and tag. They go into ON for the optional side
//! of an outer join. That side and subqueries in expressions often look up other rows on purpose, so they are limited only
//! if nothing suggests this. [`Reach::missed`] names every table that is left out.
//!
//! The range replaces sliding bounds. A query with a calendar bound does not get the range.

mod conditions;
mod dialect;
mod standard;
mod terms;
#[cfg(test)]
mod tests;
mod windows;

use model::{Code, DurationLiteral, Error, Result, SqlDialect, TimeUnit};
use query::ast::{Query, Statement};
use query::lexer::Lexer;
use query::parser::{ParseOptions, StandardLexer, is_insert, parse_with, split_statements_in};

use self::conditions::Conditions;
pub(super) use self::windows::align_windows;
use super::range::Period;
use super::tables::{Column, TBNAME, Table};

const INTERVAL: &str = "$interval";
/// The dialect's names for the primary timestamp.
const TIME_ALIASES: [&str; 2] = ["_rowts", "_c0"];

#[derive(Clone, Copy)]
pub(super) struct Filter<'a> {
    pub tables: &'a [Table],
    /// Takes the place of the query's sliding bounds.
    pub period: Option<Period>,
    /// A tag's name and value.
    pub tag: Option<(&'a str, &'a str)>,
    /// Whether to select the window's start and the keys of the series, if the query omits them.
    pub adds_keys: bool,
}

/// What is known about a filtered query.
#[derive(Debug, Default)]
pub(super) struct Shape {
    pub range: Reach,
    pub tag: Reach,
    /// Whether a SELECT outside expressions has FROM.
    pub has_from: bool,
    /// Whether a SELECT outside expressions has a join.
    pub has_join: bool,
    /// The number of SELECTs that have a table to limit.
    pub timed_selects: usize,
    pub replaces_bounds: bool,
    /// Whether the period is added to the sliding bounds, instead of replacing them.
    pub keeps_bounds: bool,
    /// The conditions on time outside subqueries in expressions.
    pub own: Conditions,
    /// What their constant bounds admit, if the range does not apply. The filter cannot compute it.
    pub own_period: Option<Period>,
    /// The period that it reads, because it fills gaps and has no start. The filter does not decide that.
    pub supplied: Option<Period>,
    /// Whether it reads only until now, because it fills gaps. The filter does not decide that.
    pub ends_now: bool,
    /// The names of the result columns that tell series apart.
    pub keys: Vec<String>,
    /// The positions of the grouping keys whose names the query does not give.
    pub unnamed_keys: Vec<usize>,
    /// Whether `tbname` was added as the last column, because the other keys may not tell the tables apart.
    pub adds_tbname: bool,
    /// Whether it selects `*` from a table.
    pub has_wildcard: bool,
    pub is_ordered: bool,
    /// Whether NULL marks a window without rows.
    pub has_fill: bool,
    /// Whether it puts rows into windows or buckets of time.
    pub has_windows: bool,
    /// The length of those that the outermost SELECT returns.
    pub window: Option<DurationLiteral>,
    /// The length of a window that a clock change moves away from midnight. The filter does not decide that.
    pub misaligned: Option<DurationLiteral>,
}

/// Where the range or the tag applies.
#[derive(Debug, Default)]
pub(super) struct Reach {
    /// For each read of a table that it limits, the position in [`Filter::tables`].
    pub limited: Vec<usize>,
    /// The tables with a read that it does not limit.
    pub missed: Vec<String>,
}

impl Shape {
    /// The tables that the range limits, if they are several and the query has a join. One of them may hold prices or
    /// limits from before the range, and rows that need those then find no match.
    pub fn limited_in_join(&self, tables: &[Table]) -> Option<Vec<String>> {
        let limited = tables.iter().enumerate().filter(|(index, _)| self.range.limited.contains(index));
        let names = Vec::from_iter(limited.map(|(_, table)| table.name.to_string()));
        (self.has_join && names.len() > 1).then_some(names)
    }

    fn add_replaced_bound(&mut self) {
        self.replaces_bounds = true;
        self.own.kept = self.own.kept.saturating_sub(1);
    }

    fn add_subquery(&mut self, subquery: Self) {
        self.range.limited.extend(subquery.range.limited);
        self.tag.limited.extend(subquery.tag.limited);
    }
}

/// Parses the text of a panel, and refuses all but one query.
pub(super) fn parse(sql: &str, dialect: SqlDialect, interval: DurationLiteral) -> Result<Query> {
    let refusal = || {
        Error::text(Code::InvalidOperation, "a panel runs exactly one SELECT").hint(
            "run other statements on the Query page; information_schema has the rows of most SHOW statements",
        )
    };
    let sql = with_interval(sql, dialect, interval);
    if is_insert(&sql) || split_statements_in(&sql, dialect).len() != 1 {
        return Err(refusal());
    }
    match parse_with(&sql, &ParseOptions { dialect, ..ParseOptions::default() })? {
        Statement::Query(query) => Ok(*query),
        _ => Err(refusal()),
    }
}

pub(super) fn has_interval(sql: &str, dialect: SqlDialect) -> bool {
    with_interval(sql, dialect, DurationLiteral { count: 1, unit: TimeUnit::Second }) != sql
}

/// Replaces each `$interval` outside quotes and comments. The text keeps its length, so errors keep their place.
fn with_interval(sql: &str, dialect: SqlDialect, interval: DurationLiteral) -> String {
    let (starts, literal): (Vec<usize>, String) = match dialect {
        SqlDialect::Tdengine => {
            (Lexer::new(sql).tokens().iter().map(|token| token.start).collect(), interval.to_string())
        }
        SqlDialect::Standard => {
            let unit = match interval.unit {
                TimeUnit::Day => "day",
                TimeUnit::Hour => "hour",
                TimeUnit::Minute => "min",
                _ => "sec",
            };
            let starts = StandardLexer::new(sql, 0).map(|token| token.start);
            (starts.collect(), format!("'{} {unit}'", interval.count))
        }
    };
    let (mut text, mut next) = (String::new(), 0);
    for start in starts {
        let rest = sql.get(start..).and_then(|rest| rest.strip_prefix(INTERVAL));
        if rest.is_some_and(|rest| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_' || c == '$')) {
            text.push_str(sql.get(next..start).unwrap_or_default());
            text.push_str(&format!("{literal:width$}", width = INTERVAL.len()));
            next = start + INTERVAL.len();
        }
    }
    text + sql.get(next..).unwrap_or_default()
}

impl Filter<'_> {
    pub fn apply(self, query: &mut Query) -> Shape {
        let original = query.clone();
        let shape = self.rewrite(query, false);
        // Several SELECTs may compare periods, such as the last hour and the one before.
        if shape.own.has_calendar_bound || (shape.replaces_bounds && shape.timed_selects > 1) {
            *query = original;
            return Self { period: None, ..self }.rewrite(query, false);
        }
        shape
    }

    /// Adds `period` to the query's own bounds. Returns false and changes nothing if it cannot, as for INTERP.
    pub fn add_bounds(self, query: &mut Query, period: Period) -> bool {
        let mut bounded = query.clone();
        let shape =
            Self { period: Some(period), tag: None, adds_keys: false, ..self }.rewrite(&mut bounded, true);
        let is_added = !shape.range.limited.is_empty() && !shape.replaces_bounds;
        if is_added {
            *query = bounded;
        }
        is_added
    }

    fn rewrite(self, query: &mut Query, keeps_bounds: bool) -> Shape {
        let tags = self.tables.iter().flat_map(Table::tags);
        let keys = tags.map(|tag| tag.name.clone()).collect();
        let mut shape =
            Shape { keys, keeps_bounds, window: windows::window_length(query), ..Shape::default() };
        match query.standard().cloned() {
            Some(mut tree) => {
                standard::apply(self, &mut tree, &mut shape);
                *query = tree.into();
            }
            None => dialect::apply(self, query, &mut shape),
        }
        // Counts the reads that authorization finds, so that no kind of subquery is overlooked.
        let reads = query.tables();
        for reach in [&mut shape.range, &mut shape.tag] {
            for (index, table) in self.tables.iter().enumerate() {
                let limited = reach.limited.iter().filter(|limited| **limited == index).count();
                if limited < reads.iter().filter(|name| ***name == table.name).count() {
                    reach.missed.push(table.name.to_string());
                }
            }
        }
        shape
    }

    /// The filter for a subquery in an expression that reads only `source`. Its WHERE restricts the columns `restricted`,
    /// and `own` has its conditions on time.
    ///
    /// It follows the `outer` query if that reads the same table, or none. Another table may hold thresholds, and bounds
    /// in only one of the two may compare periods.
    fn for_subquery(
        self,
        source: &Source<'_>,
        restricted: &[ColumnName],
        own: &Conditions,
        outer: &Shape,
    ) -> Self {
        let follows = |reach: &Reach| !outer.has_from || reach.limited.contains(&source.index);
        let has_bounds = outer.replaces_bounds || own.kept > 0 || source.has_time_in(restricted);
        Self {
            period: self.period.filter(|_| follows(&outer.range) && !has_bounds),
            tag: self.tag.filter(|_| follows(&outer.tag) && !source.has_tag_in(restricted)),
            ..self
        }
    }

    /// The tables of a FROM that the period limits. `None` stands for a subquery, and `joined` has the columns that a join
    /// uses.
    ///
    /// A join is limited at the tables whose time it uses, or else at its first super table. So a table of names and
    /// places keeps its old rows.
    fn timed<'s, 't>(
        self,
        sources: &'s [Option<Source<'t>>],
        joined: Option<&[ColumnName]>,
        restricted: &[ColumnName],
    ) -> Vec<&'s Source<'t>> {
        let all = sources.iter().flatten().filter(|source| source.table.time().is_some());
        let Some(joined) = joined else { return all.collect() };
        let qualified = || joined.iter().filter(|(table, _)| table.is_some());
        let is_time = |column: &str| self.tables.iter().any(|table| table.time() == Some(column));
        let mut timed = if qualified().any(|(_, column)| is_time(column)) {
            Vec::from_iter(
                all.filter(|source| {
                    qualified().any(|(table, column)| source.is_time(table.as_deref(), column))
                }),
            )
        } else {
            let stables = sources.iter().map_while(Option::as_ref).filter(|source| source.table.has_tbname());
            Vec::from_iter(stables.min_by_key(|source| source.outer_join.is_some()))
        };
        timed.retain(|source| source.outer_join.is_none() || !source.has_time_in(restricted));
        timed
    }
}

/// A column's table, if the query names it, and its name.
type ColumnName = (Option<String>, String);

/// A table in FROM.
struct Source<'a> {
    /// Its position in [`Filter::tables`].
    index: usize,
    table: &'a Table,
    /// Its alias, or else its name.
    name: String,
    /// If it is on the optional side of an outer join, which of the SELECT's outer joins that is.
    outer_join: Option<usize>,
}

/// The items of an outer join: those that it keeps, and then the tables of its optional side.
fn outer_joined<'a>(
    mut kept: Vec<Option<Source<'a>>>,
    optional: Vec<Option<Source<'a>>>,
    position: usize,
) -> Vec<Option<Source<'a>>> {
    for mut source in optional.into_iter().flatten() {
        source.outer_join.get_or_insert(position);
        kept.push(Some(source));
    }
    kept
}

impl Source<'_> {
    /// The tag `name`, if it may limit this table. An optional side usually has other child tables.
    fn tag(&self, name: &str, restricted: &[ColumnName]) -> Option<&Column> {
        let is_left_out = self.outer_join.is_some() && (name == TBNAME || self.has_tag_in(restricted));
        self.table.selectable_tag(name).filter(|_| !is_left_out)
    }

    fn has_time_in(&self, columns: &[ColumnName]) -> bool {
        self.own(columns).any(|name| self.table.time() == Some(name) || TIME_ALIASES.contains(&name))
    }

    fn has_tag_in(&self, columns: &[ColumnName]) -> bool {
        self.own(columns).any(|name| self.table.tags().any(|tag| tag.name == name))
    }

    /// The names of those `columns` that may be of this table.
    fn own<'c>(&self, columns: &'c [ColumnName]) -> impl Iterator<Item = &'c str> {
        let own = columns.iter().filter(|(table, _)| table.as_ref().is_none_or(|table| *table == self.name));
        own.map(|(_, name)| name.as_str())
    }

    fn is_time(&self, qualifier: Option<&str>, column: &str) -> bool {
        self.table.time() == Some(column) && qualifier.is_none_or(|qualifier| qualifier == self.name)
    }
}
