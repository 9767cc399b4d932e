//! Makes a panel's query follow the dashboard, by changing its syntax tree.
//!
//! Each SELECT that reads a table gets conditions on that table's time and tag. Subqueries in expressions stay as they
//! are, and so do the sides of an outer join that may be NULL.

mod dialect;
mod standard;
#[cfg(test)]
mod tests;

use model::{Code, DurationLiteral, Error, Result, SqlDialect, TimeUnit};
use query::ast::{Query, Statement};
use query::lexer::Lexer;
use query::parser::{ParseOptions, StandardLexer, is_insert, parse_with, split_statements_in};

use super::range::Period;
use super::tables::Table;

const INTERVAL: &str = "$interval";

#[derive(Clone, Copy)]
pub(super) struct Filter<'a> {
    pub tables: &'a [Table],
    /// Takes the place of the query's own bounds on time.
    pub period: Option<Period>,
    /// A tag's name and value.
    pub tag: Option<(&'a str, &'a str)>,
    /// Whether to select the window's start and the keys of the series, if the query omits them.
    pub adds_keys: bool,
}

/// What is known about a filtered query.
#[derive(Debug, Default)]
pub(super) struct Shape {
    /// The index of the first table that the period limits.
    pub timed_table: Option<usize>,
    /// The number of SELECTs that have a table to limit.
    pub timed_selects: usize,
    pub replaces_bounds: bool,
    pub follows_tag: bool,
    /// The names of the result columns that tell series apart.
    pub keys: Vec<String>,
    /// Whether `tbname` was added as the last column, because the other keys may not tell the tables apart.
    pub adds_tbname: bool,
    /// Whether it selects `*` from a table.
    pub has_wildcard: bool,
    pub is_ordered: bool,
    /// Whether NULL marks a window without rows.
    pub has_fill: bool,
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
        let shape = self.rewrite(query);
        // Its parts may compare periods, such as today and yesterday.
        if shape.replaces_bounds && shape.timed_selects > 1 {
            *query = original;
            return Self { period: None, ..self }.rewrite(query);
        }
        shape
    }

    fn rewrite(self, query: &mut Query) -> Shape {
        let tags = self.tables.iter().flat_map(Table::tags);
        let mut shape = Shape { keys: tags.map(|tag| tag.name.clone()).collect(), ..Shape::default() };
        match query.standard().cloned() {
            Some(mut tree) => {
                standard::apply(self, &mut tree, &mut shape);
                *query = tree.into();
            }
            None => dialect::apply(self, query, &mut shape),
        }
        shape
    }

    /// The tables of a FROM that the period limits. `None` stands for a subquery, and `qualified` has the table and the
    /// name of each column of a join.
    ///
    /// A join is limited at the tables whose time it uses, or else at its first super table. So a table of names and
    /// places keeps its old rows.
    fn timed<'s, 't>(
        self,
        sources: &'s [Option<Source<'t>>],
        qualified: Option<&[(String, String)]>,
    ) -> Vec<&'s Source<'t>> {
        let all = sources.iter().flatten().filter(|source| source.table.time().is_some());
        let Some(qualified) = qualified else { return all.collect() };
        if qualified
            .iter()
            .any(|(_, column)| self.tables.iter().any(|table| table.time() == Some(column.as_str())))
        {
            let is_used = |source: &&Source<'_>| {
                qualified.iter().any(|(table, column)| source.is_time(Some(table), column))
            };
            return all.filter(is_used).collect();
        }
        sources.iter().map_while(Option::as_ref).filter(|source| source.table.has_tbname()).take(1).collect()
    }
}

/// A table in FROM.
struct Source<'a> {
    /// Its position in [`Filter::tables`].
    index: usize,
    table: &'a Table,
    /// Its alias, or else its name.
    name: String,
}

impl Source<'_> {
    fn is_time(&self, qualifier: Option<&str>, column: &str) -> bool {
        self.table.time() == Some(column) && qualifier.is_none_or(|qualifier| qualifier == self.name)
    }
}
