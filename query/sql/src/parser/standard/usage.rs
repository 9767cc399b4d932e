//! Limits on the size of a query's plan, in which each use of a CTE is a copy of it.

use model::{Error, Result};

use super::too_deep;
use crate::parser::from::JOINS_MAX;
use crate::parser::over::WINDOWS_MAX;
use crate::parser::query::UNIONS_MAX;
use crate::parser::subquery::SUBQUERIES_MAX;

/// Queries inside one another. A CTE is inside the query that reads it.
pub(super) const QUERY_LEVELS_MAX: usize = 64;
/// Queries in all.
const QUERIES_MAX: usize = 1024;
/// AND and OR. The optimizer may join them into one chain.
const CONNECTIVES_MAX: usize = 4096;
/// Parts of expressions that the plan holds more often than the text.
const COPIES_MAX: usize = 100_000;

/// What a query uses, with all its subqueries.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) levels: usize,
    pub(super) queries: usize,
    pub(super) joins: usize,
    pub(super) set_operators: usize,
    pub(super) subqueries: usize,
    pub(super) windows: usize,
    pub(super) connectives: usize,
    /// Parts of expressions, with copies.
    pub(super) expressions: usize,
    pub(super) copies: usize,
}

impl Usage {
    /// Adds the usage of a part of the query.
    pub(super) fn add(&mut self, part: Self) -> Result<()> {
        self.levels = self.levels.max(part.levels);
        self.queries += part.queries;
        self.joins += part.joins;
        self.set_operators += part.set_operators;
        self.subqueries += part.subqueries;
        self.windows += part.windows;
        self.connectives += part.connectives;
        self.expressions += part.expressions;
        self.copies += part.copies;
        self.check()
    }

    fn check(&self) -> Result<()> {
        if self.levels > QUERY_LEVELS_MAX {
            return Err(too_deep(QUERY_LEVELS_MAX, None));
        }
        let limits = [
            (self.queries, QUERIES_MAX, "subqueries and CTEs"),
            (self.joins, JOINS_MAX, "joins"),
            (self.set_operators, UNIONS_MAX, "set operators"),
            (self.subqueries, SUBQUERIES_MAX, "subqueries in expressions"),
            (self.windows, WINDOWS_MAX, "OVER windows"),
            (self.connectives, CONNECTIVES_MAX, "AND and OR operators"),
            (self.copies, COPIES_MAX, "expressions repeated by CTEs, named windows, BETWEEN or COALESCE"),
        ];
        match limits.into_iter().find(|(used, limit, _)| used > limit) {
            Some((_, limit, what)) => Err(Error::not_supported(format_args!("more than {limit} {what}"))
                .hint("simplify or divide the query; a CTE counts each time it is used")),
            None => Ok(()),
        }
    }
}
