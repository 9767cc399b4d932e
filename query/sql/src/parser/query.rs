//! SELECT, UNION, ORDER BY and limits.

use model::{Result, SqlDialect};

use super::{Parser, words};
use crate::ast::{Limit, OrderBy, PartitionBy, Query, Select, SetExpr, Window};
use crate::lexer::TokenKind;

/// SELECTs joined by UNION in one statement.
pub(super) const UNIONS_MAX: usize = 100;

impl Parser<'_> {
    /// Whether a query of the session's mode begins here.
    pub(super) fn at_query(&self) -> bool {
        match self.dialect {
            SqlDialect::Tdengine => self.at_word("SELECT") || self.at(TokenKind::LeftParen),
            SqlDialect::Standard => super::standard::begins_query(self.text_of(self.peek())),
        }
    }

    /// A query of the session's mode that ends the statement.
    pub(super) fn outermost_query(&mut self) -> Result<Query> {
        match self.dialect {
            SqlDialect::Tdengine => self.query(),
            SqlDialect::Standard => self.standard_query().map(Query::from),
        }
    }

    /// A SELECT or UNION with ORDER BY and limits.
    pub(super) fn query(&mut self) -> Result<Query> {
        self.nested(|p| {
            let outer_select = p.select_start;
            let body = p.combined(Self::set_expr)?;
            let order_by = p.order_by()?;
            p.select_start = outer_select;
            let slimit = p.limit_clause("SLIMIT", "SOFFSET")?;
            let limit = match p.limit_clause("LIMIT", "OFFSET")? {
                None if p.take_word("OFFSET") => Some(Limit { count: None, offset: p.integer()? }),
                limit => limit,
            };
            Ok(Query { body, order_by, slimit, limit })
        })
    }

    fn set_expr(&mut self) -> Result<SetExpr> {
        let mut left = self.simple_query()?;
        let mut unions = 0;
        while self.at_word("UNION") {
            if unions == UNIONS_MAX {
                return Err(self.unsupported(format_args!("more than {UNIONS_MAX} UNIONs")));
            }
            unions += 1;
            self.bump();
            let all = self.take_word("ALL");
            let right = Box::new(self.simple_query()?);
            self.count_combination()?;
            left = SetExpr::Union { all, left: Box::new(left), right };
        }
        Ok(left)
    }

    fn simple_query(&mut self) -> Result<SetExpr> {
        if self.take(TokenKind::LeftParen) {
            let query = self.query()?;
            self.expect(TokenKind::RightParen)?;
            return Ok(SetExpr::Nested(Box::new(query)));
        }
        self.expect_word("SELECT")?;
        self.select().map(SetExpr::Select)
    }

    fn select(&mut self) -> Result<Box<Select>> {
        self.select_start = self.next;
        self.ignore_hint();
        let mut select = Box::<Select>::default();
        select.distinct = self.take_word("DISTINCT");
        if !select.distinct {
            self.take_word("ALL");
        }
        select.tags_only = self.take_word("TAGS");
        let first = self.peek();
        let mode = ["SCALAR", "AGG"].into_iter().find(|word| self.at_word(word)).filter(|_| {
            let next = self.peek_at(1);
            matches!(next.kind, TokenKind::Word | TokenKind::Quoted | TokenKind::Star)
                && !self.is_word(next, "AS")
        });
        let items = self.select_list();
        // The words are also names of columns, so they are a mode only where the list does not parse otherwise.
        if let Some(mode) = mode
            && (items.is_err() || !self.at_word("FROM"))
        {
            return Err(self.unsupported_at(format_args!("SELECT {mode}"), first).hint(
                "leave it out: a window query returns one row for each window, and needs an aggregate",
            ));
        }
        select.items = items?;
        if self.take_word("FROM") {
            select.from = Some(self.combined(Self::tables)?);
        }
        self.select_clauses(&mut select)?;
        Ok(select)
    }

    /// The clauses from WHERE to WINDOW.
    fn select_clauses(&mut self, select: &mut Select) -> Result<()> {
        if self.take_word("WHERE") {
            select.filter = Some(self.expr()?);
        }
        if self.take_words(&["PARTITION", "BY"]) {
            select.partition_by =
                self.comma_separated(|p| Ok(PartitionBy { expr: p.expr()?, alias: p.item_alias()? }))?;
        }
        select.interp = self.interp_range()?;
        self.fill(select)?;
        if select.interp.is_none() && select.fill.is_some() && self.at_word("INTERVAL") {
            return Err(self.unexpected().hint(words::CLAUSE_ORDER));
        }
        select.window = self.window()?;
        select.keeps_times = self.closed_left(select.window.as_ref());
        if matches!(select.window, Some(Window::Interval { .. })) {
            self.fill(select)?;
        }
        if self.take_words(&["GROUP", "BY"]) {
            select.group_by = self.comma_separated(Self::expr)?;
        }
        if self.take_word("HAVING") {
            select.having = Some(self.expr()?);
        }
        self.window_definitions()
    }

    pub(super) fn order_by(&mut self) -> Result<Vec<OrderBy>> {
        if !self.take_words(&["ORDER", "BY"]) {
            return Ok(Vec::new());
        }
        self.comma_separated(|p| {
            let expr = p.expr()?;
            let descending = p.take_word("DESC");
            if !descending {
                p.take_word("ASC");
            }
            let nulls_first = if p.take_word("NULLS") {
                let first = p.take_word("FIRST");
                if !first {
                    p.expect_word("LAST")?;
                }
                Some(first)
            } else {
                None
            };
            Ok(OrderBy { expr, descending, nulls_first })
        })
    }

    /// `LIMIT n [OFFSET m]` or `LIMIT m, n`.
    pub(super) fn limit_clause(&mut self, limit: &str, offset: &str) -> Result<Option<Limit>> {
        if !self.take_word(limit) {
            return Ok(None);
        }
        let first = self.row_count()?;
        if self.take_word(offset) {
            return Ok(Some(Limit { count: Some(first), offset: self.row_count()? }));
        }
        if self.take(TokenKind::Comma) {
            return Ok(Some(Limit { count: Some(self.row_count()?), offset: first }));
        }
        Ok(Some(Limit { count: Some(first), offset: 0 }))
    }
}
